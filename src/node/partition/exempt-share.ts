/**
 * Entries that are exempt from eviction may fill only a share of a node's memory. Near that limit, a request that may add to
 * them runs under a savepoint and is rolled back if it did. So no operation has to predict its size, and overwrites that
 * add nothing still succeed.
 */

import { decodeHead } from "../../engine/keyspace/fragments.ts";
import { atomicBatchCode, Code, type Operation, type Request } from "../../engine/keyspace/operation.ts";
import { mayAdd, partsOf } from "../../engine/operations/execute.ts";
import { isExemptPut } from "../../engine/operations/types/entries.ts";
import { globOf } from "../../input/glob.ts";
import { clientKey } from "../../storage/databases.ts";
import type { ExemptKeys } from "../../storage/exemptions.ts";
import { Type } from "../../storage/extension.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { spanOf } from "../../storage/span.ts";

/** Fragments take about a tenth more than their members: keys, headers and room to grow. */
const fragmentFactor = 1.1;
/** The maximum overhead of an entry, excluding its key and value. */
const entryBytes = 96;

/** The keys that match one of the glob patterns, in any database; undefined if there are no patterns. */
export function exemptKeysOf(patterns: readonly string[]): ExemptKeys | undefined {
  if (patterns.length === 0) return undefined;
  const globs = patterns.map((pattern) => globOf(Buffer.from(pattern)));
  return {
    patterns,
    has({ buffer }) {
      const key = clientKey(buffer);
      return globs.some((matches) => matches(key));
    },
    fragmentBytes(type, head) {
      // A sorted set has its members twice: see `engine/keyspace/ranks.ts`.
      const times = type === Type.sortedSet ? 2 : 1;
      return Math.ceil(decodeHead(spanOf(head)).sizeBytes * times * fragmentFactor);
    },
  };
}

/**
 * Whether the request may add more than `roomBytes` of exempt entries, judging by its arguments. A command that stores more
 * than it is given, such as COPY, can exceed the share once.
 */
export function mayExceedShare(request: Request, store: PartitionStore, roomBytes: number): boolean {
  return givenBytes(request) > roomBytes && partsOf(request).some((part) => mayAddExempt(part, store));
}

function givenBytes(request: Request): number {
  let sizeBytes = 0;
  if (request.code === atomicBatchCode) {
    for (const part of request.parts) sizeBytes += givenBytes(part);
    return sizeBytes;
  }
  // A swap adds all staged data, whose size the arguments don't show.
  if (request.code === Code.swap) return Number.POSITIVE_INFINITY;
  const { keys, values } = request;
  for (let i = 0; i < keys.length; i++) sizeBytes += entryBytes + keys[i]!.length;
  for (let i = 0; i < values.length; i++) sizeBytes += values[i]!.length;
  return sizeBytes;
}

function mayAddExempt(operation: Operation, store: PartitionStore): boolean {
  // An expiry gives memory back later, so it is never refused.
  if (!mayAdd(operation) || operation.code === Code.hashExpire) return false;
  return isExemptPut(operation) || operation.keys.some((key) => store.isExempt(key));
}
