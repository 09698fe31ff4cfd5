/**
 * The reader's side of the near-cache protocol. It decides which of this node's near-cache entries are valid,
 * for both remote and local partitions.
 *
 * An entry is valid while this node's lease lasts, its session with the owner is confirmed, and no invalidation that may
 * cover it has arrived since it was requested. It therefore doesn't matter whether the reply or the invalidation arrives
 * first.
 */

import { EventEmitter } from "node:events";
import { microtask, type Runtime, type Timer } from "../../base/runtime.ts";
import { isListedAlive, memberOf, type PartitionMap } from "../../ring/partition-map/partition-map.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import type { Ring } from "../../ring/ring.ts";
import type { ReaderLease } from "../leases/reader-lease.ts";
import { readLeaseMs, sharedRenewalMs } from "../protocol/leases.ts";
import { allBuckets, splitBucketId, trackedBucketsMax } from "./near-wire.ts";
import { newSession, OwnerSession, Source } from "./owner-session.ts";
import type { ReadHints } from "./read-hints.ts";
import type { LocalReader } from "./readers.ts";

/** The session with an owner ends once none of its entries has been read for this long. */
const idleMs = 60_000;

/** The metadata that determines whether a near-cache entry is valid. */
export interface EntryValidity {
  readonly source: Source;
  readonly partition: number;
  /** The key's bucket ID, or any number that is equal to it modulo {@link trackedBucketsMax}. */
  readonly bucket: number;
  /** The value of {@link NearReader.now} just before the entry was requested. */
  readonly requestedAt: number;
}

export interface NearReaderOptions {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly lease: ReaderLease;
  readonly hints: ReadHints;
  readonly isEventual: boolean;
}

/** Is told of every change to the validity of entries, before an owner is. */
export interface ValidityObserver {
  /** `index` is the bucket ID modulo {@link trackedBucketsMax}. */
  bucketDropped(index: number): void;
  partitionDropped(partition: number): void;
  /** The lease has been renewed, or the session is over. */
  sourceChanged(source: Source): void;
  /** Whether the entry with this key hash may have a hit that hasn't reached {@link NearReader.reportHit} yet. */
  hasUnreportedHit(hash: number): boolean;
}

/** A key that this node's replica tracks. */
export interface Tracked {
  readonly source: Source;
  /** See `placeOf`. */
  readonly place: number;
}

export interface NearEvents {
  /** The near cache has served an entry of this node's own partitions. */
  used: [partition: number, hash: number];
}

