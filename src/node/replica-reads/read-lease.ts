/**
 * Serves reads from one replica, as in CRAQ (Terrace and Freedman, USENIX ATC 2009). A read is linearizable
 * if
 *
 * - the lease is valid, so no write has committed without this replica;
 * - the key is clean: the owner has declared its last write visible, so no reader can still get an older
 *   value;
 * - the entry is certainly unexpired on the owner's clock, and reading it changes nothing.
 */
import { invariant } from "../../base/invariant.ts";
import { Keyspace } from "../../engine/keyspace/keyspace.ts";
import { Code, type Request } from "../../engine/keyspace/operation.ts";
import { execute } from "../../engine/operations/execute.ts";
import { readCodeOf } from "../../engine/operations/types/loads.ts";
import { Type, typeOf } from "../../storage/extension.ts";
import type { Key } from "../../storage/span.ts";
import { CachedBuckets } from "../near/cached-buckets.ts";
import { type NearReader, Source, type Tracked } from "../near/near-reader.ts";
import { allBuckets, bucketIdOf, placeOf } from "../near/near-wire.ts";
import type { Partitions } from "../partition/partitions.ts";
import type { Listener } from "../protocol/answers.ts";
import { driftFactor } from "../protocol/leases.ts";
import type { Replica, ReplicaReads } from "../replication/replica.ts";
import type { PartitionLease } from "./lease-wire.ts";
import type { ReadHints } from "./read-hints.ts";

/** Keys that share a bucket are dirty together. A power of two. */
const dirtyBuckets = 256;
/** Wall clocks count whole milliseconds. */
const clockMarginMs = 2;

/** State shared by all leases from one owner. */
export interface Lessor {
  readonly incarnation: string;
  readonly hints: ReadHints;
  /** The reads since the leases were last renewed or reviewed. */
  reads: number;
}

export class ReadLease implements ReplicaReads {
  readonly replica: Replica;
  lessor: Lessor;
  /** Near-cache entries that were read here end with the lease. The owner doesn't know of them. */
  readonly source: Source;
  readonly #partition: number;
  readonly #partitions: Partitions;
  readonly #near: NearReader | undefined;
  readonly #space: Keyspace;
  /**
   * The LSN of the last write that wasn't visible on arrival: per bucket and, below, for writes that affect
   * every key.
   */
  readonly #dirtyLsns = new Float64Array(dirtyBuckets);
  #allDirtyLsn: number;
  #lastLsn: number;
  #visible = -1;
  readonly #nearBuckets: CachedBuckets;
  /** The partition's time in the last lease reply and, below, the monotonic time of the request. */
  #grantedWallMs = 0;
  #askedAtMs = 0;

  constructor(
    partition: number,
    replica: Replica,
    lessor: Lessor,
    partitions: Partitions,
    near: NearReader | undefined,
    tokenBase: () => number,
  ) {
    this.#partition = partition;
    this.replica = replica;
    this.lessor = lessor;
    this.#partitions = partitions;
    this.#near = near;
    this.#nearBuckets = new CachedBuckets(replica.store);
    this.source = new Source(0, undefined, Number.NEGATIVE_INFINITY);
    this.#allDirtyLsn = replica.lsn;
    this.#lastLsn = replica.lsn;
    this.#space = new Keyspace(replica.store, replica.born, replica.since);
    this.#space.host = { tokenBase };
  }

  /** Times are on the monotonic clock. */
  renew({ visible, nowMs }: PartitionLease, askedAtMs: number, endsAtMs: number): void {
    this.source.leaseEndsAtMs = Math.max(this.source.leaseEndsAtMs, endsAtMs);
    this.#grantedWallMs = nowMs;
    this.#askedAtMs = askedAtMs;
    this.advance(visible);
  }

  advance(visible: number): void {
    this.#visible = Math.max(this.#visible, visible);
  }

  isValid(nowMs: number): boolean {
    return nowMs < this.source.leaseEndsAtMs;
  }

  written(key: Key, lsn: number, isVisible: boolean): void {
    // An earlier LSN would make a dirty key look clean.
    invariant(lsn >= this.#lastLsn, "a leased replica must receive writes in order");
    this.#lastLsn = lsn;
    if (key.length === 0) {
      if (!isVisible) this.#allDirtyLsn = lsn;
      return;
    }
    const hash = this.replica.store.hash(key);
    if (!isVisible) this.#dirtyLsns[hash & (dirtyBuckets - 1)] = lsn;
    if (!this.#nearBuckets.isEmpty) this.#dropNear(this.#nearBuckets.bucketOf(key));
  }

  invalidated(marker: Buffer): void {
    if (this.#nearBuckets.isEmpty) return;
    const buckets = this.#nearBuckets.affectedBy(marker);
    if (buckets === undefined) {
      this.#nearBuckets.clear();
      this.#near!.drop(bucketIdOf(this.#partition, allBuckets));
    } else for (const bucket of buckets) this.#dropNear(bucket);
  }

  #dropNear(bucket: number): void {
    if (this.#nearBuckets.delete(bucket)) this.#near!.drop(bucketIdOf(this.#partition, bucket));
  }

  end(): void {
    this.source.end();
  }

  /** Whether {@link submit} may answer a read of the key in this tick. The lease must hold at `nowMs`. */
  mayRead(key: Key, nowMs: number): boolean {
    const { store } = this.replica;
    const hash = store.hash(key);
    const dirtyLsn = Math.max(this.#allDirtyLsn, this.#dirtyLsns[hash & (dirtyBuckets - 1)]!);
    if (dirtyLsn > this.#visible) return false;
    // No earlier than the owner's clock, so an entry that is alive here is alive there.
    const wallMs = Math.ceil(this.#grantedWallMs + (nowMs - this.#askedAtMs) * driftFactor) + clockMarginMs;
    this.#space.begin(wallMs, 0, false);
    const { access } = store;
    const ref = access.locate(hash, key);
    if (ref === 0) return true;
    return (
      typeOf(access.flagsOf(ref)) === Type.string && !access.isExpired(ref, wallMs) && !access.isSliding(ref)
    );
  }

  submit(request: Request, listener: Listener, number: number): void {
    const space = this.#space;
    const key = request.keys[0]!;
    const { hits } = space;
    // Only the owner grants loads.
    const read =
      request.code === Code.load ? { ...request, code: readCodeOf(request) as Code, flags: 0 } : request;
    const result = execute(space, read);
    const isHit = space.hits > hits || result === 1;
    if (isHit) this.lessor.hints.add(this.#partition, key.hash);
    this.#partitions.readAtReplica(key, isHit);
    listener.done(number, result);
    space.end();
  }

  /**
   * Invalidates the key in the near cache when its next write arrives. Every write passes through here before it commits,
   * so that also covers a value that the owner returns because the key is dirty.
   */
  track(key: Key): Tracked | undefined {
    const { store } = this.replica;
    const hash = store.hash(key);
    const ref = store.access.locate(hash, key);
    // Only the owner can extend an idle timeout for near hits.
    if (ref !== 0 && store.access.isSliding(ref)) return undefined;
    const bucket = this.#nearBuckets.add(key);
    return { source: this.source, place: placeOf(bucketIdOf(this.#partition, bucket), hash) };
  }
}
