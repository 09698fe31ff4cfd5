/** Stores without a limit, for tests that are about something else. */

import { systemRuntime } from "../../../src/base/runtime.ts";
import { Stores } from "../../../src/node/partition/stores.ts";
import { Flag } from "../../../src/storage/extension.ts";
import type { PartitionStore } from "../../../src/storage/partition-store.ts";

export function testStores(): Stores {
  return new Stores({
    runtime: systemRuntime,
    maxMemoryBytes: Number.POSITIVE_INFINITY,
    eviction: "s3-fifo",
  });
}

/** `key=value@expiry` of each entry, in the order of the keys. */
export function contentsOf(store: PartitionStore, withExtensions = true): string[] {
  const found: string[] = [];
  store.scan(0, Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY, (key, { value, expiresAtMs, flags }) => {
    found.push(`${key}=${withExtensions ? value : value.subarray(flags & Flag.length)}@${expiresAtMs}`);
  });
  return found.sort();
}
