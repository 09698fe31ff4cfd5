/** Writes that are atomic with their preconditions and report the new ETag. */

import { RingcacheError } from "../../base/errors.ts";
import {
  type AtomicBatch,
  atomicBatchOf,
  Code,
  type Operation,
  ofKey,
  operation,
} from "../../engine/keyspace/operation.ts";
import { kindOf } from "../../engine/operations/execute.ts";
import { storedOf } from "../../engine/operations/types/entries.ts";
import { isFailure, type Result } from "../../engine/results/result.ts";
import type { CacheService } from "../../node/cache-service.ts";
import { etagOf, failedHeader, type Preconditions, preconditionFailed } from "../connection/preconditions.ts";

/** A retry happens only after a concurrent write that leaves the preconditions true. */
const attemptsMax = 16;

export interface Written {
  readonly result: Result;
  readonly etag: string | undefined;
  readonly node: string;
}

/**
 * `writeOf("present")` must be a put or a delete that affects only an existing entry. Throws
 * PRECONDITION_FAILED and the cache service's errors.
 */
export async function writeVersioned(
  service: CacheService,
  key: Buffer,
  preconditions: Preconditions,
  writeOf: (condition?: "present") => Operation,
): Promise<Written> {
  const { ifMatch, ifNoneMatch } = preconditions;
  if (ifNoneMatch !== undefined || typeof ifMatch === "object")
    return await writeGuarded(service, key, preconditions, writeOf());
  // `If-Match: *` holds for any version, so a guard would only make it lose races.
  const write = writeOf(ifMatch && "present");
  const [node, result = null, version] = await execute(service, {
    ...atomicBatchOf([write, ofKey(Code.version, key)]),
    kind: kindOf(write),
  });
  if (ifMatch === "*" && !(write.code === Code.delete ? result === 1 : storedOf(result).stored))
    throw preconditionFailed("If-Match");
  return { result, etag: etagOf(service, version!), node };
}

async function writeGuarded(
  service: CacheService,
  key: Buffer,
  preconditions: Preconditions,
  write: Operation,
): Promise<Written> {
  const readVersion = ofKey(Code.version, key);
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const [, before] = await execute(service, atomicBatchOf([readVersion]));
    const failed = failedHeader(preconditions, etagOf(service, before!));
    if (failed !== undefined) throw preconditionFailed(failed);
    const guard = operation(Code.guard, [key], { versions: before as number[] });
    const [node, held, result = null, after] = await execute(service, {
      ...atomicBatchOf([guard, write, readVersion]),
      kind: kindOf(write),
    });
    if (held === 1) return { result, etag: etagOf(service, after!), node };
  }
  throw new RingcacheError("OVERLOADED", "The entry changes too often to check the precondition; try again.");
}

function execute(service: CacheService, batch: AtomicBatch): Promise<[node: string, ...results: Result[]]> {
  return new Promise((resolve, reject) => {
    service.execute(batch, (error, results, node) => {
      if (error !== undefined) return reject(error);
      const failed = (results as Result[]).find(isFailure);
      if (failed === undefined) resolve([node, ...(results as Result[])]);
      else reject(new RingcacheError("FIELD_INVALID", failed.failure));
    });
  });
}
