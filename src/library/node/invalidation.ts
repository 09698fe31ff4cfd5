/** The invalidation of all of the library's entries, whose form depends on the feature level. */
import {
  atomicBatchCode,
  Code,
  everyPartition,
  type Operation,
  operation,
  type Request,
} from "../../engine/keyspace/operation.ts";
import { clearOf } from "../../engine/operations/databases.ts";
import { Invalidation } from "../../storage/invalidations.ts";

/** Removes all of the library's entries. Pass it through {@link invalidationForLevel}. */
export const clearEverything: Operation = operation(Code.invalidate, [], {
  flags: Invalidation.clearDatabase,
  name: Buffer.of(0),
});

/** The form of the request that a cluster of this feature level understands. */
export function invalidationForLevel(request: Request, featureLevel: number): Request {
  if (request.code !== atomicBatchCode || request.partition !== everyPartition) return request;
  const parts = request.parts.map((part) =>
    part.code === Code.invalidate && part.flags === Invalidation.clearDatabase
      ? clearOf(0, featureLevel)
      : part,
  );
  return { ...request, parts };
}
