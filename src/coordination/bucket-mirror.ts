/**
 * Implements bucket watches for stores that have no native watch. The backend reads the store and feeds the
 * changes into this in-memory mirror.
 */
import { RingcacheError } from "../base/errors.ts";
import type { Runtime } from "../base/runtime.ts";
import { type Change, quietPrefix, type Watch, type WatchHandlers } from "./coordination.ts";
import { MemoryWatch } from "./memory-watch.ts";

export interface BucketMirrorOptions {
  readonly name: string;
  readonly generation: string;
  readonly runtime: Runtime;
  /** Resolves once the mirror has been fed a read that began after this call. Retries by itself and never rejects. */
  catchUp(): Promise<void>;
  /** {@link BucketMirror.demand} may have changed. */
  demandChanged(): void;
}

/**
 * The events that the watches need. `changes`: at least one watch is active. `losses`: all watches are
 * paused, and only need to be notified of a new generation.
 */
export type Demand = "changes" | "losses" | "none";

export class BucketMirror {
  readonly #options: BucketMirrorOptions;
  readonly #watches = new Set<MemoryWatch>();
  /** The latest change of each key, in the order in which they were applied. */
  readonly #latest = new Map<string, Change>();
  #generation: string;
  /** A new generation of which the watches have not been notified yet. */
  #next: string | undefined;
  #endedBy: Error | undefined;

  constructor(options: BucketMirrorOptions) {
    this.#options = options;
    this.#generation = options.generation;
  }

  /** Like `Bucket.generation`. Empty between {@link reset} and the tick in which the watches are notified. */
  get generation(): string {
    return this.#next === undefined ? this.#generation : "";
  }

  get demand(): Demand {
    if (this.#watches.size === 0) return "none";
    return [...this.#watches].every(({ isPaused }) => isPaused) ? "losses" : "changes";
  }

  /** Throws CLOSED after {@link end}, and COORDINATION_TIMEOUT until the watches have been notified of a data loss. */
  requireUsable(): void {
    if (this.#endedBy !== undefined) throw this.#endedBy;
    if (this.#next === undefined) return;
    throw new RingcacheError("COORDINATION_TIMEOUT", `The bucket ${this.#options.name} has lost its data.`);
  }

  /** Ignores quiet keys, and a change that is not newer than the key's last. */
  apply(change: Change): void {
    const { key, revision } = change;
    if (key.startsWith(quietPrefix) || revision <= (this.#latest.get(key)?.revision ?? 0)) return;
    this.#latest.delete(key);
    this.#latest.set(key, change);
    for (const watch of this.#watches) watch.push(change);
  }

  /** Drops the keys that have neither a value nor a tombstone in the store. Watches are not notified. */
  retain(isStored: (key: string) => boolean): void {
    for (const key of this.#latest.keys()) if (!isStored(key)) this.#latest.delete(key);
  }

  /**
   * Starts a new generation. Watches are notified in a later tick, before any change that is applied after
   * this call.
   */
  reset(generation: string): void {
    this.#latest.clear();
    this.#next = generation;
    for (const watch of this.#watches) watch.suspend();
    this.#options.runtime.soon(() => {
      if (this.#next !== generation) return;
      this.#next = undefined;
      this.#generation = generation;
      for (const watch of [...this.#watches]) watch.lost();
    });
  }

  watch(handlers: WatchHandlers): Watch {
    const { catchUp, demandChanged, runtime } = this.#options;
    const watch = new MemoryWatch(runtime, handlers, [], (ended) => {
      this.#watches.delete(ended);
      demandChanged();
    });
    if (this.#next !== undefined || this.#endedBy !== undefined) watch.suspend();
    for (const change of this.#latest.values()) watch.push(change);
    this.#watches.add(watch);
    if (this.#endedBy === undefined) {
      demandChanged();
      watch.holdUntil(catchUp());
    } else {
      watch.end(this.#endedBy);
    }
    return {
      pause: () => {
        watch.pause();
        demandChanged();
      },
      resume: () => {
        watch.resume();
        demandChanged();
        void catchUp();
      },
      stop: () => watch.stop(),
    };
  }

  /** Ends all current and future watches. */
  end(error: Error): void {
    this.#endedBy = error;
    for (const watch of [...this.#watches]) watch.end(error);
  }
}
