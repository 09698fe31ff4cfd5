/**
 * Patterns as Redis has them: `*`, `?`, `[ab]`, `[^ab]`, `[a-c]`, and `\` before what is meant as itself. On bytes. A pattern is compiled
 * to the pieces between its stars; each is looked for with one bit for each of its places (Baeza-Yates and Gonnet, "A new approach to text searching",
 * 1992), so the time grows with the length of the key and never with its square.
 */

/** A longer pattern is refused by whoever takes one from a client. */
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
  const pieces = piecesOf(pattern);
  return (key) => matches(pieces, key);
}

/** About how many steps it takes to hold keys of so many bytes against the pattern. */
export function globWork(pattern: Buffer, keyBytes: number): number {
  return keyBytes * (1 + (pattern.length >> 5));
}

function matches(pieces: readonly Piece[], key: Buffer): boolean {
  const first = pieces[0]!;
  const last = pieces[pieces.length - 1]!;
  if (pieces.length === 1) return key.length === first.length && first.isAt(key, 0);
  const end = key.length - last.length;
  if (end < first.length || !first.isAt(key, 0) || !last.isAt(key, end)) return false;
  let at = first.length;
  // The earliest place of a piece leaves the most room for those behind it.
  for (let i = 1; i < pieces.length - 1; i++) {
    at = pieces[i]!.endIn(key, at, end);
    if (at === -1) return false;
  }
  return true;
}

/** What stands between two stars: for each place the bytes that fit there. */
class Piece {
  readonly length: number;
  /** Of 32 places each. */
  readonly #words: number;
  /** By byte: a bit for each place that it fits. */
  readonly #fitting: Int32Array;
  readonly #state: Int32Array;

  constructor(places: readonly Uint8Array[]) {
    this.length = places.length;
    this.#words = Math.ceil(places.length / 32);
    this.#fitting = new Int32Array(256 * this.#words);
    this.#state = new Int32Array(this.#words);
    for (const [i, bytes] of places.entries()) {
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

  /** Where its first occurrence between `from` and `to` ends; -1 if there is none. */
  endIn(key: Buffer, from: number, to: number): number {
    const { length } = this;
    const words = this.#words;
    if (length === 0) return from;
    const state = this.#state.fill(0);
    const fitting = this.#fitting;
    const lastBit = (length - 1) & 31;
    for (let at = from; at < to; at++) {
      const row = key[at]! * words;
      // A bit says that the places up to its own fit what ends here.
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

function piecesOf(pattern: Buffer): Piece[] {
  const pieces: Piece[] = [];
  let places: Uint8Array[] = [];
  for (let at = 0; at < pattern.length; ) {
    if (pattern[at] !== star) {
      const { bytes, next } = placeAt(pattern, at);
      places.push(bytes);
      at = next;
      continue;
    }
    pieces.push(new Piece(places));
    places = [];
    while (pattern[at] === star) at++;
  }
  pieces.push(new Piece(places));
  return pieces;
}

const everyByte = Uint8Array.from({ length: 256 }, (_, byte) => byte);

/** The bytes that fit what begins at `at`, and where the pattern goes on. */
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
