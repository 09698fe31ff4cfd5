/** Bitwise AND, OR, XOR and NOT of strings. A shorter string counts as padded with zeros. */
import { spanOf } from "../../../storage/span.ts";
import { wrongType } from "../../keyspace/result.ts";
import type { Execute } from "../types/strings.ts";
import { scannedBytesMax, scanTooLong } from "./bit-ranges.ts";

/** The numbers are on the wire. */
export const Logic = { and: 0, or: 1, xor: 2, not: 3 } as const;

/** Builds a result from parts of the sources, in any order. */
export class BitCombination {
  readonly result: Buffer;
  readonly #logic: number;

  /** `lengths`: of all sources, in bytes. */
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

  /** `part`: a source's bytes from `place` on. */
  add(part: Buffer, place: number): void {
    const { result } = this;
    const logic = this.#logic;
    const { length } = part;
    const from = new DataView(part.buffer, part.byteOffset, length);
    const to = new DataView(result.buffer, result.byteOffset + place, length);
    let at = 0;
    for (; at + 4 <= length; at += 4)
      to.setInt32(at, apply(logic, to.getInt32(at, true), from.getInt32(at, true)), true);
    for (; at < length; at++) to.setUint8(at, apply(logic, to.getUint8(at), part[at]!));
  }
}

function apply(logic: number, a: number, b: number): number {
  if (logic === Logic.and) return a & b;
  return logic === Logic.or ? a | b : a ^ b;
}

/** Keys: the destination, then the sources. Flags: a {@link Logic}. The length of the result; an empty one deletes the destination. */
export const combineBits: Execute = (space, { keys: [to, ...keys], flags }) => {
  const sources: Buffer[] = [];
  let sizeBytes = 0;
  for (const key of keys) {
    const length = space.lookUp(key) ? space.valueBytes : 0;
    if (space.isOpaque) return wrongType;
    sizeBytes += length;
    if (sizeBytes > scannedBytesMax) return scanTooLong;
    sources.push(length === 0 ? Buffer.alloc(0) : space.part(0, length).buffer);
  }
  const combination = new BitCombination(
    flags,
    sources.map(({ length }) => length),
  );
  for (const source of sources) combination.add(source, 0);
  const { result } = combination;
  if (result.length === 0) space.delete(to!);
  else space.set(to!, spanOf(result), 0);
  return result.length;
};
