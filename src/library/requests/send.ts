/** Turns a request to the node into a promise that honours the call's `signal` and `timeout`. */
import { type Outcome, RingcacheError } from "../../base/errors.ts";
import { microtask, type Runtime, raceTimeout } from "../../base/runtime.ts";
import { described } from "../../config/options.ts";
import { atomicBatchCode, type Request } from "../../engine/keyspace/operation.ts";
import { changesValue, keyCountOf, mayChange } from "../../engine/operations/execute.ts";
import { blockingMsOf } from "../../engine/operations/types/loads.ts";
import { type Failure, failureErrorOf, isFailure, type Result } from "../../engine/results/result.ts";
import type { Done } from "../../node/protocol/answers.ts";
import { requestSizeBytes } from "../../node/protocol/wire.ts";
import { type CallBudget, Mark, Weight } from "../node/call-budget.ts";
import { type CallOptions, throwIfAborted, timeoutMsOf, unlessAborted } from "../options/calls.ts";
import type { Host } from "./host.ts";

/** Extra time for the node to report a timeout itself, because its error says whether the request was executed. */
export const timeoutGraceMs = 20;
/** A write up to this size may use the budget's reserve, because it may be the one that ends a lock or a load. */
const smallWriteBytesMax = 1_024;
/** The share of its deadline that a request gets however long it has waited, because the wait may have been a blocked event loop. */
export const reservedShare = 1 / 5;

export interface Limits extends CallOptions {
  /** What a wait has left of the call's deadline. */
  readonly leftMs?: number;
}

/** The limits for a request whose call has waited since `sinceMs`, on the monotonic clock. */
export function restOf({ handle }: Pick<Host, "handle">, call: Limits | undefined, sinceMs: number): Limits {
  const deadlineMs = call?.timeout === undefined ? handle.requestDeadlineMs : timeoutMsOf(call.timeout);
  const leftMs = (call?.leftMs ?? deadlineMs) - (handle.runtime.monotonicMs() - sinceMs);
  return { ...call, leftMs: Math.ceil(Math.max(leftMs, deadlineMs * reservedShare)) };
}

/**
 * Executes the request and resolves with `decode(result)`. The result's bytes are valid only during that callback. A
 * failure result rejects with WRONG_TYPE or FIELD_INVALID. Invalid or aborted `call` options throw synchronously.
 */
export function send<R extends Result, T>(
  { handle, laterWrites }: Pick<Host, "handle" | "laterWrites">,
  request: Request<R | Failure>,
  decode: (result: R) => T,
  call?: Limits,
): Promise<T> {
  const timeoutMs = call?.timeout === undefined ? undefined : timeoutMsOf(call.timeout);
  throwIfAborted(call?.signal);
  const { calls } = handle;
  if (isRefused(calls, request)) return calls.refusal();
  laterWrites.record(request);
  const answer = new Promise<T>((resolve, reject) => {
    let isDone = false;
    let hasFailed = false;
    let release: (() => void) | undefined;
    let writeCount = 0;
    let weight = 0;
    let sizeBytes = 0;
    const done: Done = (error, result) => {
      const failure = error ?? (isFailure(result) ? failureErrorOf(result) : undefined);
      if (!isDone) {
        release?.();
        if (weight > 0) calls.release(weight, sizeBytes);
        if (writeCount > 0) handle.writes.ended(failure !== undefined, writeCount);
      }
      isDone = true;
      hasFailed = failure !== undefined;
      if (failure !== undefined) return reject(failure);
      try {
        resolve(decode(result as R));
      } catch (thrown) {
        reject(thrown);
      }
    };
    handle.execute(request, done, call?.leftMs ?? timeoutMs);
    if (isDone && !hasFailed) return;
    weight = Weight.request + (request.code === atomicBatchCode ? request.parts.length * Weight.part : 0);
    sizeBytes = requestSizeBytes(request);
    calls.take(weight, sizeBytes);
    // The error's stack trace keeps the request, and the caller can't drop the error before its loop has ended.
    if (isDone) return microtask(() => calls.release(weight, sizeBytes));
    // This is the hot path: `keptAlive` would add promises, even to operations that complete synchronously.
    release = handle.runtime.keepAlive?.();
    if (changesValue(request)) writeCount = keyCountOf(request);
    if (writeCount > 0) handle.writes.began(writeCount);
  });
  return call === undefined ? answer : withinLimits(handle.runtime, answer, call, outcomeOnceSent(request));
}

/** Settles like `work`, unless the call's `signal` aborts or its `timeout` passes first. */
export function withinLimits<T>(
  runtime: Runtime,
  work: Promise<T>,
  call: Limits,
  outcome: Outcome,
): Promise<T> {
  const { signal, timeout, leftMs } = call;
  const answer = signal === undefined ? work : unlessAborted(work, signal, outcome);
  if (timeout === undefined) return answer;
  return raceTimeout(runtime, answer, (leftMs ?? timeoutMsOf(timeout)) + timeoutGraceMs, () => {
    const message = `the operation exceeded its timeout of ${described(timeout)}`;
    throw new RingcacheError("DEADLINE_EXCEEDED", message, { outcome });
  });
}

/** Like {@link send}, but rejects as soon as the circuit of the request's partition is open. */
export function sendFailingFast<R extends Result, T>(
  host: Host,
  request: Request<R | Failure>,
  decode: (result: R) => T,
  call?: Limits,
): Promise<T> {
  const target = ("partition" in request ? request.partition : undefined) ?? request.keys[0]!.buffer;
  const sendNow = (): Promise<T> => send(host, request, decode, call);
  return host.breaker.call(target, outcomeOnceSent(request), sendNow, blockingMsOf(request));
}

export function isRefused(calls: CallBudget, request: Request): boolean {
  if (!calls.isFull(Mark.requests)) return false;
  const isSmallWrite = mayChange(request) && requestSizeBytes(request) <= smallWriteBytesMax;
  return !isSmallWrite || calls.isFull(Mark.reserve);
}

function outcomeOnceSent(request: Request): Outcome {
  return mayChange(request) ? "unknown" : "none";
}
