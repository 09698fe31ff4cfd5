/** The in-process coordination store, used by embedded clusters and as the basis of the simulator's store. */
import { RingcacheError } from "../base/errors.ts";
import type { Runtime, Timer } from "../base/runtime.ts";
import {
  type Bucket,
  type BucketOptions,
  type Change,
  type Coordination,
  type CoordinationStatus,
  type Entry,
  type Presence,
  quietPrefix,
  type StoreEndpoint,
  type Watch,
  type WatchHandlers,
  type WriteResult,
} from "./coordination.ts";
import { MemoryWatch } from "./memory-watch.ts";
import { requireBucketName, requireKey, requireRevision } from "./names.ts";

/** An undefined `value` is a tombstone. As in NATS, it is kept because it carries the key's latest revision. */
interface Stored {
  readonly value: Uint8Array | undefined;
  readonly revision: number;
  readonly expiresAtMs: number;
}

/** A timer is never armed further ahead than this, whatever the TTL. */
const sweepDelayMsMax = 60_000;

const notWritten: WriteResult = { written: false };

class MemoryBucketState {
  readonly name: string;
  readonly watches = new Set<MemoryWatch>();
  /** The open bucket objects, which must be notified of a data loss. */
  readonly handles = new Set<MemoryBucket>();
  generation = 1;
  /** In the order of the writes, so the first entry is the first to expire. */
  readonly #stored = new Map<string, Stored>();
  readonly #runtime: Runtime;
  readonly #ttlMs: number;
  #revision = 0;
  #sweep: Timer | undefined;

  constructor(name: string, runtime: Runtime, ttlMs: number) {
    this.name = name;
    this.#runtime = runtime;
    this.#ttlMs = ttlMs;
  }

  latest(key: string): Stored | undefined {
    const stored = this.#stored.get(key);
    return stored !== undefined && stored.expiresAtMs > this.#runtime.monotonicMs() ? stored : undefined;
  }

  write(key: string, value: Uint8Array | undefined): WriteResult {
    this.#revision += 1;
    const revision = this.#revision;
    const expiresAtMs = this.#runtime.monotonicMs() + this.#ttlMs;
    this.#stored.delete(key);
    this.#stored.set(key, { value, revision, expiresAtMs });
    this.#armSweep();
    if (!key.startsWith(quietPrefix)) for (const watch of this.watches) watch.push({ key, value, revision });
    return { written: true, revision };
  }

  purgeTombstone(key: string, revision: number): void {
    const stored = this.#stored.get(key);
    if (stored?.revision === revision && stored.value === undefined) this.#stored.delete(key);
  }

  changes(): Change[] {
    const nowMs = this.#runtime.monotonicMs();
    const changes: Change[] = [];
    for (const [key, stored] of this.#stored) {
      const isWatched = stored.expiresAtMs > nowMs && !key.startsWith(quietPrefix);
      if (isWatched) changes.push({ key, value: stored.value, revision: stored.revision });
    }
    return changes;
  }

  wipe(): void {
    this.#stored.clear();
    this.#revision = 0;
    this.generation += 1;
    this.#sweep?.cancel();
    this.#sweep = undefined;
    for (const watch of this.watches) watch.suspend();
    // Deferred, so that responses from the old generation are delivered first.
    for (const handle of this.handles) this.#runtime.soon(() => handle.lost());
  }

  /** Watches are not notified of expiry. NATS doesn't notify them either, so no caller may rely on it. */
  #armSweep(): void {
    if (this.#sweep !== undefined || this.#ttlMs === Number.POSITIVE_INFINITY) return;
    const first = this.#stored.values().next().value;
    if (first === undefined) return;
    const delayMs = Math.max(first.expiresAtMs - this.#runtime.monotonicMs(), 1);
    this.#sweep = this.#runtime.after(Math.min(delayMs, sweepDelayMsMax), () => {
      this.#sweep = undefined;
      const nowMs = this.#runtime.monotonicMs();
      for (const [key, stored] of this.#stored) {
        if (stored.expiresAtMs > nowMs) break;
        this.#stored.delete(key);
      }
      this.#armSweep();
    });
  }
}

/** The state that the nodes of one embedded cluster share. */
export class MemoryStore {
  readonly runtime: Runtime;
  readonly #buckets = new Map<string, MemoryBucketState>();
  /** The connection that has registered each presence name. */
  readonly presenceRegistry = new Map<string, object>();

  constructor(runtime: Runtime) {
    this.runtime = runtime;
  }

  open(name: string, options: BucketOptions): MemoryBucketState {
    requireBucketName(name);
    let bucket = this.#buckets.get(name);
    if (bucket === undefined) {
      bucket = new MemoryBucketState(name, this.runtime, options.ttlMs ?? Number.POSITIVE_INFINITY);
      this.#buckets.set(name, bucket);
    }
    return bucket;
  }

  /** Simulates an operator deleting the bucket: its data is lost and a new generation starts. */
  destroyBucket(name: string): void {
    this.#buckets.get(name)?.wipe();
  }

  /** Simulates a store that restarts with an empty disk. */
  wipe(): void {
    for (const bucket of this.#buckets.values()) bucket.wipe();
  }
}

class MemoryBucket implements Bucket {
  readonly #state: MemoryBucketState;
  readonly #runtime: Runtime;
  /** The watches of all buckets opened through the same {@link MemoryCoordination}. */
  readonly #watches: Set<MemoryWatch>;
  readonly #own = new Set<MemoryWatch>();
  readonly #isClosed: () => boolean;
  /** The latest generation that this node has been notified of. */
  #generation: number;

