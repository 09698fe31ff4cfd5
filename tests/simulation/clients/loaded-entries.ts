/**
 * An application on a cache, whose `onOwn` loads empty partitions from a database and whose `onRelease` saves them. A key has
 * one operation at a time, so each read must return the last acknowledged change, or a later one whose outcome is unknown.
 */
import { Cache } from "../../../src/library/cache.ts";
import { Codec } from "../../../src/library/encoding/codec.ts";
import { DirectNode } from "../../../src/library/node/direct-node.ts";
import { type HookCache, nodeHooksOf } from "../../../src/library/node/hook-cache.ts";
import { Host } from "../../../src/library/requests/host.ts";
import { CacheNode } from "../../../src/node/node.ts";
import type { Ring } from "../../../src/ring/ring.ts";
import type { Instance } from "../checks/state-hooks.ts";
import { latin1 } from "./library.ts";
import type { Started, StartOptions, StateWorkload, WorkloadOptions } from "./state-workload.ts";

type Value = string | undefined;

interface Entry {
  readonly key: string;
  /** Half of the keys are only read, so they are missing only if a load or a save was incomplete. */
  readonly isWritten: boolean;
  /** The value in the database. */
  saved: Value;
  /** The value that was last acknowledged or read. */
  latest: Value;
  /** Changes with an unknown outcome, which may take effect at any later time. */
  readonly unknown: Set<Value>;
  /** All copies were lost in a fault, so the database's value may return until the next probe. */
  mayRevert: boolean;
  user: Instance | undefined;
}

export class LoadedEntries implements StateWorkload {
  readonly #options: WorkloadOptions;
  readonly #entries = Array.from(
    { length: 48 },
    (_, i): Entry => ({
      ...{ key: `entry-${i}`, isWritten: i % 2 === 0, saved: "0", latest: "0" },
      ...{ unknown: new Set(), mayRevert: false, user: undefined },
    }),
  );
  #writes = 0;

  constructor(options: WorkloadOptions) {
    this.#options = options;
  }

  async start(instance: Instance, options: StartOptions): Promise<Started> {
    const { hooks, random } = this.#options;
    const node = await CacheNode.start({
      ...options,
      ...{ spareBytes: () => Number.POSITIVE_INFINITY, sampleEveryMs: 60_000 },
      ...nodeHooksOf<string>({
        serializer: latin1,
        whenHookFails: "retry",
        onOwn: (partitions, context) =>
          hooks.own(instance, partitions, context, async () => {
            if (context.reason === "empty")
              await this.#load(instance, context.cache, context.ring, partitions);
          }),
        onRelease: (partitions, context) =>
          hooks.release(instance, partitions, context, async (accepts) => {
            if (context.reason === "lost") return;
            const found = new Map<string, string>();
            for await (const [key, value] of context.cache.entries()) found.set(key, value);
            for (const entry of this.#entriesOf(context.ring, partitions.filter(accepts)))
              entry.saved = found.get(entry.key);
          }),
      }),
    });
    const { ring } = node;
    ring.on("map", () => this.#noteLosses(ring));
    this.#noteLosses(ring);
    const handle = new DirectNode({ node, runtime: options.runtime, release: async () => {} });
    const cache = new Cache<string>(new Host(handle), { codec: new Codec({ serializer: latin1 }) });
    const act = async (): Promise<void> => {
      const entry = random.pick(this.#entries);
      if (entry.user !== undefined && entry.user.state !== "gone") return;
      await this.#use(instance, cache, entry, entry.isWritten && random.chance(0.6));
    };
    const probe = async (): Promise<void> => {
      await Promise.all(this.#entries.map((entry) => this.#use(instance, cache, entry, false)));
      for (const entry of this.#entries) entry.mayRevert = false;
    };
    return { ring, act, probe, close: () => node.leave() };
  }

  finish(): void {
    for (const entry of this.#entries) this.#check(entry, entry.saved, "the database");
  }

  #entriesOf(ring: Ring, partitions: number[]): Entry[] {
    return this.#entries.filter(({ key }) => partitions.includes(ring.partitionFor(key)));
  }

  /** Loads in two steps, so that a failure or a crash can leave a part. */
  async #load(instance: Instance, cache: HookCache<string>, ring: Ring, partitions: number[]): Promise<void> {
    const pairs = this.#entriesOf(ring, partitions).flatMap(({ key, saved }) =>
      saved === undefined ? [] : [[key, saved] as const],
    );
    await cache.setMany(pairs.splice(0, pairs.length / 2));
    await this.#options.hooks.query(instance, "onOwn");
    await cache.setMany(pairs);
  }

  #noteLosses(ring: Ring): void {
    const { hasOverdueClose, isDisrupted } = this.#options.conditions;
    if (!isDisrupted && !hasOverdueClose) return;
    const emptied = ring.map.assignments.flatMap(({ came }, partition) =>
      came === "empty" ? partition : [],
    );
    for (const entry of this.#entriesOf(ring, emptied)) entry.mayRevert = true;
  }

  async #use(instance: Instance, cache: Cache<string>, entry: Entry, writes: boolean): Promise<void> {
    const { conditions, random, trace, violation } = this.#options;
    const { key, unknown } = entry;
    entry.user = instance;
    try {
      let value = writes && random.chance(0.7) ? String(++this.#writes) : undefined;
      if (writes) {
        const wasUnknown = unknown.has(value);
        unknown.add(value);
        await (value === undefined ? cache.delete(key) : cache.set(key, value));
        if (!wasUnknown) unknown.delete(value);
      } else {
        value = await cache.get(key);
        this.#check(entry, value, instance.id);
      }
      trace(instance.id, `${writes ? "wrote" : "read"} ${key}: ${value}`);
      entry.latest = value;
    } catch (error) {
      if (!conditions.mayFail) violation(`client-error: ${key} on ${instance.id}: ${error}`);
    }
    entry.user = undefined;
  }

  #check({ key, isWritten, latest, unknown, mayRevert }: Entry, value: Value, where: string): void {
    if (value === latest || unknown.has(value) || (mayRevert && isWritten)) return;
    this.#options.violation(`entries: ${key} is ${value} in ${where} instead of ${latest}`);
  }
}
