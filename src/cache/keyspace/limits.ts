/** What keys, values and expiries may be. */

/** 64 KiB of UTF-8. */
export const keySizeBytesMax = 64 * 1024;
/** 16 MiB. Of a compare-and-set, both values together: they must fit in a frame. */
export const valueSizeBytesMax = 16 * 1024 * 1024;
/** The last millisecond that a `Date` can name; an expiry beyond it is refused. */
export const expiresAtMsMax = 8.64e15;

export const noBytes: Buffer = Buffer.alloc(0);

/** Operations in a batch: their entries must fit the CPU's caches. */
export const batchOperationsMax = 256;
