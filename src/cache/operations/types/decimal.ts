/**
 * Sums of numbers with fractions, as INCRBYFLOAT of Redis makes them: both become binary numbers with 64 digits (the `long double`
 * of x86), and the sum is written with 17 places. So 0.1 + 3000 is 3000.10000000000000009.
 */

const mantissaBits = 64;
/** Places behind the point that are written. */
const places = 17n;
/** Of the largest number, as a power of two. */
const exponentMax = 16_384;
/** What is longer counts as no number, as with Redis. */
export const decimalBytesMax: number = 5 * 1024;
/** Half of the smallest number, as a power of two: what is smaller would be 0. */
const exponentMin = -16_446;
/** Beyond this power of ten, in either direction, there is no such number. */
const powerMax = 4_951;

/** Undefined if one of them isn't a number, or is out of range; `infinite` if the sum is too large. */
export function addDecimals(one: string, other: string): string | "infinite" | undefined {
  const a = parse(one);
  const b = parse(other);
  if (a === undefined || b === undefined) return undefined;
  if (a === "infinite" || b === "infinite") return "infinite";
  const exponent = Math.min(a.exponent, b.exponent);
  const aligned = ({ digits, exponent: own }: Binary): bigint => digits << BigInt(own - exponent);
  const sum = rounded(aligned(a) + aligned(b), 1n, exponent);
  return sum === "infinite" ? sum : format(sum);
}

/** `digits` × 2^`exponent`. */
interface Binary {
  readonly digits: bigint;
  readonly exponent: number;
}

function parse(text: string): Binary | "infinite" | undefined {
  if (text.length > decimalBytesMax) return undefined;
  if (/^[+-]?inf(inity)?$/i.test(text)) return "infinite";
  const match = /^([+-]?)(\d*)(?:\.(\d*))?(?:e([+-]?\d{1,6}))?$/i.exec(text);
  const [, sign = "", whole = "", fraction = "", exponent = "0"] = match ?? [];
  if (match === null || whole.length + fraction.length === 0) return undefined;
  const digits = BigInt(`${whole}${fraction}`) * (sign === "-" ? -1n : 1n);
  const power = Number(exponent) - fraction.length;
  if (digits === 0n) return { digits, exponent: 0 };
  if (power > powerMax || power < -powerMax - decimalBytesMax) return undefined;
  const factor = 10n ** BigInt(Math.abs(power));
  const number = power >= 0 ? rounded(digits * factor, 1n, 0) : rounded(digits, factor, 0);
  const isInRange = number !== "infinite" && number.exponent + mantissaBits > exponentMin;
  return isInRange ? number : undefined;
}

/** The nearest such number to `dividend` / `divisor` × 2^`exponent`; of two that are as near, the even one. */
function rounded(dividend: bigint, divisor: bigint, exponent: number): Binary | "infinite" {
  if (dividend === 0n) return { digits: 0n, exponent: 0 };
  const size = dividend < 0n ? -dividend : dividend;
  // Two more binary digits than are kept, at least; what is left behind them only matters as being there or not.
  const shift = mantissaBits + 2 + bitsOf(divisor) - bitsOf(size);
  const [over, under] = shift > 0 ? [size << BigInt(shift), divisor] : [size, divisor << BigInt(-shift)];
  const quotient = (over / under) * 2n + (over % under === 0n ? 0n : 1n);
  const surplus = bitsOf(quotient) - mantissaBits;
  const digits = halved(quotient, surplus);
  const lowest = exponent - shift - 1 + surplus;
  if (lowest + bitsOf(digits) > exponentMax) return "infinite";
  return { digits: dividend < 0n ? -digits : digits, exponent: lowest };
}

/** `value` / 2^`bits`, to the nearest; of two, the even one. */
function halved(value: bigint, bits: number): bigint {
  const unit = 1n << BigInt(bits);
  const whole = value >> BigInt(bits);
  const twice = (value - whole * unit) * 2n;
  return twice > unit || (twice === unit && whole % 2n === 1n) ? whole + 1n : whole;
}

function bitsOf(value: bigint): number {
  return value.toString(2).length;
}

function format({ digits, exponent }: Binary): string {
  const isNegative = digits < 0n;
  const size = (isNegative ? -digits : digits) * 10n ** places;
  const scaled = exponent >= 0 ? size << BigInt(exponent) : halved(size, -exponent);
  const text = String(scaled).padStart(Number(places) + 1, "0");
  const whole = text.slice(0, -Number(places));
  const fraction = text.slice(-Number(places)).replace(/0+$/, "");
  const written = fraction === "" ? whole : `${whole}.${fraction}`;
  return isNegative && written !== "0" ? `-${written}` : written;
}
