/** Operations of one partition, carried out together. */

import type { RingcacheError } from "../../base/errors.ts";
import { type Operation, runOf } from "../../cache/keyspace/operation.ts";
import type { Result } from "../../cache/keyspace/result.ts";
import type { Call } from "./call.ts";

export type Ended = (error: RingcacheError | undefined, results: readonly Result[]) => void;

/**
 * All keys are in one partition; `partition`: which, if there are none. With a guard or a limit among the operations there may be fewer results.
 */
export function runTogether(
  call: Call,
  operations: readonly Operation[],
  ended: Ended,
  partition?: number,
): void {
  call.execute(runOf(operations, partition), (error, results) =>
    ended(error, error === undefined ? (results as readonly Result[]) : []),
  );
}
