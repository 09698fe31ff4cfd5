/** Writes that are atomic with their preconditions and report the new ETag. */

import { RingcacheError } from "../../base/errors.ts";
import type { OperationOf, SuccessesOf } from "../../engine/keyspace/operation.ts";
import { atomicBatchOf, Code, type Operation, ofKey, operation } from "../../engine/keyspace/operation.ts";
import { kindOf } from "../../engine/operations/execute.ts";
import { storedOf } from "../../engine/operations/types/entries.ts";
import { isFailure, type Result } from "../../engine/results/result.ts";
import { isTuple } from "../../engine/results/tuple.ts";
import type { CacheService } from "../../node/cache-service.ts";
import { etagOf, failedHeader, type Preconditions, preconditionFailed } from "../connection/preconditions.ts";

/** A retry happens only after a concurrent write that leaves the preconditions true. */
const attemptsMax = 16;

type Write = OperationOf<"set" | "put" | "delete">;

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
  writeOf: (condition?: "present") => Write,
): Promise<Written> {
  const { ifMatch, ifNoneMatch } = preconditions;
  if (ifNoneMatch !== undefined || typeof ifMatch === "object")
    return await writeGuarded(service, key, preconditions, writeOf());
  // `If-Match: *` holds for any version, so a guard would only make it lose races.
  const write = writeOf(ifMatch && "present");
  const { node, results } = await execute(service, [write, ofKey(Code.version, key)], write);
  const [result, version] = results;
  if (ifMatch === "*" && !(isTuple(result) ? storedOf(result).stored : result === 1))
    throw preconditionFailed("If-Match");
  return { result, etag: etagOf(service, version), node };
}

async function writeGuarded(
  service: CacheService,
  key: Buffer,
  preconditions: Preconditions,
  write: Write,
): Promise<Written> {
  const readVersion = ofKey(Code.version, key);
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const [before] = (await execute(service, [readVersion])).results;
    const failed = failedHeader(preconditions, etagOf(service, before));
    if (failed !== undefined) throw preconditionFailed(failed);
    const guard = operation(Code.guard, [key], { versions: before });
    const { node, results } = await execute(service, [guard, write, readVersion], write);
    const [held, result, after] = results;
    if (held === 1) return { result, etag: etagOf(service, after), node };
  }
  throw new RingcacheError("OVERLOADED", "The entry changes too often to check the precondition; try again.");
}

/** Executes the operations atomically. With `write`, metrics count them as that operation. Rejects if one of them fails. */
function execute<const Parts extends readonly Operation[]>(
  service: CacheService,
  parts: Parts,
  write?: Operation,
): Promise<{ node: string; results: SuccessesOf<Parts> }> {
  return new Promise((resolve, reject) => {
    service.execute(
      { ...atomicBatchOf(parts), ...(write && { kind: kindOf(write) }) },
      (error, results, node) => {
        if (error !== undefined) return reject(error);
        const failed = results.find(isFailure);
        if (failed === undefined) resolve({ node, results: results as SuccessesOf<Parts> });
        else reject(new RingcacheError("FIELD_INVALID", failed.failure));
      },
    );
  });
}