export class NearReader extends EventEmitter<NearEvents> implements LocalReader {
  observer: ValidityObserver | undefined;
  readonly isOver = false;
  readonly knownTo: LocalReader["knownTo"] = new Set();
  readonly ownSession: number;
  readonly #options: NearReaderOptions;
  /** By incarnation. */
  readonly #sources = new Map<string, OwnerSession>();
  #own: Source;
  /** A logical clock that advances with every invalidation. */
  #now = 1;
  readonly #droppedAt = new Float64Array(trackedBucketsMax);
  readonly #partitionsDroppedAt: Float64Array;
  #callbackMs = 0;
  readonly #forgetCallback = (): void => {
    this.#callbackMs = 0;
  };
  #timer: Timer | undefined;
  #isClosed = false;
  /** The number of invalidated buckets and, below, of reads served from the near cache. */
  invalidations = 0;
  hits = 0;

  constructor(options: NearReaderOptions) {
    super();
    this.#options = options;
    const { ring, runtime } = options;
    this.#partitionsDroppedAt = new Float64Array(ring.config.partitions);
    this.ownSession = newSession(runtime);
    this.#own = new Source(this.ownSession, runtime.monotonicMs());
    options.lease.on("note", ({ sessions }) => {
      for (const source of this.#sources.values())
        for (const [session, request] of sessions) if (session === source.session) source.suspend(request);
    });
    options.lease.on("changed", () => {
      for (const source of this.#sources.values()) source.leaseChanged();
    });
    ring.on("map", (map, previous) => this.#mapChanged(map, previous));
  }

  /** The logical time to store with an entry that is requested now: see {@link EntryValidity}. */
  get now(): number {
    return this.#now;
  }

  partitionOf(key: Buffer): number {
    return partitionOf(slotOf(key), this.#partitionsDroppedAt.length);
  }

  /**
   * The monotonic time, cached for the current callback, because reading the clock costs as much as a lookup.
   * This is safe however long the callback runs: it can't learn what other nodes have done meanwhile, so an
   * entry that was valid at its first read is still acceptable.
   */
  get callbackMs(): number {
    if (this.#callbackMs === 0) {
      this.#callbackMs = this.#options.runtime.monotonicMs();
      microtask(this.#forgetCallback);
    }
    return this.#callbackMs;
  }

  /** The session with the partition's owner. Undefined while entries from that owner can't be cached. */
  sourceOf(partition: number): Source | undefined {
    if (this.#isClosed) return undefined;
    const { lease, ring, runtime } = this.#options;
    const owner = ring.map.assignments[partition]?.owner ?? "";
    const nowMs = runtime.monotonicMs();
    this.#timer ??= this.#schedule();
    if (owner === ring.nodeId) {
      this.#renewOwn(nowMs);
      this.#own.usedAtMs = nowMs;
      return this.#own;
    }
    const member = memberOf(ring.map, owner);
    if (member?.dead !== "") return undefined;
    let source = this.#sources.get(member.incarnation);
    if (source === undefined || source.isOver) {
      lease.keep();
      source = new OwnerSession(this.#options, member, (changed) => this.observer?.sourceChanged(changed));
      this.#sources.set(member.incarnation, source);
    }
    source.usedAtMs = nowMs;
    return source.isNew ? undefined : source;
  }

  /** Resolves when an attempt has ended to extend the source's lease beyond the present time. */
  async whenLeased(source: Source | undefined): Promise<void> {
    const { lease, runtime } = this.#options;
    const nowMs = runtime.monotonicMs();
    if (source === this.#own) this.#renewOwn(nowMs);
    else if (source?.isOver === false) await lease.cover(nowMs + sharedRenewalMs);
    if (source instanceof OwnerSession) await source.whenConfirmed();
  }

  /** Whether the entry's session has ended, or an invalidation that may cover it has arrived since it was requested. */
  isInvalidated(entry: EntryValidity): boolean {
    return (
      this.isOverwritten(entry) ||
      entry.requestedAt < this.#partitionsDroppedAt[entry.partition]! ||
      entry.source.isOver
    );
  }

  /** Whether the entry's key, or another key in its bucket, was written since the entry was requested. */
  isOverwritten({ bucket, requestedAt }: EntryValidity): boolean {
    return requestedAt < this.#droppedAt[bucket % trackedBucketsMax]!;
  }

  /** Reports a near-cache hit to the entry's owner. */
  reportHit(source: Source, partition: number, hash: number): void {
    if (source === this.#own) this.emit("used", partition, hash);
    else this.#options.hints.add(partition, hash);
  }

  drop(bucket: number): void {
    this.dropBuckets([bucket]);
  }

  dropBuckets(buckets: readonly number[]): void {
    const now = ++this.#now;
    this.invalidations += buckets.length;
    for (const bucket of buckets) {
      const parts = splitBucketId(bucket);
      if (parts.bucket === allBuckets) this.dropPartitions([parts.partition]);
      else {
        this.#droppedAt[bucket % trackedBucketsMax] = now;
        this.observer?.bucketDropped(bucket % trackedBucketsMax);
      }
    }
  }

  dropPartitions(partitions: readonly number[]): void {
    const now = ++this.#now;
    for (const partition of partitions) {
      this.#partitionsDroppedAt[partition] = now;
      this.observer?.partitionDropped(partition);
    }
  }

  /** Invalidates all entries, because this incarnation was fenced or is leaving. */
  reset(): void {
    for (const source of [this.#own, ...this.#sources.values()]) source.end();
    this.observer?.sourceChanged(this.#own);
    this.#sources.clear();
    this.#own = new Source(this.ownSession, this.#options.runtime.monotonicMs());
  }

  close(): void {
    this.#timer?.cancel();
    this.reset();
    this.#isClosed = true;
  }

  /** Like {@link close}, and tells the owners, whose writes would otherwise wait for the lease to expire. */
  release(): void {
    for (const source of this.#sources.values()) source.release();
    this.close();
  }

  /** A sponsor that has joined after a takeover lacks the new owner's note, but is known only from a later map. */
  #mapChanged(map: PartitionMap, previous: PartitionMap): void {
    const hasMoved = (partition: number): boolean =>
      map.assignments[partition]!.ownershipEpoch !== previous.assignments[partition]?.ownershipEpoch;
    this.dropPartitions([...map.assignments.keys()].filter(hasMoved));
    for (const [incarnation, source] of this.#sources) {
      if (isListedAlive(map, source.owner)) continue;
      source.end();
      this.#sources.delete(incarnation);
    }
  }

  #renewOwn(nowMs: number): void {
    this.#own.leaseEndsAtMs = nowMs + Math.min(this.#options.ring.leaseLeftMs, readLeaseMs);
    this.observer?.sourceChanged(this.#own);
  }

  #schedule(): Timer {
    const { lease, runtime } = this.#options;
    return runtime.after(lease.untilRenewalMs, () => {
      const nowMs = runtime.monotonicMs();
      for (const [incarnation, source] of this.#sources) {
        if (nowMs - source.usedAtMs > idleMs) source.release();
        if (source.isOver) this.#sources.delete(incarnation);
      }
      if (this.#sources.size > 0) lease.keep();
      this.#renewOwn(nowMs);
      const isUsed = this.#sources.size > 0 || nowMs - this.#own.usedAtMs <= idleMs;
      this.#timer = isUsed ? this.#schedule() : undefined;
    });
  }
}
