/**
 * A counter's key includes its window, so a window that differs between calls would give each call a new counter. One name
 * may have several constant windows, so this refuses only those that look computed, such as the time until midnight.
 */
import { RingcacheError } from "../../base/errors.ts";
import { RecentMap } from "../../base/recent-map.ts";
import type { Runtime } from "../../base/runtime.ts";

interface SeenWindow {
  readonly windowMs: number;
  /** When the first window of this length ends, on the wall clock. */
  readonly endsAtMs: number;
  /** The key of the last call. */
  subject: string;
}

interface LimitScope {
  readonly host: { readonly runtime: Runtime };
  readonly prefix: string;
}

const limitsKept = 512;
const windowsKept = 8;
const subjectLengthMax = 256;
/** No key has two limits whose windows are this close. */
const closeRatio = 1.1;
const sameEndMs = 1_000;
const windowsByHost = new WeakMap<object, RecentMap<SeenWindow[]>>();

/** `limit` is the limit's name, or else its number of calls. Throws OPTION_INVALID. */
export function requireFixedWindow(
  { host, prefix }: LimitScope,
  limit: string | number,
  windowMs: number,
  key: string,
): void {
  const limits = windowsByHost.getOrInsertComputed(host, () => new RecentMap(limitsKept));
  const id = prefix === "" && typeof limit === "string" ? limit : `${prefix}\0${typeof limit}\0${limit}`;
  const seen = limits.get(id) ?? limits.set(id, []);
  const subject = key.length <= subjectLengthMax ? key : "";
  const known = seen.find((one) => one.windowMs === windowMs);
  if (known !== undefined) {
    known.subject = subject;
    return;
  }
  const nowMs = host.runtime.wallMs();
  const open = seen.filter(({ endsAtMs }) => nowMs < endsAtMs);
  const isClose = (one: SeenWindow): boolean =>
    one.subject === subject && Math.max(one.windowMs / windowMs, windowMs / one.windowMs) < closeRatio;
  // Two constant windows can end together by chance, but not three.
  const endingTogether = open.filter(
    (one) => one.windowMs > windowMs && Math.abs(one.endsAtMs - nowMs - windowMs) <= sameEndMs,
  );
  if (open.some(isClose) || endingTogether.length > 1)
    throw new RingcacheError(
      "OPTION_INVALID",
      `the window of a rate limit must be constant, but it has changed from ${open.at(-1)!.windowMs} ms to ${windowMs} ms. For a limit that ends at midnight, use a window of "1d" and put the date in the key`,
    );
  limits.set(id, [...open.slice(1 - windowsKept), { windowMs, endsAtMs: nowMs + windowMs, subject }]);
}
