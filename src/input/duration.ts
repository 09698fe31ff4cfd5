const units = [
  [1, ["ms", "msec", "msecs", "millisecond", "milliseconds"]],
  [1_000, ["s", "sec", "secs", "second", "seconds"]],
  [60_000, ["m", "min", "mins", "minute", "minutes"]],
  [3_600_000, ["h", "hr", "hrs", "hour", "hours"]],
  [86_400_000, ["d", "day", "days"]],
  [604_800_000, ["w", "week", "weeks"]],
] as const;

export type DurationUnit = (typeof units)[number][1][number];

const msByUnit = new Map<string, number>(
  units.flatMap(([ms, names]) => names.map((name) => [name, ms] as const)),
);
const term = /^(\d{1,15}|\d{0,15}\.\d{1,9}) ?([a-z]+) ?/i;

/** Milliseconds, not rounded, from `500ms`, `5 min` or `1m30s` (largest unit first); NaN if invalid. Only 0 needs no unit. */
export function parseDurationMs(text: string): number {
  let rest = text.trim();
  if (rest === "0") return 0;
  let totalMs = 0;
  let previousUnitMs = Number.POSITIVE_INFINITY;
  do {
    const [matched = "", amount, unit = ""] = term.exec(rest) ?? [];
    const unitMs = msByUnit.get(unit.toLowerCase());
    // `M` means months in systemd and in date libraries.
    if (unitMs === undefined || unitMs >= previousUnitMs || unit === "M") return Number.NaN;
    totalMs += Number(amount) * unitMs;
    previousUnitMs = unitMs;
    rest = rest.slice(matched.length);
  } while (rest !== "");
  return totalMs;
}

/** Seconds from a plain number, which may be negative, or from a duration; NaN if invalid. */
export function parseSeconds(text: string): number {
  const isNumber = /^-?(\d+|\d*\.\d+)(e[+-]?\d+)?$/i.test(text.trim());
  return isNumber ? Number(text) : parseDurationMs(text) / 1_000;
}

/** A number of seconds from here on, 31 years, is a timestamp rather than a duration. */
export const timestampFrom = 1e9;
