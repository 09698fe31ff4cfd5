/** Turns the result of a `keyGenerator` into a valid key. It often comes from a header, so it can be missing or huge. */
import { createHash } from "node:crypto";
import { RingcacheError } from "../../base/errors.ts";

/** Longer keys are hashed, which bounds the memory that one request can take from other counters. */
const subjectBytesMax = 128;
const hashMark = "#";

/** Throws KEY_INVALID for a plain object, because all clients would share its counter. */
export function subjectOf(key: unknown): string {
  const text = String(key);
  if (typeof key === "object" && text === "[object Object]")
    throw new RingcacheError("KEY_INVALID", "keyGenerator must return a string or a number, not an object");
  const isValid = text !== "" && text.isWellFormed() && Buffer.byteLength(text) <= subjectBytesMax;
  if (isValid && !text.startsWith(hashMark)) return text;
  return hashMark + createHash("sha256").update(text, "utf16le").digest("base64url");
}
