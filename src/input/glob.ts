/**
 * Redis glob patterns on bytes: `*`, `?`, `[ab]`, `[^ab]`, `[a-c]`, and `\` as the escape. A pattern is
 * compiled into the chunks between its stars. Each chunk is found by bit-parallel search (Baeza-Yates and
 * Gonnet, "A new approach to text searching", 1992), so matching time is linear in the key's length, never
 * quadratic.
 */

/** Callers must reject longer patterns from clients. */
export const patternSizeBytesMax = 1_024;

const star = 0x2a;
const question = 0x3f;
const open = 0x5b;
const close = 0x5d;
const caret = 0x5e;
const dash = 0x2d;
const backslash = 0x5c;

/** An empty pattern matches everything. */
export function globOf(pattern: Buffer): (key: Buffer) => boolean {
  if (pattern.length === 0 || (pattern.length === 1 && pattern[0] === star)) return () => true;
  const parts = partsOf(pattern);
  return (key) => matches(parts, key);
}

/** The bytes with which every match begins. */
export function literalPrefixOf(pattern: Buffer): Buffer {
  const prefix: number[] = [];
  for (let at = 0; at < pattern.length && pattern[at] !== star;) {
    const { bytes, next } = placeAt(pattern, at);
    if (bytes.length !== 1) break;
    prefix.push(bytes[0]!);
    at = next;
  }
  return Buffer.from(prefix);
}

/** The approximate number of steps needed to match `keyBytes` of keys against the pattern. */
export function globWork(pattern: Buffer, keyBytes: number): number {
  return keyBytes * (1 + (pattern.length >> 5));
}

function matches(parts: readonly Part[], key: Buffer): boolean {
  const first = parts[0]!;
  const last = parts[parts.length - 1]!;
  if (parts.length === 1) return key.length === first.length && first.isAt(key, 0);
  const end = key.length - last.length;
  if (end < first.length || !first.isAt(key, 0) || !last.isAt(key, end)) return false;
  let at = first.length;
  // The earliest match of a chunk leaves the most room for later chunks.
  for (let i = 1; i < parts.length - 1; i++) {
    at = parts[i]!.endIn(key, at, end);
    if (at === -1) return false;
  }
  return true;
}

/** The part of a pattern between two stars: a set of accepted bytes for each position. */
class Part {
  readonly length: number;
  /** The number of 32-bit words in a mask of positions. */
  readonly #words: number;
  /** For each byte value, the mask of positions that accept it. */
  readonly #fitting: Int32Array;
  readonly #state: Int32Array;

  constructor(byteSets: readonly Uint8Array[]) {
    this.length = byteSets.length;
    this.#words = Math.ceil(byteSets.length / 32);
    this.#fitting = new Int32Array(256 * this.#words);
    this.#state = new Int32Array(this.#words);
    for (const [i, bytes] of byteSets.entries()) {
      const bit = 1 << (i & 31);
      for (const byte of bytes) this.#fitting[byte * this.#words + (i >>> 5)]! |= bit;
    }
  }

  isAt(key: Buffer, from: number): boolean {
    for (let i = 0; i < this.length; i++) {
      if (((this.#fitting[key[from + i]! * this.#words + (i >>> 5)]! >>> (i & 31)) & 1) === 0) return false;
    }
    return true;
  }

  /** The end offset of the first match between `from` and `to`, or -1. */
  endIn(key: Buffer, from: number, to: number): number {
    const { length } = this;
    const words = this.#words;
    if (length === 0) return from;
    const state = this.#state.fill(0);
    const fitting = this.#fitting;
    const lastBit = (length - 1) & 31;
    for (let at = from; at < to; at++) {
      const row = key[at]! * words;
      // Bit i of the state is set if positions 0 to i match the bytes that end here.
      let carry = 1;
      for (let word = 0; word < words; word++) {
        const before = state[word]!;
        state[word] = ((before << 1) | carry) & fitting[row + word]!;
        carry = before >>> 31;
      }
      if (((state[words - 1]! >>> lastBit) & 1) === 1) return at + 1;
    }
    return -1;
  }
}

function partsOf(pattern: Buffer): Part[] {
  const parts: Part[] = [];
  let byteSets: Uint8Array[] = [];
  for (let at = 0; at < pattern.length;) {
    if (pattern[at] !== star) {
      const { bytes, next } = placeAt(pattern, at);
      byteSets.push(bytes);
      at = next;
      continue;
    }
    parts.push(new Part(byteSets));
    byteSets = [];
    while (pattern[at] === star) at++;
  }
  parts.push(new Part(byteSets));
  return parts;
}

const everyByte = Uint8Array.from({ length: 256 }, (_, byte) => byte);

/** Parses the pattern element at `at`. Returns the bytes that it accepts and the offset of the next element. */
function placeAt(pattern: Buffer, at: number): { bytes: Uint8Array; next: number } {
  const first = pattern[at]!;
  if (first === question) return { bytes: everyByte, next: at + 1 };
  if (first === backslash && at + 1 < pattern.length) {
    return { bytes: pattern.subarray(at + 1, at + 2), next: at + 2 };
  }
  return first === open ? classAt(pattern, at) : { bytes: pattern.subarray(at, at + 1), next: at + 1 };
}

function classAt(pattern: Buffer, from: number): { bytes: Uint8Array; next: number } {
  const isNegated = pattern[from + 1] === caret;
  const has = new Uint8Array(256);
  let at = isNegated ? from + 2 : from + 1;
  for (; at < pattern.length && pattern[at] !== close; at++) {
    if (pattern[at] === backslash && at + 1 < pattern.length) has[pattern[++at]!] = 1;
    else if (pattern[at + 1] === dash && at + 2 < pattern.length) {
      const [one, other] = [pattern[at]!, pattern[at + 2]!];
      has.fill(1, Math.min(one, other), Math.max(one, other) + 1);
      at += 2;
    } else has[pattern[at]!] = 1;
  }
  const wanted = isNegated ? 0 : 1;
  return { bytes: everyByte.filter((byte) => has[byte] === wanted), next: Math.min(at + 1, pattern.length) };
}
