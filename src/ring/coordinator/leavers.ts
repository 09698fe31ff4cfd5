/** Clients come and go, many of them under names of their own: nothing is to be left of them for good, neither here nor in the store. */
import { messageOf } from "../../base/errors.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Membership } from "../membership/membership.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import { memberOf } from "../partition-map/partition-map.ts";

/** A node that hears nothing from the store for longer may miss that a client has left, and finds out by itself: see `ring/membership/mark-dead.ts`. */
const keptMs = 3_600_000;

export interface LeaversOptions {
  readonly log: Log;
  readonly membership: Pick<Membership, "bucket" | "sightings">;
  readonly tables: Pick<MapStore, "table">;
}

/** Forgets those who left long ago, and whom no table names. `tidies`: this node clears the store of them, too; one does. */
export async function forgetLeavers(
  { log, membership, tables }: LeaversOptions,
  tidies: boolean,
): Promise<void> {
  const isNamed = (id: string): boolean => memberOf(tables.table, id) !== undefined;
  const leavers = membership.sightings.forget(keptMs, isNamed);
  if (!tidies) return;
  try {
    for (const { key, revision } of leavers) await membership.bucket.forget(key, revision);
  } catch (error) {
    // The next node to coordinate sees them anew.
    const message = "cannot remove the records of departed clients from the coordination store";
    log.debug({ event: "forget-failed", error: messageOf(error) }, message);
  }
}
