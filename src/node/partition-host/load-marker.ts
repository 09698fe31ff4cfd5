/**
 * A reserved record that a partition holds from before `onOwn` loads it until it is served. It is replicated and persisted
 * like any entry, so an owner that finds it knows that the load was interrupted.
 */
import { noBytes } from "../../engine/keyspace/limits.ts";
import { clearAll } from "../../engine/operations/databases.ts";
import { putOf } from "../../engine/operations/types/entries.ts";
import { prefixOf } from "../../storage/databases.ts";
import { Flag } from "../../storage/extension.ts";
import { keyOf } from "../../storage/span.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";

/** No client can name this key, because database 0 stores only the empty key with a prefix. */
export const markerKey: Buffer = Buffer.concat([prefixOf(0), Buffer.from("\xffloading", "latin1")]);

export function hasLoadMarker({ data: { store } }: OwnedPartition): boolean {
  const key = keyOf(markerKey);
  return store.access.refOf(store.hash(key), key) !== 0;
}

/** Discards what an earlier load has left, and marks the partition. */
export function beginLoad(owned: OwnedPartition): void {
  if (owned.data.store.size > 0) owned.apply(clearAll);
  owned.apply(putOf(markerKey, noBytes, { flags: Flag.pinned }));
  owned.isLoading = true;
}

/** Removes the marker before the partition is served. If this node hasn't loaded the entries, they are incomplete. */
export function endLoad(owned: OwnedPartition): void {
  if (!hasLoadMarker(owned)) return;
  if (!owned.isLoading) owned.apply(clearAll);
  owned.remove(keyOf(markerKey));
  owned.isLoading = false;
}
