/**
 * The owner's record of which near caches hold a partition's entries. Reads are tracked per hash bucket, so
 * memory use is independent of the number of keys read. This may invalidate too much, but never too little.
 */

import { type Effect, EffectKind } from "../../engine/keyspace/effects.ts";
import { isReserved } from "../../engine/keyspace/fragments.ts";
import { atomicBatchCode, type Request } from "../../engine/keyspace/operation.ts";
import { partsOf } from "../../engine/operations/execute.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { Key } from "../../storage/span.ts";
import type { Listener } from "../protocol/answers.ts";
import type { Deadlines } from "../protocol/deadlines.ts";
import { CachedBuckets } from "./cached-buckets.ts";
import { Gate, GatedListener } from "./gate.ts";
import { allBuckets, bucketIdOf, bucketsPerPartition } from "./near-wire.ts";
import type { ReaderSession } from "./reader-session.ts";

export interface PartitionReadersOptions {
  readonly partition: number;
  readonly store: PartitionStore;
  /** Shared by the node's partitions, so that a reply also expires after its partition has closed. */
  readonly deadlines: Deadlines;
  session(id: number): ReaderSession | undefined;
  /** Reserves memory for one more reader's bucket bitmap, or returns false. {@link releaseBitmap} releases it. */
  reserveBitmap(): boolean;
  releaseBitmap(): void;
  /** Called when a reader caches the entry with this key hash. Returns its `Found.place`. */
  cached(session: ReaderSession, bucketId: number, hash: number): number;
  /** Called when a reply has to wait for readers. */
  waits(): void;
}

export class PartitionReaders {
  /** The number of replies that are waiting for invalidations to be acknowledged. */
  waiting = 0;
  readonly deadlines: Deadlines;
  readonly #options: PartitionReadersOptions;
  readonly #buckets: CachedBuckets;
  /** One bit per bucket that the reader has read. Undefined means that it may have read any bucket. */
  readonly #readers = new Map<ReaderSession, Uint32Array | undefined>();
  /** The closed gates, by bucket. Keys in one bucket wait for each other, because readers invalidate them together. */
  readonly #gates = new Map<number, Gate>();
  /** While false, requests skip the lookups in the maps above. */
  #wasRead = false;
  /** The last write that readers were checked for. */
  #lsn = 0;

  constructor(options: PartitionReadersOptions) {
    this.#options = options;
    this.deadlines = options.deadlines;
    this.#buckets = new CachedBuckets(options.store);
  }

  /** Whether a reader holds entries, or an invalidation is still pending. */
  get hasReaders(): boolean {
    return this.#wasRead && (this.#readers.size > 0 || this.#gates.size > 0);
  }

  /** The LSN up to which all writes have been invalidated in every near cache. */
  get droppedLsn(): number {
    // Gates are in the order in which they were closed.
    return this.#gates.size === 0 ? Number.POSITIVE_INFINITY : this.#gates.values().next().value!.lsn - 1;
  }

  /**
   * Records that the session's reader is about to cache the key. Returns its place, or -1 if the reader
   * may not cache it.
   */
  register(id: number, key: Key): number {
    const { session: find, reserveBitmap, partition, store, cached } = this.#options;
    const session = find(id);
    if (session === undefined) return -1;
    if (!this.#readers.has(session)) {
      this.#readers.set(session, reserveBitmap() ? new Uint32Array(bucketsPerPartition / 32) : undefined);
      this.#wasRead = true;
      session.knownTo.add(this);
    }
    const bucket = this.#buckets.add(key);
    const buckets = this.#readers.get(session);
    if (buckets !== undefined) buckets[bucket >>> 5]! |= 1 << (bucket & 31);
    return cached(session, bucketIdOf(partition, bucket), store.hash(key));
  }

  /**
   * Sends invalidations to the readers of the changed keys. Returns whether replies about these keys must
   * wait for the acknowledgements.
   */
  changed(effects: readonly Effect[], lsn: number): boolean {
    if (!this.hasReaders) return false;
    this.#lsn = lsn;
    let isAwaited = false;
    for (const { kind, key, value, by } of effects) {
      if (isReserved(key)) continue;
      if (kind === EffectKind.invalidate) this.#dropAffected(value.buffer);
      else this.#drop(this.#buckets.bucketOf(key));
      // The reply to an invalidation also depends on the entries that earlier writes have removed.
      const dependsOnAll = key.length === 0 || by?.keys.length === 0;
      isAwaited ||= dependsOnAll ? this.#gates.size > 0 : !this.isClean(key);
    }
    if (isAwaited && effects.length > 1) this.#joinGates(effects);
    return isAwaited;
  }

