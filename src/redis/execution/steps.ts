/** Long commands as generators. The scheduler resumes them, so other clients are served between any two steps. */
import type { RingcacheError } from "../../base/errors.ts";
import { atomicBatchOf, type Operation, type Request } from "../../engine/keyspace/operation.ts";
import { type Events, labelOf } from "../../engine/operations/types/label.ts";
import { detached, type Failure, isFailure, type Result } from "../../engine/results/result.ts";
import type { Call, Handler } from "./call.ts";

/**
 * What a command can yield:
 * - a request, to get its result;
 * - several requests, to execute them concurrently and get a list of their results;
 * - a failure, to end with that error;
 * - `holdBytes`, to count memory that it keeps until it ends;
 * - nothing, to let others run.
 */
export type Steps<T = void> = Generator<
  Request | Request[] | Failure | { readonly holdBytes: number } | undefined,
  T,
  Result
>;

/** Limits on the requests that a command has in flight, and on their results. */
export const concurrentRequestsMax = 256;
const concurrentBytesMax = 1024 * 1024;
const heldBytesMax = 64 * 1024 * 1024;
const holdsTooMuch = `ERR OPERATION_TOO_LARGE the result of a command is limited to ${heldBytesMax} bytes`;

/** The steps write their reply to `call.out`, after the last one that can fail. */
export function stepwise(stepsOf: (call: Call) => Steps): Handler {
  return (call) => runSteps(call, stepsOf(call));
}

function runSteps(call: Call, steps: Steps): void {
  let heldBytes = 0;
  const finish = (end: () => void): void => {
    call.hold(-heldBytes);
    end();
  };
  const resume = (result: Result): void => call.work(() => advance(result));
  const advance = (previous: Result): void => {
    const next = steps.next(previous);
    const step = next.done === true ? undefined : next.value;
    if (next.done === true) finish(() => call.end());
    else if (step === undefined) resume(null);
    else if ("failure" in step) finish(() => call.error(step.failure));
    else if ("holdBytes" in step) hold(step.holdBytes);
    else if (Array.isArray(step)) executeAll(step, resume);
    else executeAll([step], ([result]) => resume(result!));
  };
  const executeAll = (requests: readonly Request[], then: (results: Result[]) => void): void => {
    const results = new Array<Result>(requests.length);
    let left = requests.length;
    let failure: RingcacheError | undefined;
    if (left === 0) then(results);
    for (const [i, request] of requests.entries()) {
      call.work(() =>
        call.execute(request, (error, result) => {
          failure ??= error;
          results[i] = detached(result);
          if (--left > 0) return;
          if (failure === undefined) then(results);
          else finish(() => call.fail(failure!));
        }),
      );
    }
  };
  const hold = (sizeBytes: number): void => {
    if (heldBytes + sizeBytes > heldBytesMax) finish(() => call.error(holdsTooMuch));
    else {
      heldBytes += sizeBytes;
      call.hold(sizeBytes);
      resume(null);
    }
  };
  resume(null);
}

/** Executes the request. The result may be a failure. */
export function* run<R extends Result>(request: Request<R>): Steps<R> {
  return (yield request) as R;
}

/** Executes the requests concurrently. The results may be failures. */
export function* runAll<R extends Result>(requests: Request<R>[]): Steps<readonly R[]> {
  return (yield requests) as readonly R[];
}

/** Ends the command if the result is a failure. */
export function* checked<R extends Result>(result: R | Failure): Steps<R> {
  if (isFailure(result)) yield result;
  return result as R;
}

/** Executes the operation, and ends the command if it fails. */
export function* ask<R extends Result>(operation: Operation<R | Failure>): Steps<R> {
  return yield* checked((yield operation) as R | Failure);
}

/**
 * Executes reads concurrently, and visits their results in order. Ends the command if one fails. `resultBytes` is an upper
 * bound for each result.
 */
export function* askEach<R extends Result>(
  reads: readonly Operation<R | Failure>[],
  resultBytes: number,
  visit: (result: R) => void,
): Steps {
  const width = Math.min(Math.ceil(concurrentBytesMax / resultBytes), concurrentRequestsMax);
  for (let from = 0; from < reads.length; from += width) {
    for (const result of yield* runAll(reads.slice(from, from + width))) {
      visit(yield* checked(result));
      yield;
    }
  }
}

/** Executes the chunks of one write under a lock. Only the first that changes the key sends a notification. */
export class ChunkWriter {
  #events: Events | undefined;

  /** `event`: replaces that of the operation. */
  constructor(event?: string) {
    this.#events = event === undefined ? undefined : [event, "del"];
  }

  /** The result may be a failure. */
  *write<R extends Result>(chunk: Operation<R>): Steps<R> {
    const [result, changes] = yield* run(atomicBatchOf([chunk, labelOf(chunk, this.#events)]));
    if (changes !== 0) this.#events = ["", "del"];
    return result;
  }
}
