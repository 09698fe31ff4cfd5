/** The per-call `signal` and `timeout` options. */

import { type Outcome, RingcacheError } from "../../base/errors.ts";
import { type Duration, requireDuration } from "../../config/durations.ts";
import { described, requireOptions } from "../../config/options.ts";
import type { Result } from "../../engine/results/result.ts";
import { onAbort } from "./abort-listeners.ts";

/** Limits how long the caller waits. An operation that was already sent may still be executed. */
export interface CallOptions {
  /** Rejects the call with ABORTED. The abort reason is the error's `cause`. */
  readonly signal?: AbortSignal;
  /**
   * Rejects the call with DEADLINE_EXCEEDED after this time, at most 10 minutes. Default: the node's
   * `requestDeadlineMs`.
   */
  readonly timeout?: Duration;
}

export const callOptionNames: readonly string[] = ["signal", "timeout"] satisfies (keyof CallOptions)[];
const timeoutBounds = { minMs: 1, maxMs: 600_000 };

/** Throws OPTION_INVALID. */
export function timeoutMsOf(timeout: Duration): number {
  return requireDuration(timeout, "timeout", timeoutBounds);
}

/** Throws OPTION_INVALID. */
export function checkCall(call: CallOptions | undefined, method: string): void {
  if (call !== undefined) requireOptions(call, callOptionNames, method, "{ signal }");
}

/** Settles like `work`, but rejects with ABORTED and the given `outcome` if the signal aborts first. */
export function unlessAborted<T>(work: Promise<T>, signal: AbortSignal, outcome: Outcome): Promise<T> {
  return new Promise((resolve, reject) => {
    const unsubscribe = onAbort(signal, () => reject(abortedError(signal, outcome)));
    work.then(resolve, reject).finally(unsubscribe);
  });
}

/** Throws ABORTED if the signal has aborted, and OPTION_INVALID if it isn't an `AbortSignal`. */
export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal === undefined) return;
  if (!(signal instanceof AbortSignal)) {
    throw new RingcacheError("OPTION_INVALID", `signal must be an AbortSignal, not ${described(signal)}`);
  }
  if (signal.aborted) throw abortedError(signal, "none");
}

export function abortedError(signal: AbortSignal, outcome: Outcome): RingcacheError {
  return new RingcacheError("ABORTED", "the operation was aborted by the caller's signal", {
    cause: signal.reason,
    outcome,
  });
}

export function isOne(result: Result): boolean {
  return result === 1;
}
