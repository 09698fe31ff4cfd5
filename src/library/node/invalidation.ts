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

/** Removes all of the library's entries. Pass it through {@link forLevel}. */
export const clearEverything: Operation = operation(Code.invalidate, [], {
  flags: Invalidation.clearDatabase,
  values: [Buffer.of(0)],
});

/** The form of the invalidation that a cluster of this feature level understands. */
export function forLevel(part: Operation, featureLevel: number): Operation {
  return part.code === Code.invalidate && part.flags === Invalidation.clearDatabase
    ? clearOf(0, featureLevel)
    : part;
}

/** The node's handle repeats such a request for each partition, so that it crosses to the node's thread only once. */
export function isInEveryPartition(request: Request): request is AtomicBatch {
  return request.code === atomicBatchCode && request.partition === everyPartition;
}