  forget(session: ReaderSession): void {
    if (this.#readers.get(session) !== undefined) this.#options.releaseBitmap();
    this.#readers.delete(session);
    session.knownTo.delete(this);
    if (this.#readers.size === 0) this.#buckets.clear();
  }

  /** Invalidates the whole partition in all readers, and stops tracking them. */
  dropAll(): void {
    for (const session of [...this.#readers.keys()]) this.#dropAllOf(session);
  }

  /** Like {@link dropAll}, but resolves when no invalidation is pending. */
  async dropped(): Promise<void> {
    this.dropAll();
    for (let [gate] = this.#gates.values(); gate !== undefined; [gate] = this.#gates.values()) {
      const closed = gate;
      await new Promise<void>((resolve) => closed.wait(resolve));
    }
  }

  /**
   * Wraps `listener` so that its result waits for the pending invalidations of the request's keys. Without a
   * request, it waits for all pending invalidations.
   */
  gated(listener: Listener, request: Request | undefined): Listener {
    if (!this.#wasRead || this.#gates.size === 0) return listener;
    if (request?.code !== atomicBatchCode && request?.keys.length === 1 && this.isClean(request.keys[0]!))
      return listener;
    const keys = request === undefined ? [] : partsOf(request).flatMap((part) => part.keys);
    const buckets =
      keys.length === 0
        ? [...this.#gates.keys()]
        : [allBuckets, ...keys.map((key) => this.#buckets.bucketOf(key))];
    const gates = [...new Set(buckets)].flatMap((bucket) => this.#gates.get(bucket) ?? []);
    if (gates.length === 0) return listener;
    this.#options.waits();
    return new GatedListener(listener, gates, this);
  }

  /** Whether no near cache can hold an outdated value of the key. */
  isClean(key: Key): boolean {
    return !this.#wasRead || this.#gates.size === 0 || !this.#isClosed(this.#buckets.bucketOf(key));
  }

  #isClosed(bucket: number): boolean {
    return this.#gates.has(bucket) || this.#gates.has(allBuckets);
  }

  #dropAffected(marker: Buffer): void {
    const buckets = this.#buckets.affectedBy(marker);
    if (buckets === undefined) this.dropAll();
    else for (const bucket of buckets) this.#drop(bucket);
  }

  #drop(bucket: number): void {
    if (!this.#buckets.delete(bucket)) return;
    const [word, bit] = [bucket >>> 5, 1 << (bucket & 31)];
    for (const [session, buckets] of this.#readers) {
      if (buckets === undefined) this.#dropAllOf(session);
      else if ((buckets[word]! & bit) !== 0) {
        buckets[word]! &= ~bit;
        this.#invalidate(session, bucket);
      }
    }
  }

  #dropAllOf(session: ReaderSession): void {
    this.forget(session);
    if (!session.isOver) this.#invalidate(session, allBuckets);
  }

  /** Hides all keys of an atomic write until none has its old value in a near cache, so that no reader sees half of it. */
  #joinGates(effects: readonly Effect[]): void {
    const ofKeys = effects.filter(({ kind, key }) => kind !== EffectKind.invalidate && !isReserved(key));
    const buckets = [...new Set(ofKeys.map(({ key }) => this.#buckets.bucketOf(key)))];
    const gates = [...new Set(buckets.flatMap((bucket) => this.#gates.get(bucket) ?? []))];
    if (buckets.every((bucket) => this.#gates.get(bucket) === gates[0])) return;
    const joint = this.#close(
      buckets,
      gates.reduce((lowest, { lsn }) => Math.min(lowest, lsn), this.#lsn),
    );
    for (const gate of gates) joint.dependOn(gate);
  }

  /** Gives the buckets a new gate, which must wait for any that it replaces. */
  #close(buckets: readonly number[], lsn: number): Gate {
    const gate = new Gate(() => {
      for (const bucket of buckets) if (this.#gates.get(bucket) === gate) this.#gates.delete(bucket);
    }, lsn);
    for (const bucket of buckets) this.#gates.set(bucket, gate);
    return gate;
  }

  #invalidate(session: ReaderSession, bucket: number): void {
    const gate = this.#gates.get(bucket) ?? this.#close([bucket], this.#lsn);
    session.drop(bucketIdOf(this.#options.partition, bucket), gate);
    if (gate.isOpen) this.#gates.delete(bucket);
  }
}
