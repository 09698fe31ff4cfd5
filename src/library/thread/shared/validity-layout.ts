/**
 * The validity of near-cache entries, in memory that both threads share. The node records an invalidation here before
 * it acknowledges it. So a write never waits for the application's event loop, and that application's next read misses
 * even if it hasn't yielded since.
 *
 * Each bucket and each partition has a generation, which every invalidation advances. A value arrives with a stamp of
 * both generations, and is valid while they are unchanged and its partition's lease lasts.
 */
import { trackedBucketsMax } from "../../../node/near/near-wire.ts";

export type Stamp = readonly [
  bucket: number,
  bucketGeneration: number,
  partition: number,
  partitionGeneration: number,
];

/**
 * The lifetime of a stamp. Generations and times have 32 bits, so an older stamp might look current. Within this time
 * the clock can't wrap, and a generation would need more than a million invalidations a second to do so.
 */
export const stampMsMax = 3_600_000;

/**
 * The layout: the number of invalidations, the buckets' generations, a bitmap of unreported hits by key hash, and each
 * partition's generation and lease end.
 */
export const invalidationsAt = 0;
export const bucketsAt = 1;
const hitsAt = bucketsAt + trackedBucketsMax;
const hitCells = 16_384;
export const hitAt = (hash: number): number => hitsAt + ((hash >>> 5) % hitCells);
const partitionsAt = hitsAt + hitCells;
export const generationAt = (partition: number): number => partitionsAt + 2 * partition;
export const leaseEndAt = (partition: number): number => partitionsAt + 2 * partition + 1;
