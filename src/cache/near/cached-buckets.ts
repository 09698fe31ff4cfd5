/**
 * The buckets of a partition that near caches have read. It finds those that an invalidation's marker affects, so that
 * readers keep the others.
 *
 * Each bucket has a one-word Bloom filter of the selectors that were read in it. A bucket is a range of the store's index, so
 * a match can be verified against its few entries.
 */
import { mutants } from "../../base/mutants.ts";
import { decodeInvalidation, Invalidation } from "../../storage/invalidations.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { Key } from "../../storage/span.ts";
import { bucketsPerPartition } from "./near-wire.ts";
import { selectorOf, selectorsOf } from "./selectors.ts";

const hashesPerBucket = 2 ** 32 / bucketsPerPartition;
/** If verifying would take more entries than this, a large part of the partition matches, and the filters decide. */
const verifiedEntriesMax = 2_048;

export class CachedBuckets {
  readonly #store: PartitionStore;
  /** By bucket. */
  readonly #filters = new Map<number, number>();

  constructor(store: PartitionStore) {
    this.#store = store;
  }

  get isEmpty(): boolean {
    return this.#filters.size === 0;
  }

  bucketOf(key: Key): number {
    return Math.floor((this.#store.hash(key) >>> 0) / hashesPerBucket);
  }

  /** Records a read of the key's current entry, and returns its bucket. */
  add(key: Key): number {
    const bucket = this.bucketOf(key);
    let filter = this.#filters.get(bucket) ?? 0;
    for (const selector of selectorsOf(key.buffer, this.#store.tagsOf(key))) filter |= this.#bitsOf(selector);
    this.#filters.set(bucket, filter);
    return bucket;
  }

  /** Call it when all readers are told to drop the bucket. Returns whether it had been read. */
  delete(bucket: number): boolean {
    return this.#filters.delete(bucket);
  }

  clear(): void {
    this.#filters.clear();
  }

  /** The store must have applied the marker. Undefined means the whole partition. */
  affectedBy(marker: Buffer): readonly number[] | undefined {
    const store = this.#store;
    const { kind, name } = decodeInvalidation(marker);
    if (kind === Invalidation.forget || mutants.markerSparesReaders) return [];
    // Only the library has near caches, and it uses database 0.
    if (kind === Invalidation.clearDatabase) return name[0] === 0 ? undefined : [];
    const selector = selectorOf(kind, name);
    if (selector === undefined || store.invalidations.endsWithWildcard(kind)) return undefined;
    const bits = this.#bitsOf(selector);
    const buckets: number[] = [];
    this.#filters.forEach((filter, bucket) => {
      if ((filter & bits) === bits) buckets.push(bucket);
    });
    if ((buckets.length * store.size) / bucketsPerPartition > verifiedEntriesMax) return buckets;
    return buckets.filter((one) => store.hasInvalidated(one * hashesPerBucket, (one + 1) * hashesPerBucket));
  }

  /** Depends on the store's seed, so that a false positive doesn't repeat in every partition. */
  #bitsOf(selector: number): number {
    const hash = Math.imul(selector ^ this.#store.seed.low, 0x9e3779b1);
    return (1 << (hash >>> 27)) | (1 << ((hash >>> 22) & 31)) | (1 << ((hash >>> 17) & 31));
  }
}
