/**
 * The server side of a hostile key-value store. Its compare-and-sets are linearizable, as those of a sound JetStream
 * are; everything between it and a client may fail: see `sim-coordination.ts`.
 */
import {
  type BucketOptions,
  type Change,
  quietPrefix,
  type WriteResult,
} from "../../../src/coordination/coordination.ts";
import { Random } from "../random.ts";
import type { Simulation } from "./sim-runtime.ts";

/** Store faults. Probabilities are per request, and times are in milliseconds. */
export interface StoreFaults {
  /** One-way latency. */
  readonly delayMs: readonly [min: number, max: number];
  /** The request never arrives. */
  readonly lostRequest: number;
  /** The request executes, but its response is lost. */
  readonly lostAnswer: number;
  /** The request executes at a random time within `lateMsMax`, usually after the client has timed out. */
  readonly late: number;
  readonly lateMsMax: number;
  /** A `get` or a watch's initial values are up to `staleMsMax` old. */
  readonly stale: number;
  readonly staleMsMax: number;
  /** A watch learns of a change up to this much later. */
  readonly watchLagMsMax: number;
  /** After a reconnect, a watch receives values that it has already seen. */
  readonly redelivery: number;
}

export const calmStore: StoreFaults = {
  delayMs: [0.1, 0.3],
  lostRequest: 0,
  lostAnswer: 0,
  late: 0,
  lateMsMax: 0,
  stale: 0,
  staleMsMax: 0,
  watchLagMsMax: 0.5,
  redelivery: 0,
};

export const hostileStore: StoreFaults = {
  delayMs: [0.1, 5],
  lostRequest: 0.02,
  lostAnswer: 0.02,
  late: 0.01,
  lateMsMax: 8_000,
  stale: 0.2,
  staleMsMax: 1_500,
  watchLagMsMax: 60,
  redelivery: 0.5,
};

interface Stored {
  /** Undefined: removed. */
  readonly value: Uint8Array | undefined;
  readonly revision: number;
  readonly atMs: number;
}

export interface StoreListener {
  push(change: Change): void;
  /** The bucket has lost all its data and starts a new generation. */
  wiped(): void;
}

/** The maximum delay of an expiry notification, regardless of the configured faults. */
const expiryLagMsMax = 1_000;

const notWritten: WriteResult = { written: false };

export class SimBucketState {
  readonly name: string;
  readonly listeners = new Set<StoreListener>();
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #ttlMs: number;
  readonly #staleMsMax: () => number;
  /** By key, the latest value and the earlier ones that a stale read may still return. */
  readonly #history = new Map<string, Stored[]>();
  #revision = 0;
  #generation = 1;

  constructor(sim: Simulation, name: string, ttlMs: number, staleMsMax: () => number) {
    this.#sim = sim;
    this.#random = new Random(sim.seed);
    this.name = name;
    this.#ttlMs = ttlMs;
    this.#staleMsMax = staleMsMax;
  }

  /** Incremented by each wipe. */
  get generation(): number {
    return this.#generation;
  }

  /** The key's entry at `atMs`. An expired entry is treated as absent, without notifying watchers. */
  at(key: string, atMs: number): Stored | undefined {
    const stored = this.#history.get(key)?.findLast((each) => each.atMs <= atMs);
    return stored !== undefined && stored.atMs + this.#ttlMs > atMs ? stored : undefined;
  }

  /** The value or removal of every non-quiet key at `atMs`, in revision order. */
  allAt(atMs: number): Change[] {
    const changes: Change[] = [];
    for (const key of this.#history.keys()) {
      const stored = this.at(key, atMs);
      if (stored !== undefined && !key.startsWith(quietPrefix))
        changes.push({ key, value: stored.value, revision: stored.revision });
    }
    return changes.sort((a, b) => a.revision - b.revision);
  }

  create(key: string, value: Uint8Array): WriteResult {
    return this.#latest(key)?.value === undefined ? this.#write(key, value) : notWritten;
  }

  /** An undefined value removes the key. */
  replace(key: string, value: Uint8Array | undefined, revision: number): WriteResult {
    return this.#latest(key)?.revision === revision ? this.#write(key, value) : notWritten;
  }

  forget(key: string, revision: number): void {
    const latest = this.#latest(key);
    if (latest?.revision === revision && latest.value === undefined) this.#history.delete(key);
  }

  /** Overwrites the key with garbage. */
  corrupt(key: string): void {
    this.#write(key, Buffer.from("colour=red"));
  }

  wipe(): void {
    this.#history.clear();
    this.#revision = 0;
    this.#generation++;
    for (const listener of [...this.listeners]) listener.wiped();
  }

