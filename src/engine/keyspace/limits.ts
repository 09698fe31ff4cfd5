/** Limits on keys, values and expiries. */

/** 64 KiB of UTF-8. */
export const keySizeBytesMax = 64 * 1024;
/** 16 MiB. For a compare-and-set it limits both values together, because they must fit in a frame. */
export const valueSizeBytesMax = 16 * 1024 * 1024;
/** The largest timestamp that a `Date` can represent. Later expiries are rejected. */
export const expiresAtMsMax = 8.64e15;

export const noBytes: Buffer = Buffer.alloc(0);

/** Operations in a batch: their entries must fit the CPU's caches. */
export const batchOperationsMax = 256;
