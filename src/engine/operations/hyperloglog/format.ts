/**
 * A *sketch* is a HyperLogLog as a string in Redis's format, so that it can be copied in both directions.
 *
 * Header: `HYLL`, u8 encoding, three unused bytes, and the cached cardinality as a little-endian i64, negative if it is out of date.
 * Dense: six bits for each register, from the lowest bit of a byte upwards.
 * Sparse: runs of registers, with lengths and ranks stored less one. `00llllll` and `01llllll llllllll` are runs of zeros, and
 * `1rrrrrll` is a run of one rank.
 */
import { copyBytes } from "../../../storage/span.ts";
import { type Registers, registerCount, updateBytes } from "./registers.ts";

const magic = Buffer.from("HYLL");
const Encoding = { dense: 0, sparse: 1 } as const;
const encodingAt = 4;
export const cardinalityAt = 8;
export const headerBytes = 16;
export const denseBytes: number = headerBytes + (6 * registerCount) / 8;
/** Redis's default `hll-sparse-max-bytes`. */
const sparseBytesMax = 3_000;
const sparseRankMax = 32;
const rankRunMax = 4;
const shortZeroRunMax = 64;

export const emptySketch: Buffer = Buffer.concat([
  magic,
  Buffer.of(Encoding.sparse),
  Buffer.alloc(11),
  Buffer.of(0x7f, 0xff),
]);
/** No valid sketch is longer: it has two bytes for each register. */
export const sketchBytesMax: number = headerBytes + 2 * registerCount;

/** Checks only the header, and the length of a dense sketch. */
export function isSketch(value: Buffer): boolean {
  if (value.length < headerBytes || magic.compare(value, 0, magic.length) !== 0) return false;
  return isDense(value) ? value.length === denseBytes : value[encodingAt] === Encoding.sparse;
}

export function isDense(sketch: Buffer): boolean {
  return sketch[encodingAt] === Encoding.dense;
}

export function cachedCardinality(sketch: Buffer): bigint | undefined {
  const cardinality = sketch.readBigInt64LE(cardinalityAt);
  return cardinality < 0n ? undefined : cardinality;
}

/** Raises the registers to those of the sketch. False if it is corrupt. */
export function mergeInto(registers: Registers, sketch: Buffer): boolean {
  if (!isDense(sketch)) return mergeSparse(registers, sketch);
  for (let index = 0; index < registerCount; index++) {
    const rank = denseRank(sketch, index);
    if (rank > registers[index]!) registers[index] = rank;
  }
  return true;
}

function mergeSparse(registers: Registers, sketch: Buffer): boolean {
  let index = 0;
  for (let at = headerBytes; at < sketch.length && index <= registerCount; at++) {
    const byte = sketch[at]!;
    if (byte < 0x40) index += byte + 1;
    else if (byte < 0x80) index += (((byte & 0x3f) << 8) | (sketch[++at] ?? 0)) + 1;
    else {
      const rank = ((byte >>> 2) & 0x1f) + 1;
      for (const end = index + (byte & 3) + 1; index < end; index++)
        if (index < registerCount && rank > registers[index]!) registers[index] = rank;
    }
  }
  return index === registerCount;
}

/** A copy of a dense sketch with the updates applied, without unpacking it. Undefined if no register rises. */
export function updatedDense(sketch: Buffer, updates: Buffer): Buffer | undefined {
  let updated: Buffer | undefined;
  for (let at = 0; at < updates.length; at += updateBytes) {
    const index = updates.readUInt16BE(at);
    if (updates[at + 2]! <= denseRank(updated ?? sketch, index)) continue;
    updated ??= outdated(Buffer.from(sketch));
    setDenseRank(updated, index, updates[at + 2]!);
  }
  return updated;
}

/** A sketch of the registers with the header of `before`. It is sparse if that is allowed and they fit. */
export function encodeSketch(registers: Registers, before: Buffer, mayBeSparse: boolean): Buffer {
  const sparse = mayBeSparse ? encodeSparse(registers) : undefined;
  const sketch = sparse ?? Buffer.alloc(denseBytes);
  copyBytes(before, 0, headerBytes, sketch, 0);
  sketch[encodingAt] = sparse === undefined ? Encoding.dense : Encoding.sparse;
  if (sparse === undefined)
    for (let index = 0; index < registerCount; index++) setDenseRank(sketch, index, registers[index]!);
  return outdated(sketch);
}

function outdated(sketch: Buffer): Buffer {
  sketch[headerBytes - 1]! |= 0x80;
  return sketch;
}

/** Leaves room for the header. Undefined if the registers don't fit. */
function encodeSparse(registers: Registers): Buffer | undefined {
  const sketch = Buffer.allocUnsafe(sparseBytesMax + 2);
  const words = new Int32Array(registers.buffer, registers.byteOffset, registerCount / 4);
  let at = headerBytes;
  for (let index = 0; index < registerCount;) {
    const rank = registers[index]!;
    const length = runEnd(registers, words, index) - index;
    index += length;
    if (rank > 0) sketch[at++] = 0x80 | ((rank - 1) << 2) | (length - 1);
    else if (length <= shortZeroRunMax) sketch[at++] = length - 1;
    else at = sketch.writeUInt16BE(0x4000 | (length - 1), at);
    if (rank > sparseRankMax || at > sparseBytesMax) return undefined;
  }
  return sketch.subarray(0, at);
}

/** Where the run that starts at `first` ends. `words`: the same memory, to skip zeros four at a time. */
function runEnd(registers: Registers, words: Int32Array, first: number): number {
  const rank = registers[first]!;
  const end = rank === 0 ? registerCount : Math.min(first + rankRunMax, registerCount);
  let index = first + 1;
  while (index < end && registers[index] === rank) {
    index++;
    if (rank === 0 && (index & 3) === 0) while (index < end && words[index >>> 2] === 0) index += 4;
  }
  return index;
}

function denseRank(sketch: Buffer, index: number): number {
  const at = headerBytes + ((6 * index) >>> 3);
  const shift = (6 * index) & 7;
  return ((shift > 2 ? sketch[at]! | (sketch[at + 1]! << 8) : sketch[at]!) >>> shift) & 0x3f;
}

function setDenseRank(sketch: Buffer, index: number, rank: number): void {
  const at = headerBytes + ((6 * index) >>> 3);
  const shift = (6 * index) & 7;
  const flipped = (denseRank(sketch, index) ^ rank) << shift;
  sketch[at]! ^= flipped;
  if (shift > 2) sketch[at + 1]! ^= flipped >>> 8;
}
