/** Long commands as generators. The scheduler resumes them, so other clients are served between any two steps. */
import { atomicBatchOf, type Operation, type Request } from "../../engine/keyspace/operation.ts";
import { detached, type Failure, isFailure, type Result } from "../../engine/keyspace/result.ts";
import { type Events, labelOf } from "../../engine/operations/types/label.ts";
import type { Call, Handler } from "./call.ts";

/**
 * What a command can yield:
 * - a request, to get its result;
 * - a failure, to end with that error;
 * - `holdBytes`, to count memory that it keeps until it ends;
 * - nothing, to let others run.
 */
export type Steps<T = void> = Generator<
  Request | Failure | { readonly holdBytes: number } | undefined,
  T,
  Result
>;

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
    else {
      call.execute(step, (error, result) =>
        error === undefined ? resume(detached(result)) : finish(() => call.fail(error)),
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

/** Ends the command if the result is a failure. */
export function* checked<T extends Result>(result: Result): Steps<T> {
  if (isFailure(result)) yield result;
  return result as T;
}

/** Executes the operation, and ends the command if it fails. */
export function* ask<T extends Result>(operation: Operation): Steps<T> {
  return yield* checked<T>(yield operation);
}

/** Executes the chunks of one write under a lock. Only the first that changes the key sends a notification. */
export class ChunkWriter {
  #events: Events | undefined;

  /** `event`: replaces that of the operation. */
  constructor(event?: string) {
    this.#events = event === undefined ? undefined : [event, "del"];
  }

  /** The result may be a failure. */
  *write(chunk: Operation): Steps<Result> {
    const [result, changes] = (yield atomicBatchOf([
      chunk,
      labelOf(chunk, this.#events),
    ])) as readonly Result[];
    if (changes !== 0) this.#events = ["", "del"];
    return result!;
  }
}
