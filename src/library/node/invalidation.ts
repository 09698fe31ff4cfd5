/** Invalidations, which have one operation for each partition. */
import {
  type AtomicBatch,
  atomicBatchCode,
  Code,
  type Operation,
  operation,
  type Request,
} from "../../cache/keyspace/operation.ts";
import { clearOf } from "../../cache/operations/databases.ts";
import { everyPartition } from "../../cache/routing/all-partitions.ts";
import { Invalidation } from "../../storage/invalidations.ts";

/** Removes all of the library's entries. Pass it through {@link invalidationForLevel}. */
export const clearEverything: Operation = operation(Code.invalidate, [], {
  flags: Invalidation.clearDatabase,
  values: [Buffer.of(0)],
});

/** The form of the invalidation that a cluster of this feature level understands. */
export function invalidationForLevel(part: Operation, featureLevel: number): Operation {
  return part.code === Code.invalidate && part.flags === Invalidation.clearDatabase
    ? clearOf(0, featureLevel)
    : part;
}

/** Whether the node's handle must repeat the request for each partition, so that it crosses threads only once. */
export function isInEveryPartition(request: Request): request is AtomicBatch {
  return request.code === atomicBatchCode && request.partition === everyPartition;
}
