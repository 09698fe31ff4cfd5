/** Parses the durations in an application's options. */
import { type ErrorCode, RingcacheError } from "../base/errors.ts";
import { type DurationUnit, parseDurationMs, timestampFrom } from "../input/duration.ts";
import { described } from "./options.ts";

/**
 * A number of seconds below 10⁹, which may be fractional, or a string with a unit, such as `"250ms"`, `"5 min"` or
 * `"1h30m"`. In an option whose name ends in `Ms`, a number counts milliseconds.
 */
export type Duration = number | `${number}${DurationUnit}` | `${number}${string}${DurationUnit}`;

/** Converts a duration to whole milliseconds, rounding up. Returns NaN if it is invalid. */
export function durationMs(given: unknown): number {
  if (typeof given === "number")
    return given >= 0 && given < timestampFrom ? wholeMs(given * 1_000) : Number.NaN;
  return typeof given === "string" ? wholeMs(parseDurationMs(given)) : Number.NaN;
}

/** Rounds up, but not the floating-point error of a product such as 4.03 × 1,000. */
function wholeMs(ms: number): number {
  return Math.ceil(ms * (1 - 4 * Number.EPSILON));
}

/** Like {@link durationMs}, but throws `code` unless the result is between `minMs` and `maxMs`, inclusive. */
export function requireDuration(
  given: unknown,
  name: string,
  { minMs = 0, maxMs = Number.MAX_SAFE_INTEGER, code = "OPTION_INVALID" as ErrorCode } = {},
): number {
  const ms = durationMs(given);
  if (ms >= minMs && ms <= maxMs) return ms;
  const least = minMs > 0 ? `, at least ${minMs} ms` : "";
  const most = maxMs < Number.MAX_SAFE_INTEGER ? `, at most ${maxMs / 1_000} s` : "";
  throw new RingcacheError(
    code,
    `${name} must be a number of seconds or a duration such as "10m"${least}${most}, not ${describedDuration(given)}`,
  );
}

export function describedDuration(given: unknown): string {
  const isTimestamp = Number.isFinite(given) && (given as number) >= timestampFrom;
  return isTimestamp ? `${given}, which looks like a timestamp` : described(given);
}

/** A number of seconds from a framework, which may exceed {@link timestampFrom}. */
export function durationOf(seconds: number): Duration {
  return seconds >= timestampFrom ? `${seconds}s` : seconds;
}
