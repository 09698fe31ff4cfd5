/** A set of member names to search for, so that one pass over a collection finds them all. */
import { type HashSeed, hashOf } from "../../storage/hash.ts";
import { type Span, spanEquals } from "../../storage/span.ts";
import type { PackedCursor } from "./packed.ts";

/** Up to this many names, a linear search is faster than hashing. */
const comparedMax = 8;

export class Names {
  readonly length: number;
  /** By name index: for a name's first occurrence, the index of its last occurrence; -1 for repeats. */
  readonly last: number[];
  readonly #spans: readonly Span[];
  readonly #step: number;
  readonly #seed: HashSeed;
  /** An open-addressing hash table of name index + 1; 0 marks an empty slot. */
  readonly #table: Int32Array | undefined;

  /** Every `step`th span is a name. */
  constructor(spans: readonly Span[], seed: HashSeed, step = 1) {
    this.#spans = spans;
    this.#step = step;
    this.#seed = seed;
    this.length = spans.length / step;
    this.last = this.length === 1 ? [0] : [];
    if (this.length === 1) return;
    for (let i = 0; i < this.length; i++) this.last.push(-1);
    if (this.length > comparedMax) this.#table = new Int32Array(2 ** Math.ceil(Math.log2(2 * this.length)));
    for (let i = 0; i < this.length; i++) {
      const { bytes, from, to } = this.at(i);
      if (this.#table !== undefined) {
        const at = this.#slotOf(this.#table, bytes, from, to);
        if (this.#table[at] === 0) this.#table[at] = i + 1;
      }
      this.last[this.indexOf(bytes, from, to)] = i;
    }
  }

  at(i: number): Span {
    return this.#spans[i * this.#step]!;
  }

  /** The number of distinct names. */
  get count(): number {
    let count = 0;
    for (let i = 0; i < this.length; i++) if (this.last[i]! >= 0) count++;
    return count;
  }

  /** Advances to the next member with one of these names. Returns the name's first index, or -1 at the end. */
  next(all: PackedCursor): number {
    if (this.length === 1) return all.find(this.at(0)) ? 0 : -1;
    while (all.next()) {
      const i = this.indexOf(all.bytes, all.nameFrom, all.nameTo);
      if (i >= 0) return i;
    }
    return -1;
  }

  /** The index of the first name equal to these bytes, or -1. */
  indexOf(bytes: Uint8Array, from: number, to: number): number {
    const table = this.#table;
    if (table !== undefined) return table[this.#slotOf(table, bytes, from, to)]! - 1;
    for (let i = 0; i < this.length; i++) if (spanEquals(this.at(i), bytes, from, to)) return i;
    return -1;
  }

  /** Maps each name to the result found for its first occurrence. */
  eachOf<T>(found: readonly T[]): readonly T[] {
    if (this.length === 1) return found;
    return found.map((_, i) => {
      const { bytes, from, to } = this.at(i);
      return found[this.indexOf(bytes, from, to)]!;
    });
  }

  #slotOf(table: Int32Array, bytes: Uint8Array, from: number, to: number): number {
    const mask = table.length - 1;
    let at = hashOf(bytes, from, to, this.#seed) & mask;
    while (table[at] !== 0 && !spanEquals(this.at(table[at]! - 1), bytes, from, to)) at = (at + 1) & mask;
    return at;
  }
}

/** Compares like `memcmp`, with a prefix sorting first. Negative if `a` comes before `b`. */
export function compareNames(a: Span, b: Span): number {
  const length = Math.min(a.length, b.length);
  for (let i = 0; i < length; i++) {
    const difference = a.bytes[a.from + i]! - b.bytes[b.from + i]!;
    if (difference !== 0) return difference;
  }
  return a.length - b.length;
}
