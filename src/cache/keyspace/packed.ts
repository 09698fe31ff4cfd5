/**
 * How a collection lies in the value of its entry: one member after the other, in the order in which they came; those of a sorted set by score
 * and name. Integers are big-endian.
 *
 * A member is: of a sorted set its score, 8 bytes; length and bytes of its name; of a hash length and bytes of its value. A length has 1 byte, or
 * from 128 on 4 with the highest bit set. Scores are written so that their bytes have the order of the numbers.
 */

import { int32At, putUint32, uint32At } from "../../storage/big-endian.ts";
import { Flag, Type, timeBytes } from "../../storage/extension.ts";
import { copyBytes, Span } from "../../storage/span.ts";
import { flagsBytes } from "./entry.ts";
import { valueSizeBytesMax } from "./limits.ts";
import { isSame } from "./names.ts";
import type { Failure } from "./result.ts";

/** Of members that one operation stores, or reads to store them elsewhere: with as many as that can be, it takes some ten milliseconds. */
export const storedBytesMax = 1024 * 1024;
export const tooLarge: Failure = {
  failure: `ERR OPERATION_TOO_LARGE at most ${storedBytesMax} bytes of members can be stored, moved or given an expiry at a time`,
};
/** A leaf of `ranks.ts` can hold four times its largest member before it is split, and must fit in an entry. */
export const sortedNameBytesMax: number = valueSizeBytesMax / 4;
export const memberTooLarge: Failure = {
  failure: `ERR OPERATION_TOO_LARGE a member and those stored next to it are limited to ${valueSizeBytesMax} bytes, and a member of a sorted set to ${sortedNameBytesMax}`,
};
/** Of the members that an operation answers with: to write so many takes some 50 ms. */
export const answerBytesMax = 16 * 1024 * 1024;
export const answerMembersMax = 262_144;
export const tooMany: Failure = { failure: "ERR OPERATION_TOO_LARGE ask for fewer members at a time" };

/** {@link answerBytesMax} for so many packed members. Scores don't count, because most replies omit them. */
export function answerBytesMaxOf(type: number, count: number): number {
  return answerBytesMax + (type === Type.sortedSet ? scoreBytes * count : 0);
}

/** The value of an entry of that type, as `Keyspace.setFlagged` takes it. */
export function flagged(type: number, members: Uint8Array, isFragment = false): Buffer {
  const value = Buffer.allocUnsafe(flagsBytes + members.length);
  value.writeUInt32BE(((type << 16) | (isFragment ? Flag.fragment : 0)) >>> 0, 0);
  value.set(members, flagsBytes);
  return value;
}

/** Of an edit, from one to the next. */
const keptBytesMax = 16 * 1_024;
const shortMax = 0x7f;
const longLengthBytes = 4;
export const scoreBytes = 8;
const wanted = Buffer.allocUnsafeSlow(scoreBytes);
const timeMsMax = 2 ** (8 * timeBytes) - 1;

/** Goes through a collection. Throws a RangeError if it ends within a member. */
export class Members {
  readonly bytes: Uint8Array;
  /** Where the present member begins and ends, and its parts. */
  from: number;
  end: number;
  nameFrom = 0;
  nameTo = 0;
  /** Of a hash: of the value's length. */
  valueAt = 0;
  valueFrom = 0;
  readonly #to: number;
  /** In front of the name's length: a score or an expiry. */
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

  /** The next one; false: there is none. */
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
   * Passes so many members, as far as there are, or ends in front of one whose name has that length, and that last byte if one is given. Returns how many. It takes a
   * fraction of the time of {@link next}.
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

  /** Passes the members of a sorted set that have a lower score. Returns how many. */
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

  /** Goes to the member of that name; false: there is none from here on. */
  find(name: Span): boolean {
    const { length } = name;
    const lastByte = length === 0 ? -1 : name.bytes[name.to - 1]!;
    for (;;) {
      this.skip(this.#to, length, lastByte);
      if (!this.next()) return false;
      if (isSame(name, this.bytes, this.nameFrom, this.nameTo)) return true;
    }
  }

  get score(): number {
    return scoreAt(this.bytes, this.from);
  }

  /** Of the name's length. */
  get nameAt(): number {
    return this.from + this.#frontBytes;
  }
}

/** Of a hash some of whose fields expire: see `timed-hash.ts`. */
export class TimedMembers extends Members {
  constructor(fields: Span) {
    super(Type.hash, fields, timeBytes);
  }

