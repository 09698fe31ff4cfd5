/**
 * Floating-point addition that matches Redis's INCRBYFLOAT: both operands are rounded to a 64-bit mantissa
 * (the x86 `long double`), and the sum is printed with 17 decimal places. So 0.1 + 3000 is
 * 3000.10000000000000009.
 */

const mantissaBits = 64;
/** Decimal places in the output. */
const places = 17n;
/** The binary exponent of the largest number. */
const exponentMax = 16_384;
/** As in Redis, longer strings aren't valid numbers. */
export const decimalBytesMax: number = 5 * 1024;
/** The binary exponent of half the smallest number. Anything smaller would round to 0. */
const exponentMin = -16_446;
/** Decimal exponents beyond this, in either direction, are out of range. */
const powerMax = 4_951;

/** Returns undefined if an operand is invalid or out of range, and `infinite` if the sum overflows. */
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

/** Rounds `dividend` / `divisor` × 2^`exponent` to a 64-bit mantissa, with ties to even. */
function rounded(dividend: bigint, divisor: bigint, exponent: number): Binary | "infinite" {
  if (dividend === 0n) return { digits: 0n, exponent: 0 };
  const size = dividend < 0n ? -dividend : dividend;
  // Compute at least two guard bits; the remainder becomes a sticky bit.
  const shift = mantissaBits + 2 + bitsOf(divisor) - bitsOf(size);
  const [over, under] = shift > 0 ? [size << BigInt(shift), divisor] : [size, divisor << BigInt(-shift)];
  const quotient = (over / under) * 2n + (over % under === 0n ? 0n : 1n);
  const surplus = bitsOf(quotient) - mantissaBits;
  const digits = halved(quotient, surplus);
  const lowest = exponent - shift - 1 + surplus;
  if (lowest + bitsOf(digits) > exponentMax) return "infinite";
  return { digits: dividend < 0n ? -digits : digits, exponent: lowest };
}

/** `value` / 2^`bits`, rounded to nearest with ties to even. */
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
