/**
 * A harness for one node's `Ownership`, with a faulty coordination store, a test-controlled planner and a
 * fake partition host.
 */
import { MemoryCoordination, MemoryStore } from "../../../src/coordination/memory.ts";
import type { PeerIdentity } from "../../../src/peers/messages.ts";
import { CallDrain } from "../../../src/ring/ownership/call-drain.ts";
import type { ChangeRequest } from "../../../src/ring/ownership/gathered-changes.ts";
import { HeldPartitions } from "../../../src/ring/ownership/held-partitions.ts";
import type { WhenHookFails } from "../../../src/ring/ownership/hook-types.ts";
import { Hooks } from "../../../src/ring/ownership/hooks.ts";
import { Ownership } from "../../../src/ring/ownership/ownership.ts";
import type { PartitionHost, Release } from "../../../src/ring/ownership/partition-host.ts";
import { MapStore } from "../../../src/ring/partition-map/map-store.ts";
import type { Assignment, Member } from "../../../src/ring/partition-map/partition-map.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { ManualRuntime } from "../manual-runtime.ts";
import { until } from "../recorder.ts";
import { FaultyBucket } from "./faulty-bucket.ts";

export function member(id: string, incarnation = `${id}1`): Member {
  return { id, incarnation, host: "h", port: 1, http: "", zone: "", leaving: false, dead: "" };
}

export const a = member("a");
export const b = member("b");
export const c = member("c");
export const d = member("d");

type Step = "ready" | "sync" | "seal";

interface End {
  resolve(): void;
  reject(error: Error): void;
}

/** Records its calls. Steps succeed immediately, except those in `manual`, which wait for the test. */
export class FakeHost implements PartitionHost {
  readonly manual = new Set<Step>();
  /** The IDs of replicas that report not having the partition's data. */
  readonly broken = new Set<string>();
  /** If true, `forget` doesn't abort a replica sync, which stays pending until the test ends it. */
  forgetsLate = false;
  readonly #events: string[];
  readonly #ends = new Map<string, End[]>();

  constructor(events: string[]) {
    this.#events = events;
  }

  own(partition: number, assignment: Assignment): void {
    this.#events.push(`keep ${partition} ${assignment.came}`);
  }

  setReplicas(partition: number, _term: number, replicas: readonly Member[]): void {
    this.#events.push(
      `replicas ${partition} ${replicas.map(({ incarnation }) => incarnation).join() || "-"}`,
    );
  }

  ready(partition: number): Promise<void> {
    return this.#step("ready", `ready ${partition}`);
  }

  activate(partition: number): void {
    this.#events.push(`activate ${partition}`);
  }

  syncReplica(partition: number, to: Member): Promise<void> {
    return this.#step("sync", `sync ${partition} ${to.id}`);
  }

  forget(partition: number, to: Member): void {
    this.#events.push(`forget ${partition} ${to.id}`);
    if (this.forgetsLate) return;
    for (const end of this.#take(`sync ${partition} ${to.id}`)) end.reject(new Error("forgotten"));
  }

  seal(partition: number): Promise<void> {
    return this.#step("seal", `seal ${partition}`);
  }

  unseal(partition: number): void {
    this.#events.push(`unseal ${partition}`);
  }

  release(partition: number, how: Release): void {
    this.#events.push(`${how === "handed" ? "hand" : "drop"} ${partition}`);
  }

  isBroken(_partition: number, { id }: PeerIdentity): boolean {
    return this.broken.has(id);
  }

  /** Waits until the step has been called, then completes all of its pending calls. */
  async end(step: string, error?: Error): Promise<void> {
    await until(() => this.#ends.has(step), step);
    for (const { resolve, reject } of this.#take(step)) {
      if (error === undefined) resolve();
      else reject(error);
    }
  }

  /** Like {@link end}, but completes only the oldest call. */
  async endFirst(step: string): Promise<void> {
    await until(() => this.#ends.has(step), step);
    this.#ends.get(step)?.shift()?.resolve();
  }

  #take(step: string): End[] {
    const ends = this.#ends.get(step) ?? [];
    this.#ends.delete(step);
    return ends;
  }

  #step(kind: Step, step: string): Promise<void> {
    this.#events.push(step);
    if (!this.manual.has(kind)) return Promise.resolve();
    return new Promise((resolve, reject) => {
      this.#ends.set(step, [...(this.#ends.get(step) ?? []), { resolve, reject }]);
    });
  }
}

