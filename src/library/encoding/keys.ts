/** Validates string keys and encodes them as UTF-8. */

import { RingcacheError } from "../../base/errors.ts";
import { keySizeBytesMax } from "../../engine/keyspace/limits.ts";
import { allocate, Key, keyOf, writeText } from "../../storage/span.ts";

const shortKeyMax = 64;

/** Returns the key. Throws KEY_MISSING, KEY_INVALID and KEY_TOO_LONG. */
export function requireKey(key: string): string {
  if (typeof key !== "string" || key.length === 0)
    throw new RingcacheError("KEY_MISSING", "a key must be a non-empty string");
  if (key.length > keySizeBytesMax) throw tooLong(`${key.length} or more`);
  // All unpaired surrogates are encoded as U+FFFD, so distinct keys would collide.
  if (!key.isWellFormed())
    throw new RingcacheError("KEY_INVALID", "a key must not contain an unpaired surrogate");
  return key;
}

/** Throws KEY_TOO_LONG. */
export function keyBytes(key: string): Buffer {
  const sizeBytes = Buffer.byteLength(key);
  if (sizeBytes <= keySizeBytesMax) return Buffer.from(key);
  throw tooLong(`${sizeBytes}`);
}

function tooLong(size: string): RingcacheError {
  return new RingcacheError(
    "KEY_TOO_LONG",
    `a key must be at most ${keySizeBytesMax} bytes of UTF-8, not ${size}`,
  );
}

/** Like {@link keyBytes}, but allocates no Buffer for a short key. */
export function keySpan(key: string): Key {
  if (key.length > shortKeyMax) return keyOf(keyBytes(key));
  const span = allocate(new Key(), 3 * key.length);
  span.to = writeText(key, span.bytes as Buffer, span.from);
  return span;
}
