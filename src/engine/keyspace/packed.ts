/**
 * The packed encoding of a collection in an entry's value. Members are concatenated in insertion order or, in
 * a sorted set, by score and name. Integers are big-endian.
 *
 * Each member consists of an 8-byte score (sorted sets only), the name's length and bytes, and the value's
 * length and bytes (hashes only). A length below 128 takes 1 byte; others take 4, with the highest bit set.
 * Scores are encoded so that byte order matches numeric order.
 */

import { int32At, putUint32, uint32At } from "../../base/big-endian.ts";
import { Flag, Type, timeBytes } from "../../storage/extension.ts";
import { copyBytes, Span, spanEquals } from "../../storage/span.ts";
import type { Failure } from "../results/result.ts";
import { flagsBytes } from "./entry.ts";
import { valueSizeBytesMax } from "./limits.ts";

/**
 * Limits the members that one operation stores, or reads in order to store them elsewhere. The worst case
 * takes on the order of 10 ms.
 */
export const storedBytesMax = 1024 * 1024;
export const tooLarge: Failure = {
  failure: `ERR OPERATION_TOO_LARGE at most ${storedBytesMax} bytes of members can be stored, moved or given an expiry at a time`,
};
/** A leaf of `ranks.ts` can hold four times its largest member before it is split, and must fit in an entry. */
export const sortedNameBytesMax: number = valueSizeBytesMax / 4;
export const memberTooLarge: Failure = {
  failure: `ERR OPERATION_TOO_LARGE a member and those stored next to it are limited to ${valueSizeBytesMax} bytes, and a member of a sorted set to ${sortedNameBytesMax}`,
};
/** Limits the members that one operation returns. Writing a reply of this size takes about 50 ms. */
export const answerBytesMax = 16 * 1024 * 1024;
export const answerMembersMax = 262_144;
export const tooMany: Failure = { failure: "ERR OPERATION_TOO_LARGE ask for fewer members at a time" };

/** {@link answerBytesMax} for `count` packed members. Scores don't count, because most replies omit them. */
export function answerBytesMaxOf(type: number, count: number): number {
  return answerBytesMax + (type === Type.sortedSet ? scoreBytes * count : 0);
}

/** Prefixes packed members with the flags for `type`, as `Keyspace.setFlagged` expects. */
export function flagged(type: number, members: Uint8Array, isFragment = false): Buffer {
  const value = Buffer.allocUnsafe(flagsBytes + members.length);
  value.writeUInt32BE(((type << 16) | (isFragment ? Flag.fragment : 0)) >>> 0, 0);
  value.set(members, flagsBytes);
  return value;
}

/** The largest buffer that an {@link Edit} keeps between uses. */
const keptBytesMax = 16 * 1_024;
const shortMax = 0x7f;
const longLengthBytes = 4;
export const scoreBytes = 8;
const wanted = Buffer.allocUnsafeSlow(scoreBytes);
const timeMsMax = 2 ** (8 * timeBytes) - 1;

/** A cursor over a packed collection. Throws a RangeError if a member is truncated. */
export class PackedCursor {
  readonly bytes: Uint8Array;
  /** Offsets of the current member and its parts. */
  from: number;
  end: number;
  nameFrom = 0;
  nameTo = 0;
  /** Offset of the value's length prefix (hashes only). */
  valueAt = 0;
  valueFrom = 0;
  readonly #to: number;
  /** Size of the score or expiry that precedes the name's length. */
  readonly #frontBytes: number;
  readonly #hasValues: boolean;

  constructor(
    type: number,
    { bytes, from, to }: Span,
    frontBytes = type === Type.sortedSet ? scoreBytes : 0,
  ) {
    this.bytes = bytes;
    this.from = from;
    this.end = from;
    this.#to = to;
    this.#frontBytes = frontBytes;
    this.#hasValues = type === Type.hash;
  }

