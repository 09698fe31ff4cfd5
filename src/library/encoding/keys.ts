/** Keys as applications name them, and as the cluster knows them. */

import { RingcacheError } from "../../base/errors.ts";
import { keySizeBytesMax } from "../../cache/keyspace/limits.ts";
import { allocate, Key, keyOf, writeText } from "../../storage/span.ts";

const shortKeyMax = 64;

/** Returns the key. Throws KEY_MISSING and KEY_INVALID. */
export function requireKey(key: string): string {
  if (typeof key !== "string" || key.length === 0)
    throw new RingcacheError("KEY_MISSING", "a key must be a non-empty string");
  // As UTF-8 all of them would be the same key.
  if (!key.isWellFormed())
    throw new RingcacheError("KEY_INVALID", "a key must not contain an unpaired surrogate");
  return key;
}

/** Throws KEY_TOO_LONG. */
export function keyBytes(key: string): Buffer {
  const sizeBytes = Buffer.byteLength(key);
  if (sizeBytes <= keySizeBytesMax) return Buffer.from(key);
  throw new RingcacheError(
    "KEY_TOO_LONG",
    `a key must be at most ${keySizeBytesMax} bytes of UTF-8, not ${sizeBytes}`,
  );
}

/** As {@link keyBytes}, but a short key needs no Buffer of its own. */
export function keySpan(key: string): Key {
  if (key.length > shortKeyMax) return keyOf(keyBytes(key));
  const span = allocate(new Key(), 3 * key.length);
  span.to = writeText(key, span.bytes as Buffer, span.from);
  return span;
}
