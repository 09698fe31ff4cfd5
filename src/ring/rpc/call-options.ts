/** The last argument of the ring's calls and waits. */
import { type Duration, requireDuration } from "../../config/durations.ts";
import { requireBoolean, requireOptions } from "../../config/options.ts";

export interface CallOptions {
  /** As in a cache's options, a number counts seconds. Default: `requestDeadlineMs`. */
  readonly timeout?: Duration | undefined;
  /**
   * Set it if the handler that started this call doesn't await it, as in a timer. The call then waits for its turn, even on
   * that handler's own key.
   */
  readonly detached?: boolean | undefined;
}

/** Milliseconds, a duration such as `"5s"`, or options. */
export type Timeout = Duration | CallOptions;

/** Undefined for the default. Throws OPTION_INVALID. */
export function timeoutMsOf(given: Timeout | undefined): number | undefined {
  if (given === undefined || given === null) return undefined;
  // An environment variable is a number in a string.
  if (typeof given !== "object")
    return Number.isNaN(Number(given)) ? requireDuration(given, "timeout") : Number(given);
  requireOptions(given, ["timeout", "detached"], "a call", '{ timeout: "5s" }');
  const { timeout, detached = false } = given;
  requireBoolean(detached, "detached");
  return timeout === undefined ? undefined : requireDuration(timeout, "timeout", { minMs: 1 });
}
