/**
 * The validity of near-cache entries, in memory that both threads share. The node records an invalidation here before
 * it acknowledges it. So a write never waits for the application's event loop, and that application's next read misses
 * even if it hasn't yielded since.
 *
 * Each bucket and each partition has a generation, which every invalidation advances. A value arrives with a stamp of
 * both generations, and is valid while they are unchanged and its partition's lease lasts.
 */
import { mutants } from "../../base/mutants.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { EntryValidity, NearReader, Source, ValidityObserver } from "../../cache/near/near-reader.ts";
import { trackedBucketsMax } from "../../cache/near/near-wire.ts";
import { EntryState } from "../near/near-tracker.ts";

export type Stamp = readonly [
  bucket: number,
  bucketGeneration: number,
  partition: number,
  partitionGeneration: number,
];

/**
 * Generations and times have 32 bits, so an older stamp might be mistaken for a current one. Within this time the clock
 * can't wrap, and a generation would need more than a million invalidations a second to do so.
 */
export const stampMsMax = 3_600_000;

/** The layout: the number of invalidations, the buckets' generations, a bitmap of unreported hits by key hash, and each partition's generation and lease end. */
const invalidationsAt = 0;
const bucketsAt = 1;
const hitsAt = bucketsAt + trackedBucketsMax;
const hitCells = 16_384;
const hitAt = (hash: number): number => hitsAt + ((hash >>> 5) % hitCells);
const partitionsAt = hitsAt + hitCells;
const generationAt = (partition: number): number => partitionsAt + 2 * partition;
const leaseEndAt = (partition: number): number => partitionsAt + 2 * partition + 1;

/** A smaller extension of a lease isn't published: a node extends the lease on its own partitions with every read. */
const extensionMsMin = 50;

/** The application's side. */
export class ValidityTable {
  readonly #cells: Int32Array;

  constructor(memory: SharedArrayBuffer) {
    this.#cells = new Int32Array(memory);
  }

  /** Modulo 2^32. */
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
    // The lease comes first: it may be that of a new session, whose start has advanced the partition's generation.
    const leftMs = (Atomics.load(cells, leaseEndAt(partition)) - Math.ceil(nowMs)) | 0;
    if (Atomics.load(cells, bucketsAt + bucket) !== bucketGeneration) return EntryState.overwritten;
    if (Atomics.load(cells, generationAt(partition)) !== partitionGeneration) return EntryState.dropped;
    return leftMs > 0 || mutants.nearWithoutLease ? EntryState.valid : EntryState.suspended;
  }

  /** Shows a hit to the node's evictor until it has been reported. */
  markHit(hash: number): void {
    Atomics.or(this.#cells, hitAt(hash), 1 << (hash & 31));
  }

  /** Drops all entries, because the node's thread has ended. */
  dropAll(): void {
    for (let partition = 0; generationAt(partition) < this.#cells.length; partition++)
      Atomics.add(this.#cells, generationAt(partition), 1);
  }
}

/** The partitions whose entries come from one source. */
interface Lease {
  readonly partitions: Set<number>;
  /** The lease end that the table has, on the node's clock. */
  publishedMs: number;
}

/** The node's side. */
export class ValidityPublisher implements ValidityObserver {
  readonly memory: SharedArrayBuffer;
  readonly #cells: Int32Array;
  readonly #reader: NearReader;
  readonly #runtime: Runtime;
  readonly #clock: ApplicationClock;
  /** By partition. */
  readonly #sources: (Source | undefined)[] = [];
  readonly #leases = new WeakMap<Source, Lease>();

  constructor(reader: NearReader, partitions: number, runtime: Runtime, clock: ApplicationClock) {
    this.memory = new SharedArrayBuffer(generationAt(partitions) * Int32Array.BYTES_PER_ELEMENT);
    this.#cells = new Int32Array(this.memory);
    this.#reader = reader;
    this.#runtime = runtime;
    this.#clock = clock;
    reader.observer = this;
  }

  /** Undefined if the entry has been invalidated since it was requested. */
  stampOf(entry: EntryValidity): Stamp | undefined {
    if (this.#reader.isInvalidated(entry) && !mutants.keepOvertakenEntry) return undefined;
    const { source, partition } = entry;
    if (this.#sources[partition] !== source) this.#bind(partition, source);
    const bucket = entry.bucket % trackedBucketsMax;
    // The table's lease end may be so old that it has wrapped.
    this.#publishLease(partition, source);
    return [bucket, this.#cells[bucketsAt + bucket]!, partition, this.#cells[generationAt(partition)]!];
  }

  hasUnreportedHit(hash: number): boolean {
    return (Atomics.load(this.#cells, hitAt(hash)) & (1 << (hash & 31))) !== 0;
  }

  hitReported(hash: number): void {
    Atomics.and(this.#cells, hitAt(hash), ~(1 << (hash & 31)));
  }

  bucketDropped(index: number): void {
    if (mutants.ackBeforeInvalidating)
      this.#runtime.after(20, () => Atomics.add(this.#cells, bucketsAt + index, 1));
    else Atomics.add(this.#cells, bucketsAt + index, 1);
    Atomics.add(this.#cells, invalidationsAt, 1);
  }

  partitionDropped(partition: number): void {
    Atomics.add(this.#cells, generationAt(partition), 1);
  }

  sourceChanged(source: Source): void {
    const lease = this.#leases.get(source);
    if (lease === undefined) return;
    const extensionMs = source.leaseEndsAtMs - lease.publishedMs;
    if (extensionMs >= 0 && extensionMs < extensionMsMin) return;
    lease.publishedMs = source.leaseEndsAtMs;
    for (const partition of lease.partitions) {
      if (source.isOver) this.partitionDropped(partition);
      else this.#publishLease(partition, source);
    }
  }

  /** The entries from the previous source must be dropped before they could be read under the new one's lease. */
  #bind(partition: number, source: Source): void {
    const previous = this.#sources[partition];
    if (previous !== undefined) this.#leases.get(previous)!.partitions.delete(partition);
    this.partitionDropped(partition);
    this.#sources[partition] = source;
    const lease = this.#leases.get(source) ?? { partitions: new Set(), publishedMs: source.leaseEndsAtMs };
    this.#leases.set(source, lease);
    lease.partitions.add(partition);
  }

  #publishLease(partition: number, { leaseEndsAtMs }: Source): void {
    const endsAtMs = Math.max(leaseEndsAtMs, this.#runtime.monotonicMs() - stampMsMax);
    Atomics.store(this.#cells, leaseEndAt(partition), Math.floor(this.#clock.atMost(endsAtMs)) | 0);
  }
}

/**
 * Converts the node's monotonic time to the application's. The two clocks run at the same rate, but in some runtimes
 * each thread counts from its own start.
 */
export class ApplicationClock {
  #offsetMs = Number.NEGATIVE_INFINITY;

  /** The application's clock read `sentAtMs` before the node's read `receivedAtMs`. */
  observe(sentAtMs: number, receivedAtMs: number): void {
    this.#offsetMs = Math.max(this.#offsetMs, sentAtMs - receivedAtMs);
  }

  /** Errs towards an earlier time, which only shortens a lease. Needs one {@link observe}. */
  atMost(nodeMs: number): number {
    return nodeMs + this.#offsetMs;
  }
}
