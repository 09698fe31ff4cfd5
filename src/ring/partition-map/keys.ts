/** The keys that an application passes to the ring. */
import { RingcacheError } from "../../base/errors.ts";

/** A number counts as its text, so `42` and `"42"` are the same key. */
export type RingKey = string | number | bigint | Uint8Array;

/** Throws KEY_MISSING. */
export function keyBytesOf(key: RingKey): Uint8Array {
  if (key === undefined || key === null) throw new RingcacheError("KEY_MISSING", `a key can't be ${key}`);
  return ArrayBuffer.isView(key) ? key : Buffer.from(String(key));
}