  /** Of the present field; 0: never. */
  get expiresAtMs(): number {
    let ms = 0;
    for (let i = 0; i < timeBytes; i++) ms = ms * 256 + this.bytes[this.from + i]!;
    return ms;
  }

  isOver(nowMs: number): boolean {
    const { expiresAtMs } = this;
    return expiresAtMs > 0 && expiresAtMs <= nowMs;
  }
}

export function countOf(type: number, value: Span): number {
  return new Members(type, value).skip(value.length);
}

/** Why one operation can't store these members. The largest doesn't count as work, because it is only copied. */
export function storeRefusal(type: number, members: Span): Failure | undefined {
  if (members.length <= storedBytesMax) return undefined;
  let largestBytes = 0;
  for (const all = new Members(type, members); all.next(); ) {
    if (type === Type.sortedSet && all.nameTo - all.nameFrom > sortedNameBytesMax) return memberTooLarge;
    largestBytes = Math.max(largestBytes, all.end - all.from);
    if (all.end - members.from - largestBytes > storedBytesMax) return tooLarge;
  }
  return members.length > valueSizeBytesMax ? memberTooLarge : undefined;
}

/** Where each member begins, and where the last one ends. */
export function placesOf(type: number, found: Span): number[] {
  const all = new Members(type, found);
  const places: number[] = [];
  while (all.next()) places.push(all.from);
  places.push(found.to);
  return places;
}

function longLengthAt(bytes: Uint8Array, at: number): number {
  return ((bytes[at]! & shortMax) << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!;
}

const double = Float64Array.of(1);
const words = new Int32Array(double.buffer);
/** It depends on the machine's byte order. */
const highWord = words[0] === 0 ? 1 : 0;
const signBit = 1 << 31;

/** Those below zero have all bits turned, the others the highest: so bytes compare as numbers do. */
export function scoreAt(bytes: Uint8Array, at: number): number {
  const high = int32At(bytes, at);
  const turned = ~high >> 31;
  words[highWord] = high ^ (turned | signBit);
  words[1 - highWord] = int32At(bytes, at + 4) ^ turned;
  return double[0]!;
}

export function writeScore(bytes: Uint8Array, at: number, score: number): void {
  // There is no -0 among scores.
  double[0] = score + 0;
  const high = words[highWord]!;
  const turned = high >> 31;
  putUint32(bytes, putUint32(bytes, at, high ^ (turned | signBit)), words[1 - highWord]! ^ turned);
}

/**
 * One change of a collection, put together from replacements in the order of their places: what lies between two of them comes along. One for
 * all: it is used in one turn.
 */
export class Edit {
  /** Counted from the beginning of the collection. */
  place = 0;
  removed = 0;
  bytes: Buffer = Buffer.allocUnsafeSlow(keptBytesMax);
  size = 0;
  #old = new Span();
  #isEmpty = true;

  of(old: Span): this {
    if (this.bytes.length > keptBytesMax) this.bytes = Buffer.allocUnsafeSlow(keptBytesMax);
    this.#old = old;
    this.place = 0;
    this.removed = 0;
    this.size = 0;
    this.#isEmpty = true;
    return this;
  }

  get isEmpty(): boolean {
    return this.#isEmpty;
  }

  /** Of the collection, once it is changed. */
  get lengthAfter(): number {
    return this.#old.length - this.removed + this.size;
  }

  /** The collection, once it is changed. */
  get whole(): Buffer {
    const { buffer } = this.#old;
    const added = this.bytes.subarray(0, this.size);
    return Buffer.concat([buffer.subarray(0, this.place), added, buffer.subarray(this.place + this.removed)]);
  }

  /** What follows takes the place of `[from, to)`, as `Members` counts. */
  replace(from: number, to: number): void {
    const { bytes, from: first } = this.#old;
    if (this.#isEmpty) this.place = from - first;
    else this.put(bytes, first + this.place + this.removed, from);
    this.#isEmpty = false;
    this.removed = to - first - this.place;
  }

  put(bytes: Uint8Array, from: number, to: number): void {
    this.#reserve(to - from);
    copyBytes(bytes, from, to, this.bytes, this.size);
    this.size += to - from;
  }

  /** With its length in front. */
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

  /** What is later than the year 10,889 becomes that. */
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
