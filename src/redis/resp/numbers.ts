/** Parses numeric arguments by Redis's rules. */

import { fromNow } from "../../engine/keyspace/expiry.ts";
import { patternSizeBytesMax } from "../../input/glob.ts";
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

/** The longest float that Redis accepts. */
const floatLengthMax = 5 * 1024;
const float = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$|^[+-]?inf(inity)?$/i;

const dot = 0x2e;
/** `A` */
const letterMin = 0x41;

/** Parses a decimal number, which may be infinite. Returns NaN if it is invalid. */
export function floatOf(bytes: Buffer): number {
  const small = smallFloatAt(bytes, 0, bytes.length);
  if (!Number.isNaN(small) || bytes.length > floatLengthMax) return small;
  const text = bytes.toString("latin1");
  if (!float.test(text)) return Number.NaN;
  if (!/inf/i.test(text)) return Number(text);
  return text.startsWith("-") ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY;
}

/**
 * A fast path for the common case of few digits and no exponent. The result is correctly rounded, because
 * both operands of the division are exact. Returns NaN for any other input.
 */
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

/** Parses a 64-bit integer as a number, which is approximate beyond 2^53. */
export function numberOf(bytes: Buffer): number | undefined {
  const small = smallIntegerAt(bytes, 0, bytes.length);
  if (!Number.isNaN(small)) return small;
  const number = integerOf(bytes);
  return number === undefined ? undefined : Number(number);
}

/** An option's keyword in upper case; empty if the argument can't be one. */
export function wordOf(bytes: Buffer | undefined): string {
  // Most other arguments are numbers, which are ruled out by their first byte.
  const isWord = bytes !== undefined && bytes.length <= 32 && bytes[0]! >= letterMin;
  return isWord ? bytes.toString("latin1").toUpperCase() : "";
}

/**
 * Returns an expiry encoded as in `engine/keyspace/expiry.ts`, never 0, or undefined if it is outside the
 * range that Redis accepts. `isFromNow`: `amount` is a TTL rather than a timestamp. An amount of zero or less
 * becomes the first millisecond of 1970.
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

/** Formats a score as Redis does. */
export function doubleText(value: number): string {
  if (Number.isFinite(value)) return String(value);
  return Number.isNaN(value) ? "nan" : value > 0 ? "inf" : "-inf";
}
