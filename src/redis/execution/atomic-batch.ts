/** Executes several operations of one partition as an atomic batch. */

import type { RingcacheError } from "../../base/errors.ts";
import { atomicBatchOf, type Operation } from "../../cache/keyspace/operation.ts";
import type { Result } from "../../cache/keyspace/result.ts";
import type { Call } from "./call.ts";

export type Ended = (error: RingcacheError | undefined, results: readonly Result[]) => void;

/**
 * All keys must be in one partition. `partition` names it if the operations have no keys. A guard or limit
 * operation may end the batch early, which yields fewer results than operations.
 */
export function executeAtomicBatch(
  call: Call,
  operations: readonly Operation[],
  ended: Ended,
  partition?: number,
): void {
  call.execute(atomicBatchOf(operations, partition), (error, results) =>
    ended(error, error === undefined ? (results as readonly Result[]) : []),
  );
}
