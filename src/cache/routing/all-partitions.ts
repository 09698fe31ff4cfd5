/** Runs one operation on every partition, as a separate write in each. */
import { RingcacheError } from "../../base/errors.ts";
import { type AtomicBatch, atomicBatchOf, type Operation } from "../keyspace/operation.ts";

const partitionsShownMax = 10;

/**
 * Executes the operation on each partition through `run`. If any partition fails, rejects with the first
 * error's code, and the operation may not have taken effect there. It must therefore be safe to repeat.
 */
export async function runOnAllPartitions(
  partitions: number,
  part: Operation,
  run: (request: AtomicBatch) => Promise<unknown>,
): Promise<void> {
  const failed: number[] = [];
  let unsupported = 0;
  let cause: unknown;
  const one = async (partition: number): Promise<void> => {
    try {
      await run(atomicBatchOf([part], partition));
    } catch (error) {
      cause ??= error;
      if (error instanceof RingcacheError && error.code === "UPGRADE_INCOMPLETE") unsupported++;
      failed.push(partition);
    }
  };
  await Promise.all(Array.from({ length: partitions }, (_, partition) => one(partition)));
  if (cause === undefined) return;
  // Every partition was refused before anything was sent, and a retry wouldn't help.
  if (unsupported === partitions) throw cause;
  const which = failed.slice(0, partitionsShownMax).join(", ");
  const more = failed.length > partitionsShownMax ? ` and ${failed.length - partitionsShownMax} more` : "";
  const code = cause instanceof RingcacheError ? cause.code : "INTERNAL";
  throw new RingcacheError(code, `partitions ${which}${more} couldn't be reached: retry the operation`, {
    cause,
    outcome: "unknown",
  });
}
