import { isUtf8 } from "node:buffer";
import { createHash } from "node:crypto";
import type { Key } from "../../storage/span.ts";

/** V8 hashes longer strings by length alone, so a lookup among thousands of them would compare against every one. */
const hashedCharsMax = 16_383;
/** The name of a longer key keeps this much of it, so that clearing a namespace finds its loads. */
const prefixBytes = 256;

/** A unique string that represents the key in a `Map` or `Set`. */
export function nameOf({ buffer }: Pick<Key, "buffer">): string {
  if (buffer.length <= hashedCharsMax) return buffer.toString("latin1");
  // U+0100 is outside Latin-1, so this can't collide with a short key.
  return `${buffer.toString("latin1", 0, prefixBytes)}\u0100${createHash("sha256").update(buffer).digest("hex")}`;
}

/** A key that isn't UTF-8 gets `\xNN` escapes, as in redis-cli. */
export function keyText(key: Buffer): string {
  if (isUtf8(key)) return key.toString();
  return key
    .toString("latin1")
    .replace(/[^ -~]|\\/g, (byte) => `\\x${Buffer.from(byte, "latin1").toString("hex")}`);
}
