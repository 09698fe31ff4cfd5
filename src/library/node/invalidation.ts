/** Invalidations, which have one operation for each partition. */
import {
  type AtomicBatch,
  atomicBatchCode,
  atomicBatchOf,
  Code,
  type Operation,
  operation,
  type Request,
} from "../../cache/keyspace/operation.ts";
import { clearOf } from "../../cache/operations/databases.ts";
import { Invalidation } from "../../storage/invalidations.ts";

/** No cluster has this partition. */
const everyPartition = 0xffff;

/** Removes all of the library's entries. Pass it through {@link forLevel}. */
export const clearEverything: Operation = operation(Code.invalidate, [], {
  flags: Invalidation.clearDatabase,
  values: [Buffer.of(0)],
});

/** The form of the invalidation that a cluster of this feature level understands. */
export function forLevel(part: Operation, featureLevel: number): Operation {
  return part.flags === Invalidation.clearDatabase ? clearOf(0, featureLevel) : part;
}

/**
 * A request that the node's handle repeats for each partition. Until the node has joined, the library doesn't know the
 * partitions, and waiting for them would let later calls overtake the invalidation.
 */
export function inEveryPartition(part: Operation): AtomicBatch {
  return atomicBatchOf([part], everyPartition);
}

export function isInEveryPartition(request: Request): request is AtomicBatch {
  return request.code === atomicBatchCode && request.partition === everyPartition;
}
