/** Validates UTF-8 that arrives in chunks, which may end in the middle of a character. */
import { isUtf8 } from "node:buffer";
import { noBytes } from "../../engine/keyspace/limits.ts";

export class Utf8Check {
  /** The incomplete character at the end of the previous chunk. */
  #partialChar: Buffer = noBytes;

  /** Returns false if the chunk makes the input invalid. */
  add(chunk: Buffer): boolean {
    let bytes = chunk;
    if (this.#partialChar.length > 0) {
      const missing = charSizeBytes(this.#partialChar[0]!) - this.#partialChar.length;
      const joined = Buffer.concat([this.#partialChar, chunk.subarray(0, missing)]);
      if (chunk.length < missing) {
        this.#partialChar = joined;
        return true;
      }
      this.#partialChar = noBytes;
      if (!isUtf8(joined)) return false;
      bytes = chunk.subarray(missing);
    }
    const wholeBytes = endOfWhole(bytes);
    if (wholeBytes === bytes.length) return isUtf8(bytes);
    this.#partialChar = Buffer.from(bytes.subarray(wholeBytes));
    return isUtf8(bytes.subarray(0, wholeBytes));
  }

  /** Whether the input so far ends on a character boundary. */
  get isComplete(): boolean {
    return this.#partialChar.length === 0;
  }
}

/** The length of the character with this lead byte, or 1 if it is not a lead byte. */
function charSizeBytes(first: number): number {
  if (first >= 0xf0 && first <= 0xf4) return 4;
  if (first >= 0xe0) return first < 0xf0 ? 3 : 1;
  return first >= 0xc2 ? 2 : 1;
}

/** The offset of an incomplete trailing character, or the length of `bytes` if there is none. */
function endOfWhole(bytes: Buffer): number {
  const { length } = bytes;
  for (let back = 1; back <= Math.min(3, length); back++) {
    const byte = bytes[length - back]!;
    const isContinuation = byte >= 0x80 && byte < 0xc0;
    if (!isContinuation) return charSizeBytes(byte) > back ? length - back : length;
  }
  return length;
}