  /** The returned function puts the present state back. No client may be connected then. */
  snapshot(target: SimBucketState = this): () => void {
    const latest = [...this.#history].map(([key, history]) => [key, history.at(-1)!] as const);
    const [revision, generation] = [this.#revision, this.#generation];
    return () => {
      target.#history.clear();
      for (const [key, stored] of latest) target.#history.set(key, [stored]);
      [target.#revision, target.#generation] = [revision, generation];
    };
  }

  #latest(key: string): Stored | undefined {
    return this.at(key, this.#sim.nowMs);
  }

  #write(key: string, value: Uint8Array | undefined): WriteResult {
    const revision = ++this.#revision;
    const nowMs = this.#sim.nowMs;
    const history = this.#history.get(key) ?? [];
    this.#history.set(key, history);
    history.push({ value, revision, atMs: nowMs });
    // Keep the newest value outside the staleness window, because the stalest read returns it.
    while (history.length > 1 && history[1]!.atMs <= nowMs - this.#staleMsMax()) history.shift();
    this.#sim.trace(
      "kv",
      `${this.name} ${key} ${value === undefined ? "removed" : "written"} at ${revision}`,
    );
    if (!key.startsWith(quietPrefix))
      for (const listener of [...this.listeners]) listener.push({ key, value, revision });
    if (value !== undefined && this.#ttlMs < Number.POSITIVE_INFINITY) {
      this.#sim.schedule(this.#ttlMs, () => this.#expire(key, revision));
    }
    return { written: true, revision };
  }

  /**
   * Publishes an expiry marker, as recent NATS servers do for buckets configured that way. Each listener gets
   * it after a different delay.
   */
  #expire(key: string, revision: number): void {
    if (this.#history.get(key)?.at(-1)?.revision !== revision) return;
    const marker = { key, value: undefined, revision: ++this.#revision };
    this.#history.get(key)!.push({ value: undefined, revision: marker.revision, atMs: this.#sim.nowMs });
    this.#sim.trace("kv", `${this.name} ${key} expired`);
    const generation = this.#generation;
    for (const listener of [...this.listeners]) {
      this.#sim.schedule(this.#random.between(0, expiryLagMsMax), () => {
        if (generation === this.#generation) listener.push(marker);
      });
    }
  }
}

/** A client that responds to presence queries. */
export interface PresenceResponder {
  /** The server still has its subscription. */
  readonly isSubscribed: boolean;
  /** Runs `answer` in the client's process, unless the client is unreachable. */
  asked(answer: () => void): void;
}

/** Connection events that the store sends to its clients. */
export interface StoreClient {
  serverLost(): void;
  serverBack(): void;
  /** The leader answers again. */
  leaderBack(): void;
}

export class SimStore {
  /** May be changed at any time. */
  faults: StoreFaults;
  readonly sim: Simulation;
  readonly random: Random;
  readonly clients = new Set<StoreClient>();
  /** Subscribers by channel. */
  /** Presence responders by name. */
  readonly responders = new Map<string, PresenceResponder>();
  readonly #buckets = new Map<string, SimBucketState>();
  #gapEndsAtMs = Number.NEGATIVE_INFINITY;
  #stopped = false;

  constructor(sim: Simulation, faults: StoreFaults = calmStore) {
    this.sim = sim;
    this.faults = faults;
    this.random = sim.random.fork();
  }

  /** The end of the current leader election. Until then, connections stay open but requests go unanswered. */
  get gapEndsAtMs(): number {
    return this.#gapEndsAtMs;
  }

  get isStopped(): boolean {
    return this.#stopped;
  }

  get isAvailable(): boolean {
    return !this.#stopped && this.sim.nowMs >= this.#gapEndsAtMs;
  }

  open(name: string, options: BucketOptions): SimBucketState {
    let bucket = this.#buckets.get(name);
    if (bucket === undefined) {
      const ttlMs = options.ttlMs ?? Number.POSITIVE_INFINITY;
      bucket = new SimBucketState(this.sim, name, ttlMs, () => this.faults.staleMsMax);
      this.#buckets.set(name, bucket);
    }
    return bucket;
  }

  /** For checkers: the true latest value, without latency or staleness. */
  peek(bucket: string, key: string): Uint8Array | undefined {
    return this.#buckets.get(bucket)?.at(key, this.sim.nowMs)?.value;
  }

  /** Deletes all data. The buckets are immediately available again, empty. */
  wipe(): void {
    this.sim.trace("kv", "lost all data");
    for (const bucket of this.#buckets.values()) bucket.wipe();
  }

  /** See {@link SimBucketState.snapshot}. */
  snapshot(): () => void {
    const rollbacks = [...this.#buckets.values()].map((bucket) => bucket.snapshot());
    return () => {
      for (const rollBack of rollbacks) rollBack();
    };
  }

  /** An independent store with the same contents. */
  copy(): SimStore {
    const copy = new SimStore(this.sim);
    for (const [name, bucket] of this.#buckets) bucket.snapshot(copy.open(name, {}))();
    return copy;
  }

  corrupt(bucket: string, key: string): void {
    this.#buckets.get(bucket)?.corrupt(key);
  }

  destroyBucket(name: string): void {
    this.#buckets.get(name)?.wipe();
  }

  /** Makes the store unavailable for a leader election, by default for 4 to 9 seconds. */
  leaderGap(durationMs: number = this.random.between(4_000, 9_000)): void {
    this.#gapEndsAtMs = Math.max(this.#gapEndsAtMs, this.sim.nowMs + durationMs);
    this.sim.trace("kv", `no leader for ${durationMs.toFixed(0)} ms`);
    this.sim.schedule(durationMs, () => {
      if (!this.isAvailable) return;
      this.sim.trace("kv", "leader elected");
      for (const client of this.clients) client.leaderBack();
    });
  }

  /** Every connection breaks, and none can be made. */
  stop(): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.sim.trace("kv", "stopped");
    for (const client of this.clients) client.serverLost();
  }

  start(): void {
    if (!this.#stopped) return;
    this.#stopped = false;
    this.sim.trace("kv", "started");
    for (const client of this.clients) client.serverBack();
  }

  /** A random one-way latency between a client and the store. */
  delayMs(): number {
    return this.random.between(...this.faults.delayMs);
  }
}
