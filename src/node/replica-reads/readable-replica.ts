/**
 * Serves reads from one replica, as in CRAQ (Terrace and Freedman, USENIX ATC 2009). A read is linearizable
 * if
 *
 * - it has the right to read and this node's lease is valid, so no write has committed without this replica;
 * - the key is clean: the owner has declared its last write visible, so no reader can still get an older
 *   value;
 * - the entry is certainly unexpired on the owner's clock, and reading it changes nothing.
 */
import { invariant } from "../../base/invariant.ts";
import { Keyspace } from "../../engine/keyspace/keyspace.ts";
import {
  atomicBatchCode,
  beforeLoad,
  Code,
  type Operation,
  type Request,
} from "../../engine/keyspace/operation.ts";
import { execute, fits } from "../../engine/operations/execute.ts";
import { readIn } from "../../engine/operations/types/loads.ts";
import type { Result } from "../../engine/results/result.ts";
import { Flag, Type, typeOf } from "../../storage/extension.ts";
import type { Key } from "../../storage/span.ts";
import { CachedBuckets } from "../near/cached-buckets.ts";
import type { NearReader, Tracked } from "../near/near-reader.ts";
import { allBuckets, bucketIdOf, placeOf } from "../near/near-wire.ts";
import { Source } from "../near/owner-session.ts";
import type { ReadHints } from "../near/read-hints.ts";
import type { Partitions } from "../partition/partitions.ts";
import type { Listener } from "../protocol/answers.ts";
import { driftFactor } from "../protocol/leases.ts";
import type { Replica, ReplicaReads } from "../replication/replica.ts";
import type { ReadRight } from "./rights-wire.ts";

/** A bucket with two dirty keys makes all its keys dirty. A power of two. */
const dirtyBuckets = 256;
/** Wall clocks count whole milliseconds. */
const clockMarginMs = 2;

export interface ReadableReplicaContext {
  readonly partitions: Partitions;
  readonly near: NearReader | undefined;
  readonly hints: ReadHints;
  tokenBase(): number;
}

export class ReadableReplica implements ReplicaReads {
  readonly replica: Replica;
  /** Near-cache entries that were read here end with the right to read. The owner doesn't know of them. */
  readonly source: Source = new Source(0, Number.NEGATIVE_INFINITY);
  readonly #partition: number;
  readonly #context: ReadableReplicaContext;
  readonly #keyspace: Keyspace;
  /** Per bucket: the LSN and the key hash of the last write that wasn't visible on arrival, and the last such LSN of any other key. */
  readonly #dirtyLsns = new Float64Array(dirtyBuckets);
  readonly #dirtyHashes = new Int32Array(dirtyBuckets);
  readonly #otherDirtyLsns = new Float64Array(dirtyBuckets);
  /** The same for markers and, below, for the writes from before the right was granted. */
  #markerLsn = 0;
  readonly #firstLsn: number;
  #lastLsn: number;
  #visible = -1;
  readonly #nearBuckets: CachedBuckets;
  /** The partition's time in the last grant and, below, the monotonic time of the request. */
  #grantedWallMs = 0;
  #askedAtMs = 0;
  #grantor = "";

  constructor(partition: number, replica: Replica, context: ReadableReplicaContext) {
    this.#partition = partition;
    this.replica = replica;
    this.#context = context;
    this.#nearBuckets = new CachedBuckets(replica.store);
    this.#firstLsn = replica.lsn;
    this.#lastLsn = replica.lsn;
    this.#keyspace = new Keyspace(replica.store, replica.dataEpoch, replica.ownershipEpoch);
    this.#keyspace.host = { tokenBase: context.tokenBase };
    replica.reads = this;
  }

  /** `askedAtMs` is on the monotonic clock. */
  refresh({ visible, nowMs }: ReadRight, askedAtMs: number): void {
    this.#grantedWallMs = nowMs;
    this.#askedAtMs = askedAtMs;
    this.#grantor = this.replica.from;
    this.advance(visible);
  }

  /** Whether the present owner hasn't granted the right since that time. Until it has, it sends no watermarks. */
  isDue(sinceMs: number): boolean {
    return this.source.isOver || this.#askedAtMs < sinceMs || this.#grantor !== this.replica.from;
  }

  advance(visible: number): void {
    this.#visible = Math.max(this.#visible, visible);
  }

  isValid(nowMs: number): boolean {
    return nowMs < this.source.leaseEndsAtMs;
  }

