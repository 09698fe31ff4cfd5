/** Counting and finding bits in a range of a string. */
import { At } from "../../arguments/fields.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { Code, type Operation } from "../../keyspace/operation.ts";
import { type Failure, limitPrefix, wrongType } from "../../results/result.ts";
import type { Execute } from "../types/strings.ts";

/**
 * `inBits`: the range is in bits, not bytes. For {@link findBit} only: `one` searches for a set bit, and
 * without `hasEnd` the value counts as padded with zeros.
 */
export const BitFlag = { inBits: 1, one: 2, hasEnd: 4 } as const;

/** The most that one operation scans, which takes a few milliseconds. A command that needs more runs in chunks. */
export const scannedBytesMax = 1024 * 1024;
export const scanTooLong: Failure = {
  failure: `${limitPrefix}at most ${scannedBytesMax} bytes of bitmaps can be read at a time`,
};
/** A search reads this much at a time, because it usually ends early. */
const searchedBytes = 64 * 1024;

/** A half-open range of bit offsets. */
export type BitRange = readonly [first: number, end: number];

/** The bits that a {@link countBits} or {@link findBit} covers. */
export function bitRangeOf(lengthBytes: number, { code, numbers, flags }: Operation): BitRange {
  const at = code === Code.countBits ? At.countBits : At.findBit;
  const unit = (flags & BitFlag.inBits) === 0 ? 8 : 1;
  const size = (8 * lengthBytes) / unit;
  const placeOf = (index: number): number => (index < 0 ? Math.max(size + index, 0) : index);
  const first = placeOf(numbers[at.first]!);
  const end = Math.min(placeOf(numbers[at.last]!) + 1, size);
  return first < end ? [first * unit, end * unit] : [0, 0];
}

/** Flags: {@link BitFlag}. Returns the number of set bits. */
export const countBits: Execute<"countBits"> = (keyspace, operation) => {
  if (!keyspace.lookUp(operation.keys[0]!)) return 0;
  if (keyspace.isOpaque) return wrongType;
  const from = operation.numbers[At.countBits.first]!;
  const to = operation.numbers[At.countBits.last]!;
  const [first, end] = bitRangeOf(keyspace.valueBytes, operation);
  if (first === end || (to < from && from < 0)) return 0;
  if (end - first > 8 * scannedBytesMax) return scanTooLong;
  const { buffer } = keyspace.part(first >>> 3, (end + 7) >>> 3);
  const before = buffer[0]! >>> (8 - (first & 7));
  const after = buffer.at(-1)! & ((1 << (-end & 7)) - 1);
  return onesIn(buffer) - onesOf(before) - onesOf(after);
};

/** All whole words of the bytes: a view, or a copy if they aren't aligned. */
export function wordsOf(bytes: Uint8Array): Int32Array {
  const { buffer, byteOffset } = bytes.byteOffset % 4 === 0 ? bytes : new Uint8Array(bytes);
  return new Int32Array(buffer, byteOffset, bytes.length >>> 2);
}

function onesIn(bytes: Buffer): number {
  const words = wordsOf(bytes);
  let count = 0;
  for (let i = 0; i < words.length; i++) count += onesOf(words[i]!);
  for (let at = 4 * words.length; at < bytes.length; at++) count += onesOf(bytes[at]!);
  return count;
}

/** Warren, Hacker's Delight, 5-1. */
function onesOf(word: number): number {
  const pairs = (word - ((word >>> 1) & 0x5555_5555)) | 0;
  const nibbles = (pairs & 0x3333_3333) + ((pairs >>> 2) & 0x3333_3333);
  return Math.imul((nibbles + (nibbles >>> 4)) & 0x0f0f_0f0f, 0x0101_0101) >>> 24;
}

/** Flags: {@link BitFlag}. Returns the offset of the first matching bit, or -1. */
export const findBit: Execute<"findBit"> = (keyspace, operation) => {
  const bit = (operation.flags & BitFlag.one) === 0 ? 0 : 1;
  if (!keyspace.lookUp(operation.keys[0]!)) return bit === 1 ? -1 : 0;
  if (keyspace.isOpaque) return wrongType;
  const range = bitRangeOf(keyspace.valueBytes, operation);
  const [first, end] = range;
  for (let from = first; from < end; from += 8 * searchedBytes) {
    if (from - first >= 8 * scannedBytesMax) return scanTooLong;
    const offset = search(keyspace, bit, [from, Math.min(from + 8 * searchedBytes, end)]);
    if (offset >= 0) return offset;
  }
  return notFound(range, operation);
};

/** The result of {@link findBit} if its range lacks the bit. */
export function notFound([first, end]: BitRange, { flags }: Operation): number {
  return first < end && (flags & (BitFlag.one | BitFlag.hasEnd)) === 0 ? end : -1;
}

function search(keyspace: Keyspace, bit: number, [first, end]: BitRange): number {
  const base = first >>> 3;
  const { buffer } = keyspace.part(base, (end + 7) >>> 3);
  const { length } = buffer;
  const other = bit === 1 ? 0 : 0xff;
  // Long stretches without the bit are skipped by a native comparison.
  if (buffer[0] === other && buffer.compare(buffer, 1, length, 0, length - 1) === 0) return -1;
  for (let i = 0; i < length; i++) {
    if (buffer[i] === other) continue;
    const matches = (buffer[i]! ^ other) & (i === 0 ? 0xff >>> (first & 7) : 0xff);
    if (matches === 0) continue;
    const offset = 8 * (base + i) + Math.clz32(matches) - 24;
    return offset < end ? offset : -1;
  }
  return -1;
}
