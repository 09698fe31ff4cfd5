/** Reports a key's location, size and remaining TTL, without returning its value or counting as a use of it. */

import { atomicBatchOf, Code, ofKey } from "../engine/keyspace/operation.ts";
import { isFailure } from "../engine/results/result.ts";
import { inspectTuple } from "../engine/results/tuples.ts";
import { slotOf } from "../ring/partition-map/slots.ts";
import type { Ring } from "../ring/ring.ts";
import type { CacheService, LookedUp } from "./cache-service.ts";

export interface LookUpOptions {
  readonly ring: Ring;
  readonly execute: CacheService["execute"];
}

/** Calls `done` once. Fails with the same errors as a read. */
export function lookUp({ ring, execute }: LookUpOptions, key: Buffer, done: LookedUp): void {
  execute(atomicBatchOf([ofKey(Code.expiry, key), ofKey(Code.inspect, key)]), (error, results) => {
    if (error !== undefined) return done(error, undefined);
    const [expiry, inspected] = results;
    // A reserved key fails, and is missing to clients.
    const sizes = inspected === null || isFailure(inspected) ? null : inspectTuple.decode(inspected);
    const partition = ring.partitionFor(key);
    const assignment = ring.map.assignments[partition];
    done(undefined, {
      slot: slotOf(key),
      partition,
      owner: assignment?.owner ?? "",
      backups: assignment?.replicas ?? [],
      incoming: assignment?.incoming ?? "",
      found: sizes !== null,
      ttl_seconds: typeof expiry === "number" && expiry > 0 ? expiry / 1000 : null,
      value_bytes: sizes?.valueBytes ?? null,
      memory_bytes: sizes?.memoryBytes ?? null,
    });
  });
}
