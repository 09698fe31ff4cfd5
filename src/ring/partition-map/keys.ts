/** The keys that an application passes to the ring. */
import { RingcacheError } from "../../base/errors.ts";
import { described } from "../../config/options.ts";

/** A number counts as its text, so `42` and `"42"` are the same key. */
export type RingKey = string | number | bigint | Uint8Array;

/** Throws KEY_MISSING and KEY_INVALID. */
export function keyBytesOf(key: RingKey): Uint8Array {
  if (key === undefined || key === null) throw new RingcacheError("KEY_MISSING", `a key can't be ${key}`);
  if (ArrayBuffer.isView(key)) return key;
  const text = String(key);
  // All such objects would be one key.
  if (typeof key !== "object" || !text.startsWith("[object ")) return Buffer.from(text);
  throw new RingcacheError("KEY_INVALID", `a key must be a string, a number or bytes, not ${described(key)}`);
}
