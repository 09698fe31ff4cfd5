/** A counter's key includes its window, so a window that differs between calls would give each call a new counter. */
import { RingcacheError } from "../../base/errors.ts";
import { RecentMap } from "../../base/recent-map.ts";
import type { Runtime } from "../../base/runtime.ts";
import { described } from "../../config/options.ts";

interface NamedWindow {
  readonly windowMs: number;
  /** When the last window that this process may have started ends, on the wall clock. */
  endsAtMs: number;
}

interface LimitScope {
  readonly host: { readonly runtime: Runtime };
  readonly prefix: string;
}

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
      `the rate limit ${described(name)} has a window of ${known.windowMs} ms, not ${windowMs} ms: give each window its own name. For a limit that ends at midnight, use a window of "1d" and put the date in the key`,
    );
  } else if (isCounted) windows.set(id, { windowMs, endsAtMs: nowMs + windowMs });
}
