/**
 * The reader's side of the near-cache protocol. It decides which of this node's near-cache entries are valid,
 * for both remote and local partitions.
 *
 * An entry is valid while the lease from its owner lasts and no invalidation that may cover it has arrived
 * since it was requested. It therefore doesn't matter whether the reply or the invalidation arrives first.
 */

import { EventEmitter } from "node:events";
import { microtask, type Runtime, type Timer, untilNext, wakeEveryMs } from "../../base/runtime.ts";
import type { PeerAddress } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import { memberOf, type PartitionMap } from "../../ring/partition-map/partition-map.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import type { Hint } from "../protocol/hint-wire.ts";
import { readLeaseMs, renewEveryMs } from "../protocol/leases.ts";
import {
  allBuckets,
  decodeRenewal,
  encodeRelease,
  encodeRenewRequest,
  Renewal,
  splitBucketId,
  trackedBucketsMax,
} from "./near-wire.ts";
import type { LocalReader } from "./readers.ts";

/** The lease from an owner is no longer renewed once none of its entries has been read for this long. */
const idleMs = 60_000;
const never = Number.NEGATIVE_INFINITY;
/** Renewals follow the round of peer heartbeats, which would ping every member that has a call pending. */
const renewalOffsetMs = 2;
/** Per renewal. Further hits are not reported. */
const hintsMax = 32_768;

/** A reader's session with one owner. */
export class Source {
  /** Identifies the reader to the owner. Unused if a local replica tracks the entries. */
  readonly session: number;
  /** Undefined if this node is the owner. */
  readonly owner: PeerAddress | undefined;
  /** On the monotonic clock. The lease counts from before it was requested. */
  leaseEndsAtMs = never;
  /** When the last renewal was requested. */
  askedAtMs = never;
  isNew = true;
  /** If true, the session's entries are permanently invalid. */
  isOver = false;
  usedAtMs: number;
  /** The hits that have not been reported yet. */
  readonly hints: Hint[] = [];

  constructor(session: number, owner: PeerAddress | undefined, nowMs: number) {
    this.session = session;
    this.owner = owner;
    this.usedAtMs = nowMs;
  }

