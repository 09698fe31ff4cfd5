/**
 * A watch that lags, skips intermediate revisions and delivers duplicates, but never delivers an older
 * revision of a key after a newer one.
 */

import type { RingcacheError } from "../../../src/base/errors.ts";
import type { Change, Watch, WatchHandlers } from "../../../src/coordination/coordination.ts";
import type { SimCoordination } from "./sim-coordination.ts";
import type { SimBucketState } from "./sim-store.ts";

export class SimWatch implements Watch {
  readonly #client: SimCoordination;
  readonly #bucket: SimBucketState;
  readonly #handlers: WatchHandlers;
  readonly #onEnd: () => void;
  /** Per key the newest change that hasn't been sent. */
  readonly #pending = new Map<string, Change>();
  readonly #deliveredRevision = new Map<string, number>();
  /** The keys of initial values that are still undelivered. Undefined once the watch is current. */
  #initial: Set<string> | undefined;
  #flushing = false;
  #over = false;
  #paused = false;
  /** The bucket has lost its data, and the `lost` handler has yet to be called. */
  #suspended = false;
  /** Counts bucket generations. Deliveries in flight from an earlier one are discarded. */
  #generation = 0;
  #arrivesAtMs = 0;

  constructor(client: SimCoordination, bucket: SimBucketState, handlers: WatchHandlers, onEnd: () => void) {
    this.#client = client;
    this.#bucket = bucket;
    this.#handlers = handlers;
    this.#onEnd = onEnd;
  }

  start(): void {
    const { random, faults, sim } = this.#client.store;
    const ageMs = random.chance(faults.stale) ? random.between(0, faults.staleMsMax) : 0;
    const initial = this.#bucket.allAt(sim.nowMs - ageMs);
    this.#initial = new Set(initial.map((change) => change.key));
    for (const change of initial) this.#pending.set(change.key, change);
    this.#schedule();
    // Changes missing from a stale initial snapshot are delivered later.
    if (ageMs > 0) {
      const generation = this.#generation;
      this.#client.node.after(faults.staleMsMax, () => {
        if (!this.#over && generation === this.#generation)
          this.#requeue((change) => change.revision > (this.#deliveredRevision.get(change.key) ?? 0));
      });
    }
  }

  push(change: Change): void {
    if (this.#suspended) return;
    this.#pending.delete(change.key);
    this.#pending.set(change.key, change);
    this.#schedule();
  }

  /** Discards pending changes and delivers nothing until {@link lost}. */
  suspend(): void {
    this.#suspended = true;
    this.#generation++;
    this.#pending.clear();
  }

  /** Called in the tick in which this node detects the data loss. */
  lost(): void {
    if (!this.#suspended || this.#over) return;
    this.#suspended = false;
    this.#deliveredRevision.clear();
    this.#handlers.lost();
    if (this.#over) return;
    const present = this.#bucket.allAt(this.#client.store.sim.nowMs);
    if (this.#initial !== undefined) this.#initial = new Set(present.map((change) => change.key));
    for (const change of present) this.push(change);
    this.#schedule();
  }

  /** Retries delivery, because the store may be available again. */
  kick(): void {
    this.#schedule();
  }

  reconnected(): void {
    if (this.#suspended) return;
    const { random, faults } = this.#client.store;
    const redelivers = random.chance(faults.redelivery);
    this.#requeue((change) => {
      const delivered = this.#deliveredRevision.get(change.key) ?? 0;
      return change.revision > delivered || (redelivers && change.revision === delivered);
    });
    this.#schedule();
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    this.#schedule();
  }

  stop(): void {
    if (this.#over) return;
    this.#over = true;
    this.#pending.clear();
    this.#onEnd();
  }

  end(error: RingcacheError): void {
    if (this.#over) return;
    this.#onEnd();
    // Call `ended` asynchronously, and not at all if the watch is stopped first.
    this.#pending.clear();
    this.#client.node.runtime.soon(() => {
      if (this.#over) return;
      this.#over = true;
      this.#handlers.ended?.(error);
    });
  }

  /** Queues the current values that match `wanted` again. */
  #requeue(wanted: (change: Change) => boolean): void {
    for (const change of this.#bucket.allAt(this.#client.store.sim.nowMs)) {
      if (wanted(change)) this.push(change);
    }
  }

  #schedule(): void {
    if (this.#flushing || this.#over) return;
    this.#flushing = true;
    const { sim, random, faults } = this.#client.store;
    sim.schedule(random.between(0, faults.watchLagMsMax), () => {
      this.#flushing = false;
      // Nothing is lost: `kick`, `reconnected` or `resume` comes once the store can be reached.
      if (this.#over || this.#suspended || this.#paused || !this.#client.canReachStore) return;
      this.#send();
    });
  }

  #send(): void {
    const { store, node } = this.#client;
    const { sim, random } = store;
    const batch = [...this.#pending.values()].slice(0, random.integer(1, Math.max(this.#pending.size, 1)));
    for (const { key } of batch) this.#pending.delete(key);
    const generation = this.#generation;
    this.#arrivesAtMs = Math.max(this.#arrivesAtMs, sim.nowMs + store.delayMs());
    sim.schedule(this.#arrivesAtMs - sim.nowMs, () => {
      if (generation !== this.#generation) return;
      if (this.#client.isLinkUp) {
        node.run(() => {
          if (generation === this.#generation) this.#deliver(batch);
        });
        return;
      }
      for (const change of batch) if (!this.#pending.has(change.key)) this.#pending.set(change.key, change);
    });
    if (this.#pending.size > 0) this.#schedule();
  }

  #deliver(batch: readonly Change[]): void {
    for (const change of batch) {
      if (this.#over) return;
      this.#initial?.delete(change.key);
      if (change.revision < (this.#deliveredRevision.get(change.key) ?? 0)) continue;
      this.#deliveredRevision.set(change.key, change.revision);
      this.#handlers.change({ ...change, value: change.value?.slice() });
    }
    if (this.#over || this.#initial === undefined || this.#initial.size > 0) return;
    this.#initial = undefined;
    this.#handlers.current?.();
  }
}