  constructor(
    state: MemoryBucketState,
    runtime: Runtime,
    watches: Set<MemoryWatch>,
    isClosed: () => boolean,
  ) {
    this.#state = state;
    this.#runtime = runtime;
    this.#watches = watches;
    this.#isClosed = isClosed;
    this.#generation = state.generation;
    state.handles.add(this);
  }

  get name(): string {
    return this.#state.name;
  }

  get generation(): string {
    return this.#isBetweenGenerations ? "" : String(this.#generation);
  }

  async get(key: string): Promise<Entry | undefined> {
    this.#check(key);
    const stored = this.#state.latest(key);
    if (stored?.value === undefined) return undefined;
    return { key, value: stored.value.slice(), revision: stored.revision };
  }

  async create(key: string, value: Uint8Array): Promise<WriteResult> {
    this.#check(key);
    if (this.#state.latest(key)?.value !== undefined) return notWritten;
    return this.#state.write(key, value.slice());
  }

  async update(key: string, value: Uint8Array, revision: number): Promise<WriteResult> {
    this.#check(key);
    requireRevision(revision);
    if (this.#state.latest(key)?.revision !== revision) return notWritten;
    return this.#state.write(key, value.slice());
  }

  async remove(key: string, revision: number): Promise<WriteResult> {
    this.#check(key);
    requireRevision(revision);
    if (this.#state.latest(key)?.revision !== revision) return notWritten;
    return this.#state.write(key, undefined);
  }

  async forget(key: string, revision: number): Promise<void> {
    this.#check(key);
    requireRevision(revision);
    this.#state.purgeTombstone(key, revision);
  }

  watch(handlers: WatchHandlers): Watch {
    const initial = this.#isClosed() ? [] : this.#state.changes();
    const watch = new MemoryWatch(this.#runtime, handlers, initial, (ended) => {
      this.#state.watches.delete(ended);
      this.#watches.delete(ended);
      this.#own.delete(ended);
    });
    this.#state.watches.add(watch);
    this.#watches.add(watch);
    this.#own.add(watch);
    if (this.#isClosed()) watch.end(closedError());
    return watch;
  }

  lost(): void {
    this.#generation = this.#state.generation;
    for (const watch of [...this.#own]) watch.lost();
  }

  get #isBetweenGenerations(): boolean {
    return this.#generation !== this.#state.generation;
  }

  #check(key: string): void {
    if (this.#isClosed()) throw closedError();
    requireKey(key);
    if (this.#isBetweenGenerations)
      throw new RingcacheError("COORDINATION_TIMEOUT", `The bucket ${this.name} has lost its data.`);
  }
}

function closedError(): RingcacheError {
  return new RingcacheError("CLOSED", "The coordination store was closed.");
}

/** One node's view of a {@link MemoryStore}. */
export class MemoryCoordination implements Coordination {
  readonly name = "the embedded store";
  readonly location = "memory";
  readonly isTemporary = true;
  readonly watchFailure = "";
  readonly endpoint: StoreEndpoint = { server: "memory", isOnly: true };
  readonly #store: MemoryStore;
  readonly #watches = new Set<MemoryWatch>();
  readonly #listeners = new Set<(status: CoordinationStatus) => void>();
  readonly #buckets: (() => void)[] = [];
  #status: CoordinationStatus = "connected";

  constructor(store: MemoryStore) {
    this.#store = store;
  }

  get status(): CoordinationStatus {
    return this.#status;
  }

  async openBucket(name: string, options: BucketOptions = {}): Promise<Bucket> {
    if (this.#status === "closed") throw closedError();
    const state = this.#store.open(name, options);
    const isClosed = (): boolean => this.#status === "closed";
    const bucket = new MemoryBucket(state, this.#store.runtime, this.#watches, isClosed);
    this.#buckets.push(() => state.handles.delete(bucket));
    return bucket;
  }

  answerAs(name: string): () => void {
    requireBucketName(name);
    const { presenceRegistry } = this.#store;
    if (this.#status !== "closed") presenceRegistry.set(name, this);
    return () => {
      if (presenceRegistry.get(name) === this) presenceRegistry.delete(name);
    };
  }

  async seek(name: string): Promise<Presence> {
    requireBucketName(name);
    if (this.#status === "closed") return "unknown";
    return this.#store.presenceRegistry.has(name) ? "present" : "absent";
  }

  async localHost(): Promise<string> {
    return "127.0.0.1";
  }

  onStatus(listener: (status: CoordinationStatus) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async close(): Promise<void> {
    if (this.#status === "closed") return;
    this.#status = "closed";
    for (const watch of [...this.#watches]) watch.end(closedError());
    for (const release of this.#buckets.splice(0)) release();
    const { presenceRegistry } = this.#store;
    for (const [name, one] of presenceRegistry) if (one === this) presenceRegistry.delete(name);
    for (const listener of [...this.#listeners]) listener("closed");
    // `soon` runs callbacks in order, so every watch has been notified when this resolves.
    await new Promise<void>((resolve) => this.#store.runtime.soon(resolve));
  }
}