  /** Advances to the next member. Returns false at the end. */
  next(): boolean {
    const { bytes } = this;
    this.from = this.end;
    if (this.from === this.#to) return false;
    let at = this.from + this.#frontBytes;
    let length = bytes[at]!;
    if (length <= shortMax) at++;
    else {
      length = longLengthAt(bytes, at);
      at += longLengthBytes;
    }
    this.nameFrom = at;
    at += length;
    this.nameTo = at;
    if (this.#hasValues) {
      this.valueAt = at;
      length = bytes[at]!;
      if (length <= shortMax) at++;
      else {
        length = longLengthAt(bytes, at);
        at += longLengthBytes;
      }
      this.valueFrom = at;
      at += length;
    }
    if (!(at <= this.#to)) throw new RangeError("truncated collection member");
    this.end = at;
    return true;
  }

  /**
   * Skips up to `countMax` members and returns how many it skipped. Stops before a member whose name is
   * `nameBytes` long and, if given, ends in `lastByte`. Much faster than {@link next}.
   */
  skip(countMax: number, nameBytes = -1, lastByte = -1): number {
    const { bytes } = this;
    const to = this.#to;
    const frontBytes = this.#frontBytes;
    const hasValues = this.#hasValues;
    let at = this.end;
    let count = 0;
    while (count < countMax && at < to) {
      let next = at + frontBytes;
      let length = bytes[next]!;
      if (length > shortMax) {
        length = longLengthAt(bytes, next);
        next += longLengthBytes - 1;
      }
      next += 1 + length;
      if (length === nameBytes && (lastByte < 0 || bytes[next - 1] === lastByte)) break;
      if (hasValues) {
        length = bytes[next]!;
        next += length <= shortMax ? 1 + length : longLengthBytes + longLengthAt(bytes, next);
      }
      at = next;
      count++;
    }
    if (!(at <= to)) throw new RangeError("truncated collection member");
    this.end = at;
    return count;
  }

  /** Skips the members of a sorted set that have a lower score, and returns their count. */
  skipBelow(score: number): number {
    writeScore(wanted, 0, score);
    // With the sign bit flipped, signed integers compare as the bytes do.
    const high = int32At(wanted, 0) ^ signBit;
    const low = uint32At(wanted, 4);
    const { bytes } = this;
    const to = this.#to;
    let at = this.end;
    let count = 0;
    for (; at < to; count++) {
      const its = int32At(bytes, at) ^ signBit;
      if (its > high || (its === high && uint32At(bytes, at + 4) >= low)) break;
      at += scoreBytes;
      at += bytes[at]! <= shortMax ? 1 + bytes[at]! : longLengthBytes + longLengthAt(bytes, at);
    }
    this.end = at;
    return count;
  }

  /** Advances to the named member. Returns false if it isn't among the remaining members. */
  find(name: Span): boolean {
    const { length } = name;
    const lastByte = length === 0 ? -1 : name.bytes[name.to - 1]!;
    for (;;) {
      this.skip(this.#to, length, lastByte);
      if (!this.next()) return false;
      if (spanEquals(name, this.bytes, this.nameFrom, this.nameTo)) return true;
    }
  }

  get score(): number {
    return scoreAt(this.bytes, this.from);
  }

  /** Offset of the name's length prefix. */
  get nameAt(): number {
    return this.from + this.#frontBytes;
  }
}

/** A cursor over a hash with field expiry: see `timed-hash.ts`. */
export class TimedMembers extends PackedCursor {
  constructor(fields: Span) {
    super(Type.hash, fields, timeBytes);
  }

  /** The current field's expiry; 0 means never. */
  get expiresAtMs(): number {
    let ms = 0;
    for (let i = 0; i < timeBytes; i++) ms = ms * 256 + this.bytes[this.from + i]!;
    return ms;
  }

  isExpired(nowMs: number): boolean {
    const { expiresAtMs } = this;
    return expiresAtMs > 0 && expiresAtMs <= nowMs;
  }
}

export function countOf(type: number, value: Span): number {
  return new PackedCursor(type, value).skip(value.length);
}

/**
 * Returns a failure if one operation can't store these members. The largest doesn't count as work, because it
 * is only copied.
 */
export function storeRefusal(type: number, members: Span): Failure | undefined {
  if (members.length <= storedBytesMax) return undefined;
  let largestBytes = 0;
  for (const all = new PackedCursor(type, members); all.next();) {
    if (type === Type.sortedSet && all.nameTo - all.nameFrom > sortedNameBytesMax) return memberTooLarge;
    largestBytes = Math.max(largestBytes, all.end - all.from);
    if (all.end - members.from - largestBytes > storedBytesMax) return tooLarge;
  }
  return members.length > valueSizeBytesMax ? memberTooLarge : undefined;
}

/** The start offset of each member, followed by the end of the last one. */
export function offsetsOf(type: number, found: Span): number[] {
  const all = new PackedCursor(type, found);
  const offsets: number[] = [];
  while (all.next()) offsets.push(all.from);
  offsets.push(found.to);
  return offsets;
}

function longLengthAt(bytes: Uint8Array, at: number): number {
  return ((bytes[at]! & shortMax) << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!;
}

const double = Float64Array.of(1);
const words = new Int32Array(double.buffer);
/** Depends on the machine's byte order. */
const highWord = words[0] === 0 ? 1 : 0;
const signBit = 1 << 31;

/**
 * Negative scores are stored with all bits inverted, and others with only the sign bit inverted, so that byte
 * order matches numeric order.
 */
export function scoreAt(bytes: Uint8Array, at: number): number {
  const high = int32At(bytes, at);
  const inverted = ~high >> 31;
  words[highWord] = high ^ (inverted | signBit);
  words[1 - highWord] = int32At(bytes, at + 4) ^ inverted;
  return double[0]!;
}

export function writeScore(bytes: Uint8Array, at: number, score: number): void {
  // Adding 0 normalizes -0.
  double[0] = score + 0;
  const high = words[highWord]!;
  const inverted = high >> 31;
  putUint32(bytes, putUint32(bytes, at, high ^ (inverted | signBit)), words[1 - highWord]! ^ inverted);
}

/**
 * Builds one patch to a collection from replacements made in ascending offset order. The unchanged bytes
 * between two replacements become part of the patch. An instance can be shared, because each use ends within
 * one tick.
 */
export class Edit {
  /** Offset of the patch from the start of the collection. */
  offset = 0;
  removed = 0;
  bytes: Buffer = Buffer.allocUnsafeSlow(keptBytesMax);
  size = 0;
  #old = new Span();
  #isEmpty = true;

  of(old: Span): this {
    if (this.bytes.length > keptBytesMax) this.bytes = Buffer.allocUnsafeSlow(keptBytesMax);
    this.#old = old;
    this.offset = 0;
    this.removed = 0;
    this.size = 0;
    this.#isEmpty = true;
    return this;
  }

  get isEmpty(): boolean {
    return this.#isEmpty;
  }

  /** The collection's size after the edit. */
  get lengthAfter(): number {
    return this.#old.length - this.removed + this.size;
  }

  /** The whole collection after the edit. */
  get whole(): Buffer {
    const { buffer } = this.#old;
    const added = this.bytes.subarray(0, this.size);
    return Buffer.concat([
      buffer.subarray(0, this.offset),
      added,
      buffer.subarray(this.offset + this.removed),
    ]);
  }

  /** Starts a replacement: the bytes written next replace `[from, to)`, given as `PackedCursor` offsets. */
  replace(from: number, to: number): void {
    const { bytes, from: first } = this.#old;
    if (this.#isEmpty) this.offset = from - first;
    else this.put(bytes, first + this.offset + this.removed, from);
    this.#isEmpty = false;
    this.removed = to - first - this.offset;
  }

  put(bytes: Uint8Array, from: number, to: number): void {
    this.#reserve(to - from);
    copyBytes(bytes, from, to, this.bytes, this.size);
    this.size += to - from;
  }

  /** Writes length-prefixed bytes. */
  putText({ bytes, from, to }: Span): void {
    const length = to - from;
    this.#reserve(longLengthBytes);
    if (length <= shortMax) this.bytes[this.size++] = length;
    else this.size = this.bytes.writeUInt32BE((length | (0x80 << 24)) >>> 0, this.size);
    this.put(bytes, from, to);
  }

  putScore(score: number): void {
    this.#reserve(scoreBytes);
    writeScore(this.bytes, this.size, score);
    this.size += scoreBytes;
  }

  /** Clamps times after the year 10889. */
  putTime(ms: number): void {
    this.#reserve(timeBytes);
    this.size = this.bytes.writeUIntBE(Math.min(ms, timeMsMax), this.size, timeBytes);
  }

  #reserve(count: number): void {
    if (this.size + count <= this.bytes.length) return;
    const larger = Buffer.allocUnsafeSlow(2 * (this.size + count));
    larger.set(this.bytes.subarray(0, this.size));
    this.bytes = larger;
  }
}
