/** Parses decimal integers, as used in counters and Redis arguments. */

export const integerMax: bigint = 2n ** 63n - 1n;
export const integerMin: bigint = -(2n ** 63n);
/** Includes the sign. */
export const integerBytesMax = 20;

/** Integers with this many digits, and their sums, are exact as doubles. */
export const digitsMax = 15;
export const minus = 0x2d;
export const zero = 0x30;

/**
 * Parses an integer of up to 15 digits in Redis's strict syntax: no spaces, plus sign or leading zeros.
 * Returns NaN if invalid.
 */
export function smallIntegerAt(bytes: Uint8Array, from: number, to: number): number {
  let at = from;
  const isNegative = at < to && bytes[at] === minus;
  if (isNegative) at++;
  const count = to - at;
  if (count < 1 || count > digitsMax) return Number.NaN;
  if (bytes[at] === zero && (count > 1 || isNegative)) return Number.NaN;
  let value = 0;
  for (; at < to; at++) {
    const digit = bytes[at]! - zero;
    if (digit < 0 || digit > 9) return Number.NaN;
    value = value * 10 + digit;
  }
  return isNegative ? -value : value;
}

/** Parses a signed 64-bit decimal integer without spaces, plus sign or leading zeros. Returns undefined if invalid. */
export function integerOf(bytes: Buffer): bigint | undefined {
  if (bytes.length === 0 || bytes.length > integerBytesMax) return undefined;
  const small = smallIntegerAt(bytes, 0, bytes.length);
  if (!Number.isNaN(small)) return BigInt(small);
  const text = bytes.toString("latin1");
  if (!/^(0|-?[1-9][0-9]*)$/.test(text)) return undefined;
  const number = BigInt(text);
  return number > integerMax || number < integerMin ? undefined : number;
}

/** Adds `delta` to a signed 64-bit decimal value. A missing value counts as 0. */
export function sumOf(value: Buffer | undefined, delta: bigint): bigint | "not-an-integer" | "out-of-range" {
  const number = value === undefined ? 0n : integerOf(value);
  if (number === undefined) return "not-an-integer";
  const sum = number + delta;
  return sum > integerMax || sum < integerMin ? "out-of-range" : sum;
}
