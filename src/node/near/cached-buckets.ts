/**
 * The buckets of a partition that near caches have read, each with the selectors of the entries that were read in it. It finds
 * the buckets that an invalidation's marker affects, so that readers keep the others.
 */

import { selectorOf, selectorsOf } from "../../engine/keyspace/selectors.ts";
import { clearKinds, decodeInvalidation, Invalidation } from "../../storage/invalidations.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { Key } from "../../storage/span.ts";
import { bucketsPerPartition } from "./near-wire.ts";

/** A bucket is a range of the store's index, so its entries can be examined. */
const hashesPerBucket = 2 ** 32 / bucketsPerPartition;
/** A bucket with more selectors keeps none, and each marker examines its entries instead. */
const selectorsMax = 48;
/** If a marker would examine more entries than this, it drops their buckets unexamined. */
const examinedEntriesMax = 2_048;
const noSelectors: readonly number[] = [];

export class CachedBuckets {
  readonly #store: PartitionStore;
  /** By bucket. */
  readonly #selectors = new Map<number, readonly number[] | "many">();

  constructor(store: PartitionStore) {
    this.#store = store;
  }

  get isEmpty(): boolean {
    return this.#selectors.size === 0;
  }

  bucketOf(key: Key): number {
    return Math.floor((this.#store.hash(key) >>> 0) / hashesPerBucket);
  }

  /** Records a read of the key's current entry, and returns its bucket. */
  add(key: Key): number {
    const bucket = this.bucketOf(key);
    const known = this.#selectors.get(bucket) ?? noSelectors;
    if (known === "many") return bucket;
    const added = selectorsOf(key.buffer, this.#store.tagsOf(key)).filter((one) => !known.includes(one));
    const all = added.length === 0 ? known : known.concat(added);
    this.#selectors.set(bucket, all.length > selectorsMax ? "many" : all);
    return bucket;
  }

  /** Call it when all readers are told to drop the bucket. Returns whether it had been read. */
  delete(bucket: number): boolean {
    return this.#selectors.delete(bucket);
  }

  clear(): void {
    this.#selectors.clear();
  }

  /** The store must have applied the marker. Undefined means the whole partition. */
  affectedBy(marker: Buffer): readonly number[] | undefined {
    const store = this.#store;
    const { kind, name } = decodeInvalidation(marker);
    if (kind === Invalidation.forget) return [];
    // Only the library has near caches, and it uses database 0.
    if (kind === Invalidation.clearDatabase) return name[0] === 0 ? undefined : [];
    const selector = selectorOf(kind, name);
    if (selector === undefined || store.invalidations.endsWithWildcard(kind)) return undefined;
    const listed = clearKinds.includes(kind) ? undefined : store.keysWithTag(name);
    return listed?.map((key) => this.bucketOf(key)) ?? this.#selectedBy(selector);
  }

  #selectedBy(selector: number): number[] {
    const store = this.#store;
    const selected: number[] = [];
    const unknown: number[] = [];
    this.#selectors.forEach((selectors, bucket) => {
      if (selectors === "many") unknown.push(bucket);
      else if (selectors.includes(selector)) selected.push(bucket);
    });
    if ((unknown.length * store.size) / bucketsPerPartition > examinedEntriesMax)
      return selected.concat(unknown);
    return selected.concat(
      unknown.filter((one) => store.hasInvalidated(one * hashesPerBucket, (one + 1) * hashesPerBucket)),
    );
  }
}
