/** A counter's key includes its window, so a window that differs between calls would give each call a new counter. */
import { RingcacheError } from "../../base/errors.ts";
import { RecentMap } from "../../base/recent-map.ts";
import type { Runtime } from "../../base/runtime.ts";
import { described } from "../../config/options.ts";

interface NamedWindow {
  readonly windowMs: number;
  /** When the last window that this process may have started ends, on the wall clock. */
  endsAtMs: number;
  /** How many windows in a row have been shorter than the one before, but have ended at the same time. */
  readonly countdowns?: number;
}

interface LimitScope {
  readonly host: { readonly runtime: Runtime };
  readonly prefix: string;
}

const sameEndMs = 1_000;
const advice = 'For a limit that ends at midnight, use a window of "1d" and put the date in the key';
const namesMin = 4_096;
const windowsByHost = new WeakMap<object, RecentMap<NamedWindow>>();

/** Throws OPTION_INVALID if this process may have an open window of another length under the name. */
export function requireFixedWindow(
  { host, prefix }: LimitScope,
  name: string,
  windowMs: number,
  isCounted: boolean,
): void {
  const windows = windowsByHost.getOrInsertComputed(host, () => new RecentMap(namesMin));
  const id = prefix === "" ? name : `${prefix}\0${name}`;
  const known = windows.get(id);
  const nowMs = host.runtime.wallMs();
  if (known?.windowMs === windowMs) {
    if (isCounted) known.endsAtMs = nowMs + windowMs;
  } else if (known !== undefined && nowMs < known.endsAtMs) {
    throw new RingcacheError(
      "OPTION_INVALID",
      `the rate limit ${described(name)} has a window of ${known.windowMs} ms, not ${windowMs} ms: give each window its own name. ${advice}`,
    );
  } else if (isCounted) windows.set(id, { windowMs, endsAtMs: nowMs + windowMs });
}

/** Limits without a name may have any windows, but not the time until a fixed moment. Throws OPTION_INVALID. */
export function refuseCountdown({ host, prefix }: LimitScope, limit: number, windowMs: number): void {
  const windows = windowsByHost.getOrInsertComputed(host, () => new RecentMap(namesMin));
  const id = `${prefix}\0\0${limit}`;
  const known = windows.get(id);
  if (known?.windowMs === windowMs) return;
  const endsAtMs = host.runtime.wallMs() + windowMs;
  const isShorter = known !== undefined && windowMs < known.windowMs;
  const countdowns =
    isShorter && Math.abs(endsAtMs - known.endsAtMs) <= sameEndMs ? (known.countdowns ?? 0) + 1 : 0;
  // Two constant windows can end together by chance.
  if (countdowns > 1)
    throw new RingcacheError("OPTION_INVALID", `the window of a rate limit must be constant. ${advice}`);
  windows.set(id, { windowMs, endsAtMs, countdowns });
}
