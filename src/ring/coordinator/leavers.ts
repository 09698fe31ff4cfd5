/**
 * Purges departed clients from memory and from the coordination store. Many clients have unique ids, so their
 * deletion markers would otherwise accumulate forever.
 */
import { messageOf } from "../../base/errors.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Membership } from "../membership/membership.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import { memberOf } from "../partition-map/partition-map.ts";

/**
 * How long a deletion marker is kept. A node that is disconnected from the store for longer may miss a
 * client's departure, and detects it in `ring/membership/mark-dead.ts`.
 */
const markerRetentionMs = 3_600_000;

export interface PurgeOptions {
  readonly log: Log;
  readonly membership: Pick<Membership, "bucket" | "view">;
  readonly mapStore: Pick<MapStore, "map">;
}

/**
 * Forgets nodes that left long ago and aren't in the map. With `purgesStore`, which only the coordinator sets,
 * also purges them from the store.
 */
export async function purgeDepartedNodes(
  { log, membership, mapStore }: PurgeOptions,
  purgesStore: boolean,
): Promise<void> {
  const isNamed = (id: string): boolean => memberOf(mapStore.map, id) !== undefined;
  const leavers = membership.view.forget(markerRetentionMs, isNamed);
  if (!purgesStore) return;
  try {
    for (const { key, revision } of leavers) await membership.bucket.forget(key, revision);
  } catch (error) {
    // The next coordinator will see the remaining deletion markers and purge them.
    const message = "cannot remove the records of departed clients from the coordination store";
    log.debug({ event: "forget-failed", error: messageOf(error) }, message);
  }
}
