/**
 * An application on a ring, whose handlers change state in memory that the hooks load and save. A partition's counter is
 * the list of the calls that have changed it, so that a lost call can be named.
 */
import type { RingcacheError } from "../../../src/base/errors.ts";
import { sleep } from "../../../src/base/runtime.ts";
import { Ring } from "../../../src/ring/ring.ts";
import type { Holding, Instance } from "../checks/state-hooks.ts";
import type { Started, StartOptions, StateWorkload, WorkloadOptions } from "./state-workload.ts";

const keys = Array.from({ length: 12 }, (_, i) => `counter-${i}`);
/** The bound of a drain, with the default request deadline. */
const drainMs = 3_000;

interface Call {
  readonly id: number;
  readonly key: string;
  /** Undefined if a handler has made the call, which may then overtake others. */
  readonly caller: Instance | undefined;
  /** Where its handler has started. */
  started?: { readonly instance: Instance; readonly holding: Holding };
  outcome?: "acknowledged" | "none" | "unknown";
}

interface Counter {
  readonly callIds: number[];
  /** The running handlers, with their start times. */
  readonly running: Map<Call, number>;
}

export class Counters implements StateWorkload {
  readonly #options: WorkloadOptions;
  readonly #calls: Call[] = [];
  /** The database's counters, by partition. */
  readonly #saved = new Map<number, readonly number[]>();
  readonly #counters = new Map<Holding | undefined, Counter>();
  /** By caller and key, the ID of the latest call to start. */
  readonly #latest = new Map<Instance, Map<string, number>>();

  constructor(options: WorkloadOptions) {
    this.#options = options;
  }

  async start(instance: Instance, options: StartOptions): Promise<Started> {
    const { hooks, random, violation } = this.#options;
    const busyKeys = new Set<string>();
    this.#latest.set(instance, new Map());
    const { ring, start } = await Ring.open(
      {
        ...options,
        whenHookFails: "retry",
        onOwn: (partitions, context) =>
          hooks.own(instance, partitions, context, () => this.#load(instance, partitions)),
        onRelease: (partitions, context) => {
          if (context.reason !== "lost") this.#checkDrained(instance, partitions);
          // A handler that ends after this point has missed the save.
          const counters = partitions.map((one) => [...(this.#counterOf(instance, one)?.callIds ?? [])]);
          return hooks.release(instance, partitions, context, (accepts) => {
            for (const [i, one] of partitions.entries()) if (accepts(one)) this.#saved.set(one, counters[i]!);
          });
        },
        handlers: {
          add: async (id: number, { key, partition, token, ring }) => {
            if (busyKeys.has(key)) violation(`handlers: two run for ${key} on ${instance.id}`);
            if (token !== instance.holdings.get(partition)?.token)
              violation(`tokens: call ${id} has another token than onOwn`);
            busyKeys.add(key);
            await this.#handle(instance, ring, this.#calls[id]!, true);
            busyKeys.delete(key);
          },
        },
      },
      "ring",
    );
    ring.handle("add-concurrently", (id: number) => this.#handle(instance, ring, this.#calls[id]!, false));
    await start();
    const act = (): Promise<unknown> => {
      const key = random.pick(keys);
      return Promise.all(Array.from({ length: random.integer(1, 3) }, () => this.#call(ring, key, instance)));
    };
    const probe = (): Promise<unknown> => Promise.all(keys.map((key) => this.#call(ring, key, instance)));
    return { ring, act, probe, close: () => ring.close() };
  }

  finish(): void {
    const { violation } = this.#options;
    const saved = new Set([...this.#saved.values()].flat());
    for (const { id, key, started, outcome } of this.#calls) {
      const mayBeLost =
        started?.holding.isLost && (started.holding.isDisrupted || started.instance.hasFailed);
      if (outcome === "acknowledged" && !saved.has(id) && !mayBeLost)
        violation(`lost: call ${id} on ${key} was acknowledged, but isn't in the database`);
      if (outcome === "none" && started !== undefined)
        violation(`outcome: call ${id} on ${key} has started, although its error denies that`);
    }
  }

  #counterOf({ holdings }: Instance, partition: number): Counter | undefined {
    return this.#counters.get(holdings.get(partition));
  }

  #load({ holdings }: Instance, partitions: number[]): void {
    for (const partition of partitions) {
      const callIds = [...(this.#saved.get(partition) ?? [])];
      this.#counters.set(holdings.get(partition), { callIds, running: new Map() });
    }
  }

  /** A nested call may have started just before the drain's bound. If so, {@link finish} checks its outcome. */
  #checkDrained(instance: Instance, partitions: number[]): void {
    const nowMs = instance.process.runtime.monotonicMs();
    for (const partition of partitions)
      for (const [{ id, caller }, startedMs] of this.#counterOf(instance, partition)?.running ?? [])
        if (caller !== undefined && nowMs - startedMs < drainMs - 1)
          this.#options.violation(
            `handlers: ${instance.id} releases ${partition} while call ${id} is running`,
          );
  }

  async #call(ring: Ring, key: string, caller: Instance | undefined): Promise<void> {
    const { conditions, random, trace, violation } = this.#options;
    const call: Call = { id: this.#calls.length, key, caller };
    this.#calls.push(call);
    trace(ring.nodeId, `call ${call.id} on ${key} of ${ring.partitionFor(key)}${caller ? "" : ", nested"}`);
    try {
      await ring.callOwner(key, random.chance(0.75) ? "add" : "add-concurrently", call.id);
      call.outcome = "acknowledged";
    } catch (error) {
      call.outcome = (error as RingcacheError).outcome;
      trace(ring.nodeId, `call ${call.id} has failed with outcome ${call.outcome}: ${error}`);
      if (!conditions.mayFail) violation(`client-error: call ${call.id} of ${ring.nodeId}: ${error}`);
    }
  }

  async #handle(instance: Instance, ring: Ring, call: Call, mayNest: boolean): Promise<void> {
    const { conditions, hooks, random, violation } = this.#options;
    const { runtime } = instance.process;
    const partition = ring.partitionFor(call.key);
    if (!hooks.mayServe(instance, partition))
      return violation(`handlers: ${instance.id} starts call ${call.id} without the state of ${partition}`);
    this.#noteStart(instance, call, partition);
    const { callIds, running } = this.#counterOf(instance, partition)!;
    running.set(call, runtime.monotonicMs());
    if (random.chance(conditions.handlerHangChance)) await sleep(runtime, drainMs * random.between(0.8, 2));
    else if (random.chance(0.3)) await sleep(runtime, random.between(0, random.pick([5, 5, 100])));
    // Handlers call only later keys, because a cycle would be the application's own deadlock.
    const later = keys.slice(keys.indexOf(call.key) + 1);
    if (mayNest && later.length > 0 && random.chance(0.15))
      await this.#call(ring, random.pick(later), undefined);
    callIds.push(call.id);
    running.delete(call);
  }

  #noteStart(instance: Instance, call: Call, partition: number): void {
    const { trace, violation } = this.#options;
    const { id, key, caller } = call;
    trace(instance.id, `call ${id} starts`);
    if (call.started !== undefined) violation(`handlers: call ${id} has started twice`);
    call.started = { instance, holding: instance.holdings.get(partition)! };
    const latest = caller && this.#latest.get(caller);
    if ((latest?.get(key) ?? 0) > id) violation(`order: call ${id} starts after call ${latest!.get(key)}`);
    latest?.set(key, id);
  }
}