  end(): void {
    this.isOver = true;
    this.leaseEndsAtMs = never;
  }
}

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
  readonly ring: {
    readonly peers: Peers;
    readonly nodeId: string;
    readonly map: PartitionMap;
    readonly leaseLeftMs: number;
    readonly config: { readonly partitions: number };
  };
  readonly runtime: Runtime;
  readonly isEventual: boolean;
  /** The entries are on another thread, which learns of their validity through {@link NearReader.observer}. */
  readonly isThread: boolean;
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
  readonly #sources = new Map<string, Source>();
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
    this.#own = new Source(this.ownSession, undefined, runtime.monotonicMs());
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
    const { ring, runtime } = this.#options;
    const owner = ring.map.assignments[partition]?.owner ?? "";
    const nowMs = runtime.monotonicMs();
    this.#timer ??= this.#schedule();
    if (owner === ring.nodeId) {
      this.#renewOwn(nowMs);
      this.#own.usedAtMs = nowMs;
      return this.#own;
    }
    const member = memberOf(ring.map, owner);
    if (member === undefined) return undefined;
    let source = this.#sources.get(member.incarnation);
    if (source === undefined) {
      source = new Source(newSession(runtime), member, nowMs);
      this.#sources.set(member.incarnation, source);
      void this.#renew(source);
    }
    source.usedAtMs = nowMs;
    return source.isNew ? undefined : source;
  }

  /**
   * Adds a renewal between the periodic ones, in the message of a request that is about to be sent. On a saturated machine, a
   * renewal may be late or refused, and the misses of a lapsed lease would add to the load.
   */
  renewWithRequest(source: Source): void {
    const ageMs = this.#options.runtime.monotonicMs() - source.askedAtMs;
    if (source.owner !== undefined && ageMs > wakeEveryMs / 2) void this.#renew(source);
  }

  /**
   * Whether the entry equals the owner's value. `nowMs` is the monotonic time of the current tick. An entry
   * for which {@link isInvalidated} is true never becomes valid again.
   */
  isValid(entry: EntryValidity, nowMs: number): boolean {
    return nowMs < entry.source.leaseEndsAtMs && !this.isInvalidated(entry);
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

  /** Reports a near-cache hit to the entry's owner: to a remote one with the next renewal. */
  reportHit(source: Source, partition: number, hash: number): void {
    if (source === this.#own) this.emit("used", partition, hash);
    else if (source.hints.length < hintsMax) source.hints.push({ partition, hash });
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
    for (const source of [this.#own, ...this.#sources.values()]) this.#end(source);
    this.#sources.clear();
    this.#own = new Source(this.ownSession, undefined, this.#options.runtime.monotonicMs());
  }

  close(): void {
    this.#timer?.cancel();
    this.reset();
    this.#isClosed = true;
  }

  /** Like {@link close}, and tells the owners, whose writes would otherwise wait for the leases to expire. */
  release(): void {
    const { ring } = this.#options;
    const sources = [...this.#sources.values()];
    this.close();
    for (const { owner, session } of sources)
      ring.peers.requestPromise(owner!, PeerKind.near, encodeRelease(session), readLeaseMs).catch(() => {});
  }

  #end(source: Source): void {
    source.end();
    this.observer?.sourceChanged(source);
  }

  #renewOwn(nowMs: number): void {
    this.#own.leaseEndsAtMs = nowMs + Math.min(this.#options.ring.leaseLeftMs, readLeaseMs);
    this.observer?.sourceChanged(this.#own);
  }

  #untilRenewalMs(): number {
    const { isThread, runtime } = this.#options;
    return isThread ? untilNext(runtime, wakeEveryMs, renewalOffsetMs) : renewEveryMs;
  }

  #schedule(): Timer {
    return this.#options.runtime.after(this.#untilRenewalMs(), () => {
      this.#timer = undefined;
      const { ring, runtime } = this.#options;
      const nowMs = runtime.monotonicMs();
      const members = new Set(ring.map.members.map(({ incarnation }) => incarnation));
      for (const [incarnation, source] of [...this.#sources]) {
        if (!members.has(incarnation) || nowMs - source.usedAtMs > idleMs) {
          this.#end(source);
          this.#sources.delete(incarnation);
        } else void this.#renew(source);
      }
      this.#renewOwn(nowMs);
      if (this.#sources.size > 0 || nowMs - this.#own.usedAtMs <= idleMs) this.#timer ??= this.#schedule();
    });
  }

  async #renew(source: Source): Promise<void> {
    const { isEventual, ring, runtime } = this.#options;
    const { isNew, owner, session, hints } = source;
    const { incarnation } = owner!;
    const request = encodeRenewRequest({ session, isNew, isEventual, hints: hints.splice(0) });
    const askedAtMs = runtime.monotonicMs();
    source.askedAtMs = askedAtMs;
    let leaseMs: number;
    try {
      leaseMs = decodeRenewal(await ring.peers.requestPromise(owner!, PeerKind.near, request, readLeaseMs));
    } catch {
      // The lease expires unless a later attempt succeeds.
      return;
    }
    if (leaseMs === Renewal.unknown) {
      this.#end(source);
      if (this.#sources.get(incarnation) === source) this.#sources.delete(incarnation);
    } else if (leaseMs > 0 && !source.isOver) {
      source.isNew = false;
      // Cap it by this node's own lease: after that, the node may be declared dead and get no more
      // invalidations.
      const endsAtMs = Math.min(askedAtMs + leaseMs, runtime.monotonicMs() + ring.leaseLeftMs);
      source.leaseEndsAtMs = Math.max(source.leaseEndsAtMs, endsAtMs);
      this.observer?.sourceChanged(source);
    }
  }
}

/** A random 48-bit session ID, which makes collisions negligible. */
export function newSession(runtime: Runtime): number {
  return runtime.randomBytes(6).readUIntBE(0, 6);
}
