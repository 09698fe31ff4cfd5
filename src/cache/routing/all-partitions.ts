/** Executes one request on every partition. The requests for one owner share a frame. */
import { RingcacheError } from "../../base/errors.ts";
import { type AtomicBatch, atomicBatchOf, type Operation } from "../keyspace/operation.ts";
import type { Done } from "../protocol/answers.ts";

/** Stands for all partitions. No cluster has one with this number. */
export const everyPartition = 0xffff;
const partitionsShownMax = 10;

/**
 * Executes the operations on each partition through `execute`. If any partition fails, `done` gets the first error's code,
 * and they may not have taken effect there. They must therefore be safe to repeat.
 */
export function executeOnAllPartitions(
  partitions: number,
  parts: readonly Operation[],
  execute: (request: AtomicBatch, done: Done) => void,
  done: (error: RingcacheError | undefined) => void,
): void {
  const errors = new Map<number, RingcacheError>();
  let unanswered = partitions;
  for (let partition = 0; partition < partitions; partition++) {
    execute(atomicBatchOf(parts, partition), (error) => {
      if (error !== undefined) errors.set(partition, error);
      if (--unanswered === 0) done(errors.size === 0 ? undefined : summaryOf(errors, partitions));
    });
  }
}

function summaryOf(errors: ReadonlyMap<number, RingcacheError>, partitions: number): RingcacheError {
  const causes = [...errors.values()];
  const cause = causes[0]!;
  // Every partition was refused before anything was sent, and a retry wouldn't help.
  if (errors.size === partitions && causes.every(({ code }) => code === "UPGRADE_INCOMPLETE")) return cause;
  const which = [...errors.keys()].slice(0, partitionsShownMax).join(", ");
  const more = errors.size > partitionsShownMax ? ` and ${errors.size - partitionsShownMax} more` : "";
  const message = `partitions ${which}${more} couldn't be reached: retry the operation`;
  return new RingcacheError(cause.code, message, { cause, outcome: "unknown" });
}