export class Owner {
  readonly runtime: ManualRuntime;
  readonly events: string[] = [];
  readonly host = new FakeHost(this.events);
  readonly hooks: Hooks;
  readonly own: Hooks["onOwn"];
  readonly release: Hooks["onRelease"];
  /** Incarnations that this node knows to be dead, or can't reach. */
  readonly dead = new Set<string>();
  readonly unreachable = new Set<string>();
  waitMs = 0;
  readonly membership = { leaseHolds: true };
  readonly departure = { state: "open" };
  /** Sends an owner's changes to the coordinator, as in a large cluster. */
  gather: (asked: ChangeRequest) => Promise<void> = () =>
    Promise.reject(new Error("there is no coordinator"));
  readonly bucket: FaultyBucket;
  readonly mapStore: MapStore;
  readonly planner: MapStore;
  readonly held: HeldPartitions;
  readonly ownership: Ownership;

  /** Starts the harness as node `a`. */
  static async start({
    keeps = true,
    partitions = 4,
    whenHookFails = "continue" as WhenHookFails,
  } = {}): Promise<Owner> {
    const runtime = new ManualRuntime();
    const store = new MemoryStore(runtime);
    const open = async () => new FaultyBucket(await new MemoryCoordination(store).openBucket("ring"));
    const owner = new Owner(runtime, await open(), await open(), keeps, partitions, whenHookFails);
    await Promise.all([owner.mapStore.start(), owner.planner.start()]);
    return owner;
  }

  private constructor(
    runtime: ManualRuntime,
    bucket: FaultyBucket,
    planners: FaultyBucket,
    keeps: boolean,
    partitions: number,
    whenHookFails: WhenHookFails,
  ) {
    this.runtime = runtime;
    this.bucket = bucket;
    bucket.sparesBases = true;
    const options = { partitions, runtime, log: silentLog };
    this.mapStore = new MapStore({ ...options, bucket, writer: "a" });
    this.planner = new MapStore({ ...options, bucket: planners, writer: "planner" });
    this.held = new HeldPartitions(partitions);
    const hooks = new Hooks({ runtime, log: silentLog, whenHookFails });
    [this.hooks, this.own, this.release] = [hooks, hooks.onOwn, hooks.onRelease];
    const dispatcher = { running: () => [], wake: () => {}, nextEnd: async () => {}, abandon: () => {} };
    this.ownership = new Ownership({
      self: a,
      runtime,
      log: silentLog,
      mapStore: this.mapStore,
      held: this.held,
      host: keeps ? this.host : undefined,
      hooks,
      drain: new CallDrain({ runtime, log: silentLog, hooks, dispatcher, requestDeadlineMs: 5_000 }),
      mayServe: () => this.membership.leaseHolds,
      pace: () => undefined,
      changed: () => {},
      crashDetector: { isDead: ({ incarnation }) => this.dead.has(incarnation) },
      isolation: { shouldDrop: ({ incarnation }: PeerIdentity) => this.unreachable.has(incarnation) },
      departure: this.departure,
      membership: this.membership,
      gather: (asked) => this.gather(asked),
      takeoverDelay: { leftMs: () => this.waitMs },
    });
    this.mapStore.subscribe((map) => this.ownership.reconcile(map));
  }

  stop(): void {
    this.mapStore.close();
    this.planner.close();
  }

  assignment(partition: number): Assignment {
    return this.mapStore.map.assignments[partition]!;
  }

  /** Returns and clears the recorded events. */
  takeEvents(): string[] {
    return this.events.splice(0);
  }

  /**
   * Publishes the latest map with the given assignments changed, and waits until this node has it. Unless
   * specified, `ownershipEpoch` advances when the owner changes, and `term` when the owner or replicas change.
   */
  async publish(
    assignments: Record<number, Partial<Assignment>>,
    members: readonly Member[] = [a, b, c, d],
  ): Promise<void> {
    await this.planner.publish((map) => {
      const epoch = map.epoch + 1;
      return {
        ...map,
        epoch,
        members,
        assignments: map.assignments.map((assignment, partition): Assignment => {
          const change = assignments[partition];
          if (change === undefined) return assignment;
          const owned =
            change.owner !== undefined && change.owner !== assignment.owner ? { ownershipEpoch: epoch } : {};
          const copies = change.owner !== undefined || change.replicas !== undefined ? { term: epoch } : {};
          return { ...assignment, ...owned, ...copies, ...change };
        }),
      };
    });
    await until(() => this.mapStore.map.epoch >= this.planner.map.epoch, "the partition map is received");
    await this.runtime.settle();
  }

  /** Adds hooks that only record their calls. */
  recordHooks(): void {
    this.own.push((of) => void this.events.push(`own ${of.join()}`));
    this.release.push((of) => void this.events.push(`release ${of.join()}`));
  }

  /** A hook that ends when the function returned is called. */
  slowHook(name: "own" | "release"): () => void {
    let finish = (): void => {};
    const gate = new Promise<void>((resolve) => {
      finish = resolve;
    });
    this[name].push(async (of) => {
      this.events.push(`${name} ${of.join()}`);
      await gate;
      this.events.push(`${name} ${of.join()} done`);
    });
    return () => finish();
  }
}
