/** Checks the stamps of near-cache entries against the shared memory. See `validity-layout.ts`. */
import { EntryState } from "../../near/near-tracker.ts";
import { bucketsAt, generationAt, hitAt, invalidationsAt, leaseEndAt } from "../shared/validity-layout.ts";

export class ValidityTable {
  readonly #cells: Int32Array;

  constructor(memory: SharedArrayBuffer) {
    this.#cells = new Int32Array(memory);
  }

  /** The number of bucket invalidations so far, modulo 2^32. */
  get invalidations(): number {
    return Atomics.load(this.#cells, invalidationsAt);
  }

  /** `nowMs` must have been read before this call, from the application's monotonic clock. */
  stateOf(
    bucket: number,
    bucketGeneration: number,
    partition: number,
    partitionGeneration: number,
    nowMs: number,
  ): EntryState {
    const cells = this.#cells;
    // Read the lease first: it may belong to a new session, whose start has advanced the partition's generation.
    const leftMs = (Atomics.load(cells, leaseEndAt(partition)) - Math.ceil(nowMs)) | 0;
    if (Atomics.load(cells, bucketsAt + bucket) !== bucketGeneration) return EntryState.overwritten;
    if (Atomics.load(cells, generationAt(partition)) !== partitionGeneration) return EntryState.dropped;
    return leftMs > 0 ? EntryState.valid : EntryState.lapsed;
  }

  /** Flags the key as recently read, so that the node's eviction sees the hit before it is reported. */
  markHit(hash: number): void {
    Atomics.or(this.#cells, hitAt(hash), 1 << (hash & 31));
  }

  /** Drops all entries, because the node's thread has ended. */
  dropAll(): void {
    for (let partition = 0; generationAt(partition) < this.#cells.length; partition++)
      Atomics.add(this.#cells, generationAt(partition), 1);
  }
}
