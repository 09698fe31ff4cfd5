/** Executes operations on the node as promises, with the per-call `signal` and `timeout` options. */

import { type Outcome, RingcacheError } from "../../base/errors.ts";
import { type Runtime, raceTimeout } from "../../base/runtime.ts";
import type { Request } from "../../cache/keyspace/operation.ts";
import { isFailure, type Result } from "../../cache/keyspace/result.ts";
import type { CacheNode } from "../../cache/node.ts";
import { changesValue, mayChange } from "../../cache/operations/execute.ts";
import type { Done } from "../../cache/protocol/answers.ts";
import { described, requireOptions } from "../../config/options.ts";
import { onAbort } from "./abort-listeners.ts";
import { type Duration, durationMs, requireDuration } from "./durations.ts";
import type { UnconfirmedWrites } from "./unconfirmed-writes.ts";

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

/** In milliseconds. Throws OPTION_INVALID. */
export function timeoutMsOf(timeout: Duration): number {
  return requireDuration(timeout, "timeout", timeoutBounds);
}

/** Throws OPTION_INVALID. */
export function checkCall(call: CallOptions | undefined, method: string): void {
  if (call !== undefined) requireOptions(call, callOptionNames, method, "{ signal }");
}

export interface Executor extends Pick<CacheNode, "execute" | "tryRead"> {
  readonly runtime: Runtime;
  readonly writes: UnconfirmedWrites;
}

/**
 * Executes the request and resolves with `of(result)`. The result is valid only during that callback, and an
 * exception from it rejects the promise. For `waitMs`, see `CacheNode.tryRead`.
 */
export function run<T>(
  host: Executor,
  request: Request,
  of: (result: Result) => T,
  call?: CallOptions,
  waitMs?: number,
): Promise<T> {
  if (call === undefined) return execute(host, request, of, undefined, waitMs);
  const { signal, timeout } = call;
  const deadlineMs = timeout === undefined ? undefined : timeoutMsOf(timeout);
  throwIfAborted(signal);
  const executed = execute(host, request, of, deadlineMs, waitMs);
  return signal === undefined
    ? executed
    : unlessAborted(executed, signal, mayChange(request) ? "unknown" : "none");
}

function execute<T>(
  host: Executor,
  request: Request,
  of: (result: Result) => T,
  deadlineMs: number | undefined,
  waitMs: number | undefined,
): Promise<T> {
  return new Promise((resolve, reject) => {
    let isDone = false;
    let release: (() => void) | undefined;
    let writes: UnconfirmedWrites | undefined;
    const done: Done = (error, result) => {
      if (!isDone) {
        release?.();
        writes?.ended(error !== undefined || isFailure(result));
      }
      isDone = true;
      if (error !== undefined) return reject(error);
      try {
        resolve(of(result));
      } catch (thrown) {
        reject(thrown);
      }
    };
    if (waitMs === undefined) host.execute(request, done, deadlineMs);
    else host.tryRead(request, done, waitMs);
    if (isDone) return;
    // The hot path: `keptAlive` would add promises, even to operations that complete synchronously.
    release = host.runtime.keepAlive?.();
    if (changesValue(request)) writes = host.writes;
    writes?.began();
  });
}

/**
 * Extra time for the node to report a timeout itself. It checks deadlines only periodically, but its error
 * says whether the operation was executed.
 */
const timeoutGraceMs = 20;

/**
 * Settles like `work`, an operation with this timeout, but rejects shortly after the timeout even if the node
 * hasn't reported it.
 */
export function withCallTimeout<T>(
  runtime: Runtime,
  work: Promise<T>,
  timeout: Duration,
  request: Request,
): Promise<T> {
  const outcome = mayChange(request) ? "unknown" : "none";
  return raceTimeout(runtime, work, durationMs(timeout) + timeoutGraceMs, () => {
    const message = `the operation exceeded its timeout of ${described(timeout)}`;
    throw new RingcacheError("DEADLINE_EXCEEDED", message, { outcome });
  });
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

function abortedError(signal: AbortSignal, outcome: Outcome): RingcacheError {
  return new RingcacheError("ABORTED", "the operation was aborted by the caller's signal", {
    cause: signal.reason,
    outcome,
  });
}

export function isOne(result: Result): boolean {
  return result === 1;
}
