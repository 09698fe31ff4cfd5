/** `ringcache detach`: gives a copy of a coordination store a cluster and a secret of its own. */

import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Bucket, Coordination } from "../../coordination/coordination.ts";
import { presenceNameOf } from "../health/crash-detector.ts";
import { encodeRecord, isClient } from "../membership/member-record.ts";
import { baseKeys } from "../partition-map/map-bases.ts";
import { memberOf } from "../partition-map/partition-map.ts";
import { replaceSecret, settingsKey } from "../partition-map/settings.ts";
import { removedMapKey } from "./request-recovery.ts";
import {
  openStoredCluster,
  put,
  readEntries,
  readRecords,
  renewedWithinLease,
  requireWritten,
  type StoredRecord,
} from "./stored-cluster.ts";

const seekTimeoutMs = 2_000;

/**
 * Replaces the secret, removes the partition map and marks the copied records dead. Nodes that keep trying to join may
 * stay up. Can be repeated after a failure. Throws COORDINATION_REFUSED if the cluster doesn't exist or a member is
 * running on this store, and the errors of the store.
 */
export async function detachStore(
  coordination: Coordination,
  clusterName: string,
  runtime: Runtime,
): Promise<void> {
  const { ring, members, readMap } = await openStoredCluster(coordination, clusterName, runtime);
  const records = await readRecords(members);
  const renewed = await renewedWithinLease(members, records, runtime);
  const connected = await connectedAmong(records, coordination, clusterName);
  const map = await readMap();
  const running = (await readRecords(members)).filter(({ key, record }) => {
    const isMember = memberOf(map, key)?.incarnation === record.incarnation && !isClient(record);
    const isNew = !records.some((earlier) => earlier.key === key);
    return isMember && record.dead !== true && (isNew || renewed.includes(key) || connected.includes(key));
  });
  if (running.length > 0) {
    throw new RingcacheError(
      "COORDINATION_REFUSED",
      `Nothing was changed, because members are running on this store: ${running.map(({ key }) => key).join(", ")}. Check that this is the copy's address. If it is, stop those nodes first.`,
    );
  }
  // Remove the map before replacing the secret: a starting node that saw the old map with the new secret would take the
  // original's members for dead. Mark their records last, because live records keep it from founding a cluster.
  const keys = (await readEntries(ring)).map(({ key }) => key).filter((key) => key !== settingsKey);
  for (const key of [...keys, ...baseKeys, removedMapKey]) await remove(ring, key);
  requireWritten(await replaceSecret(ring, runtime, clusterName));
  // Mark members dead instead of deleting their records, which would say that their data is gone. This store may be the
  // original after all, with members that are cut off.
  for (const stored of records.filter(({ key }) => !renewed.includes(key))) {
    if (isClient(stored.record)) await remove(members, stored.key);
    else await put(members, stored.key, encodeRecord({ ...stored.record, dead: true }), stored);
  }
}

/** The nodes that still have a connection to the store, as paused ones do. */
async function connectedAmong(
  records: readonly StoredRecord[],
  coordination: Coordination,
  clusterName: string,
): Promise<string[]> {
  // A coordination folder reports presence for the whole machine, including the original cluster's members.
  if (coordination.endpoint.isLocal === true || coordination.mayLackPresence === true) return [];
  const presences = await Promise.all(
    records.map(({ record }) => coordination.seek(presenceNameOf(clusterName, record), seekTimeoutMs)),
  );
  return records.filter((_, i) => presences[i] !== "absent").map(({ key }) => key);
}

async function remove(bucket: Bucket, key: string): Promise<void> {
  const entry = await bucket.get(key);
  if (entry !== undefined) requireWritten(await bucket.remove(key, entry.revision));
}
