import { isUtf8 } from "node:buffer";
import { createHash } from "node:crypto";
import type { Key } from "../../storage/span.ts";

/** V8 hashes longer strings by their length alone: among thousands of them each look-up would compare it with all others. */
const hashedCharsMax = 16_383;

/** What stands for a key in a `Map` or a `Set`: no two keys have the same. */
export function nameOf({ buffer }: Pick<Key, "buffer">): string {
  if (buffer.length <= hashedCharsMax) return buffer.toString("latin1");
  // No text in Latin-1 begins like it.
  return `\u0100${createHash("sha256").update(buffer).digest("hex")}`;
}

/** A key that isn't UTF-8 gets `\xNN` escapes, as in redis-cli. */
export function keyText(key: Buffer): string {
  if (isUtf8(key)) return key.toString();
  return key
    .toString("latin1")
    .replace(/[^ -~]|\\/g, (byte) => `\\x${Buffer.from(byte, "latin1").toString("hex")}`);
}