  written(key: Key, lsn: number, isVisible: boolean): void {
    // An earlier LSN would make a dirty key look clean.
    invariant(lsn >= this.#lastLsn, "a readable replica must receive writes in order");
    this.#lastLsn = lsn;
    if (key.length === 0) {
      if (!isVisible) this.#markerLsn = lsn;
      return;
    }
    const hash = this.replica.store.hash(key);
    if (!isVisible) {
      const at = hash & (dirtyBuckets - 1);
      if (this.#dirtyHashes[at] !== (hash | 0)) this.#otherDirtyLsns[at] = this.#dirtyLsns[at]!;
      this.#dirtyHashes[at] = hash;
      this.#dirtyLsns[at] = lsn;
    }
    if (!this.#nearBuckets.isEmpty) this.#dropNear(this.#nearBuckets.bucketOf(key));
  }

  invalidated(marker: Buffer): void {
    if (this.#nearBuckets.isEmpty) return;
    const buckets = this.#nearBuckets.affectedBy(marker);
    if (buckets === undefined) {
      this.#nearBuckets.clear();
      this.#context.near!.drop(bucketIdOf(this.#partition, allBuckets));
    } else for (const bucket of buckets) this.#dropNear(bucket);
  }

  #dropNear(bucket: number): void {
    if (this.#nearBuckets.delete(bucket)) this.#context.near!.drop(bucketIdOf(this.#partition, bucket));
  }

  end(): void {
    this.source.end();
  }

  close(): void {
    if (this.replica.reads === this) this.replica.endReads();
  }

  /** Whether {@link submit} may answer the read in this tick. The lease must hold at `nowMs`. */
  mayRead(request: Request, nowMs: number): boolean {
    // No earlier than the owner's clock, so an entry that is alive here is alive there.
    const wallMs = Math.ceil(this.#grantedWallMs + (nowMs - this.#askedAtMs) * driftFactor) + clockMarginMs;
    this.#keyspace.begin(wallMs, 0, false);
    if (request.code !== atomicBatchCode) return this.#mayRead(request.keys[0]!, wallMs);
    const { parts } = request;
    return (
      parts.every(({ keys }) => this.#mayRead(keys[0]!, wallMs)) && fits(request, this.replica.store, wallMs)
    );
  }

  #mayRead(key: Key, wallMs: number): boolean {
    const { store } = this.replica;
    const hash = store.hash(key);
    if (this.#isDirty(hash)) return false;
    const { access } = store;
    const ref = access.locate(hash, key);
    // A marker may have removed the entry. One that has only hidden it makes it count as expired.
    if (ref === 0) return this.#markerLsn <= this.#visible;
    const flags = access.flagsOf(ref);
    // A negative entry always counts as expired.
    const isOver =
      (flags & Flag.nothing) === 0
        ? access.isExpired(ref, wallMs)
        : access.isStale(ref, wallMs) || access.isGone(ref, wallMs);
    return typeOf(flags) === Type.string && !isOver && !access.isSliding(ref);
  }

  #isDirty(hash: number): boolean {
    const at = hash & (dirtyBuckets - 1);
    const ofKey = (this.#dirtyHashes[at] === (hash | 0) ? this.#dirtyLsns : this.#otherDirtyLsns)[at]!;
    const dirtyLsn = Math.max(this.#firstLsn, ofKey);
    return dirtyLsn > this.#visible;
  }

  submit(request: Request, listener: Pick<Listener, "done">, number: number): void {
    const keyspace = this.#keyspace;
    const { hits } = keyspace;
    // Only the owner grants loads.
    const result = execute(keyspace, request.code === Code.load ? readIn(request) : request);
    if (request.code !== atomicBatchCode) this.#count(request, keyspace.hits > hits || result === 1);
    else for (const [i, part] of request.parts.entries()) this.#count(part, (result as Result[])[i] !== null);
    listener.done(number, result);
    keyspace.end();
  }

  #count({ code, keys, flags }: Operation, isHit: boolean): void {
    const key = keys[0]!;
    if (isHit) this.#context.hints.add(this.#partition, key.hash);
    this.#context.partitions.readAtReplica(key, isHit, code === Code.load || (flags & beforeLoad) !== 0);
  }

  /**
   * Invalidates the key in the near cache when its next write arrives. Every write passes through here before it commits,
   * so that also covers a value that another node returns.
   */
  track(key: Key): Tracked | undefined {
    const { store } = this.replica;
    const hash = store.hash(key);
    // Another replica may lack a write that has passed here, and answer a late read with the older value.
    if (this.#isDirty(hash) || this.#markerLsn > this.#visible) return undefined;
    const ref = store.access.locate(hash, key);
    // Only the owner can extend an idle timeout for near hits.
    if (ref !== 0 && store.access.isSliding(ref)) return undefined;
    const bucket = this.#nearBuckets.add(key);
    return { source: this.source, place: placeOf(bucketIdOf(this.#partition, bucket), hash) };
  }
}
