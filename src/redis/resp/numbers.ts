/** Numbers as Redis reads them from arguments. */

import { fromNow } from "../../cache/keyspace/expiry.ts";
import { patternSizeBytesMax } from "../../cache/operations/types/glob.ts";
import {
  digitsMax,
  integerMax,
  integerMin,
  integerOf,
  minus,
  smallIntegerAt,
  zero,
} from "../../storage/integer.ts";

export const notAnInteger = "ERR value is not an integer or out of range";
export const notAFloat = "ERR value is not a valid float";
export const syntaxError = "ERR syntax error";
export const longPattern = `ERR the pattern is longer than ${patternSizeBytesMax} bytes`;

/** As long as Redis takes them. */
const floatLengthMax = 5 * 1024;
const float = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$|^[+-]?inf(inity)?$/i;

const dot = 0x2e;
/** `A` */
const letterMin = 0x41;

/** A decimal number, which may be infinite; NaN: it isn't one. */
export function floatOf(bytes: Buffer): number {
  const small = smallFloatAt(bytes, 0, bytes.length);
  if (!Number.isNaN(small) || bytes.length > floatLengthMax) return small;
  const text = bytes.toString("latin1");
  if (!float.test(text)) return Number.NaN;
  if (!/inf/i.test(text)) return Number(text);
  return text.startsWith("-") ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY;
}

/** The same of one without an exponent and with few digits, as most have: it is exact, as both are that are divided. NaN: it is none of those. */
export function smallFloatAt(bytes: Buffer, from: number, to: number): number {
  if (to - from > digitsMax + 2) return Number.NaN;
  const isNegative = bytes[from] === minus;
  let value = 0;
  let digits = 0;
  let divisor = 0;
  for (let i = isNegative ? from + 1 : from; i < to; i++) {
    const digit = bytes[i]! - zero;
    if (digit >= 0 && digit <= 9) {
      value = value * 10 + digit;
      digits++;
      divisor *= 10;
    } else if (bytes[i] === dot && divisor === 0) divisor = 1;
    else return Number.NaN;
  }
  if (digits === 0 || digits > digitsMax) return Number.NaN;
  if (divisor > 1) value /= divisor;
  return isNegative ? -value : value;
}

/** An integer of 64 bits as a number; beyond 2^53 nearly the same. */
export function numberOf(bytes: Buffer): number | undefined {
  const small = smallIntegerAt(bytes, 0, bytes.length);
  if (!Number.isNaN(small)) return small;
  const number = integerOf(bytes);
  return number === undefined ? undefined : Number(number);
}

/** What an option is called, in capitals. */
export function wordOf(bytes: Buffer | undefined): string {
  // Most that aren't options are numbers.
  const isWord = bytes !== undefined && bytes.length <= 32 && bytes[0]! >= letterMin;
  return isWord ? bytes.toString("latin1").toUpperCase() : "";
}

/**
 * When an entry expires, as of `cache/keyspace/expiry.ts`, never 0; undefined if that is beyond what Redis takes. `isFromNow`: what is given is a
 * time to live. One that is over already is the first millisecond of 1970.
 */
export function expiryOf(
  amount: bigint,
  unitMs: 1 | 1_000,
  isFromNow: boolean,
  nowMs: number,
): number | undefined {
  const ms = amount * BigInt(unitMs);
  if (ms > integerMax || ms < integerMin) return undefined;
  if (ms <= 0n) return 1;
  if (!isFromNow) return Number(ms);
  return ms + BigInt(Math.floor(nowMs)) > integerMax ? undefined : fromNow(Number(ms));
}

/** As Redis writes a score. */
export function doubleText(value: number): string {
  if (Number.isFinite(value)) return String(value);
  return Number.isNaN(value) ? "nan" : value > 0 ? "inf" : "-inf";
}
