/** Parses the durations in the library's options. */
import { type ErrorCode, RingcacheError } from "../../base/errors.ts";
import { described } from "../../config/options.ts";
import { type DurationUnit, parseDurationMs } from "../../input/duration.ts";

/** A number of seconds, which may be fractional, or a string with a unit, such as `"250ms"`, `"5 min"` or `"1h30m"`. */
export type Duration = number | `${number}${DurationUnit}` | `${number}${string}${DurationUnit}`;

/** Converts a duration to whole milliseconds, rounding up. Returns NaN if it is invalid. */
export function durationMs(given: unknown): number {
  if (typeof given === "number")
    return given >= 0 && given < Infinity ? Math.ceil(given * 1_000) : Number.NaN;
  return typeof given === "string" ? Math.ceil(parseDurationMs(given)) : Number.NaN;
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
    `${name} must be a number of seconds or a duration such as "10m"${least}${most}, not ${described(given)}`,
  );
}
