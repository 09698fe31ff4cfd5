/** Bitwise AND, OR, XOR and NOT of strings. A shorter string counts as padded with zeros. */
import { spanOf } from "../../../storage/span.ts";
import { wrongType } from "../../results/result.ts";
import type { Execute } from "../types/strings.ts";
import { scannedBytesMax, scanTooLong, wordsOf } from "./bit-ranges.ts";

/** The numbers are on the wire. */
export const Logic = { and: 0, or: 1, xor: 2, not: 3 } as const;

/** Builds a result from parts of the sources, in any order. */
export class BitCombination {
  /** It is not pooled, so its words are aligned. */
  readonly result: Buffer;
  readonly #logic: number;

  /** `lengths` are the sizes of all sources, in bytes. */
  constructor(logic: number, lengths: readonly number[]) {
    this.#logic = logic;
    this.result = Buffer.alloc(lengths.reduce((a, b) => Math.max(a, b)));
    // NOT is XOR with ones.
    if (logic === Logic.and || logic === Logic.not)
      this.result.fill(
        0xff,
        0,
        lengths.reduce((a, b) => Math.min(a, b)),
      );
  }

  /** `part` holds a source's bytes starting at offset `place`, which is a multiple of 4. */
  add(part: Buffer, place: number): void {
    const target = this.result.subarray(place, place + part.length);
    const rest = part.length & ~3;
    combine(this.#logic, wordsOf(target), wordsOf(part));
    const tail = Int32Array.from(target.subarray(rest));
    combine(this.#logic, tail, Int32Array.from(part.subarray(rest)));
    target.set(tail, rest);
  }
}

function combine(logic: number, to: Int32Array, from: Int32Array): void {
  const { length } = from;
  if (logic === Logic.and) for (let i = 0; i < length; i++) to[i]! &= from[i]!;
  else if (logic === Logic.or) for (let i = 0; i < length; i++) to[i]! |= from[i]!;
  else for (let i = 0; i < length; i++) to[i]! ^= from[i]!;
}

/**
 * Keys: the destination, then the sources. Flags: a {@link Logic}. Returns the result's length. An empty
 * result deletes the destination.
 */
export const combineBits: Execute<"combineBits"> = (keyspace, { keys: [to, ...keys], flags }) => {
  const sources: Buffer[] = [];
  let sizeBytes = 0;
  for (const key of keys) {
    const length = keyspace.lookUp(key) ? keyspace.valueBytes : 0;
    if (keyspace.isOpaque) return wrongType;
    sizeBytes += length;
    if (sizeBytes > scannedBytesMax) return scanTooLong;
    sources.push(length === 0 ? Buffer.alloc(0) : keyspace.part(0, length).buffer);
  }
  const combination = new BitCombination(
    flags,
    sources.map(({ length }) => length),
  );
  for (const source of sources) combination.add(source, 0);
  const { result } = combination;
  if (result.length === 0) keyspace.delete(to!);
  else keyspace.set(to!, spanOf(result), 0);
  return result.length;
};
