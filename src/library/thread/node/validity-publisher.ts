/** Writes the node's invalidations and leases to the shared memory. See `validity-layout.ts`. */
import type { Runtime } from "../../../base/runtime.ts";
import type { EntryValidity, NearReader, ValidityObserver } from "../../../node/near/near-reader.ts";
import { trackedBucketsMax } from "../../../node/near/near-wire.ts";
import type { Source } from "../../../node/near/owner-session.ts";
import {
  bucketsAt,
  generationAt,
  hitAt,
  invalidationsAt,
  leaseEndAt,
  type Stamp,
  stampMsMax,
} from "../shared/validity-layout.ts";

/** The smallest lease extension that is published. A node extends the lease on its own partitions with every read. */
const extensionMsMin = 50;

/** The partitions whose entries come from one source. */
interface SourceLease {
  readonly partitions: Set<number>;
  /** The lease end that the table has, on the node's clock. */
  publishedMs: number;
}

export class ValidityPublisher implements ValidityObserver {
  readonly memory: SharedArrayBuffer;
  readonly #cells: Int32Array;
  readonly #reader: NearReader;
  readonly #runtime: Runtime;
  readonly #clock: ApplicationClock;
  /** The current source of each partition. */
  readonly #sources: (Source | undefined)[] = [];
  readonly #leases = new WeakMap<Source, SourceLease>();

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
    if (this.#reader.isInvalidated(entry)) return undefined;
    const { source, partition } = entry;
    if (this.#sources[partition] !== source) this.#bind(partition, source);
    const bucket = entry.bucket % trackedBucketsMax;
    // The table's lease end may be so old that it has wrapped.
    this.#publishLease(partition, this.#leases.get(source)!);
    return [bucket, this.#cells[bucketsAt + bucket]!, partition, this.#cells[generationAt(partition)]!];
  }

  hasUnreportedHit(hash: number): boolean {
    return (Atomics.load(this.#cells, hitAt(hash)) & (1 << (hash & 31))) !== 0;
  }

  hitReported(hash: number): void {
    Atomics.and(this.#cells, hitAt(hash), ~(1 << (hash & 31)));
  }

  bucketDropped(index: number): void {
    Atomics.add(this.#cells, bucketsAt + index, 1);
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
      else this.#publishLease(partition, lease);
    }
  }

  /** Changes a partition's source. Drops the old source's entries first, so that the new lease can't cover them. */
  #bind(partition: number, source: Source): void {
    const previous = this.#sources[partition];
    if (previous !== undefined) this.#leases.get(previous)!.partitions.delete(partition);
    this.partitionDropped(partition);
    this.#sources[partition] = source;
    const lease = this.#leases.get(source) ?? { partitions: new Set(), publishedMs: source.leaseEndsAtMs };
    this.#leases.set(source, lease);
    lease.partitions.add(partition);
  }

  #publishLease(partition: number, { publishedMs }: SourceLease): void {
    const endsAtMs = Math.max(publishedMs, this.#runtime.monotonicMs() - stampMsMax);
    Atomics.store(this.#cells, leaseEndAt(partition), Math.floor(this.#clock.atMost(endsAtMs)) | 0);
  }
}

/**
 * Converts the node's monotonic time to the application's. The two clocks run at the same rate, but in some runtimes
 * each thread counts from its own start.
 */
export class ApplicationClock {
  #offsetMs = Number.NEGATIVE_INFINITY;

  /** Refines the offset from a message's send time (application's clock) and receive time (node's clock). */
  observe(sentAtMs: number, receivedAtMs: number): void {
    this.#offsetMs = Math.max(this.#offsetMs, sentAtMs - receivedAtMs);
  }

  /** A lower bound of the application's time at `nodeMs`, so leases only get shorter. Call {@link observe} first. */
  atMost(nodeMs: number): number {
    return nodeMs + this.#offsetMs;
  }
}
