/** `ringcache detach`: gives a copy of a coordination store a cluster and a secret of its own. */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Bucket, Coordination } from "../../coordination/coordination.ts";
import { isClient } from "../membership/member-record.ts";
import { baseKeys } from "../partition-map/map-bases.ts";
import { memberOf } from "../partition-map/partition-map.ts";
import { replaceSecret, settingsKey } from "../partition-map/settings.ts";
import { removedMapKey } from "./request-recovery.ts";
import {
  entriesOf,
  openStoredCluster,
  recordsOf,
  renewedWithinLease,
  requireWritten,
} from "./stored-cluster.ts";

/**
 * Replaces the secret, and removes the partition map and the copied records. Nodes that keep trying to join may stay up.
 * Can be repeated after a failure. Throws COORDINATION_REFUSED if the cluster doesn't exist or a member is running on
 * this store, and the errors of the store.
 */
export async function detachStore(
  coordination: Coordination,
  clusterName: string,
  runtime: Runtime,
): Promise<void> {
  const { ring, members, readMap } = await openStoredCluster(coordination, clusterName, runtime);
  const records = await recordsOf(members);
  // Presence can't decide this: a folder's covers the whole machine, including the original's members.
  const renewed = await renewedWithinLease(members, records, runtime);
  const map = await readMap();
  const running = (await recordsOf(members)).filter(({ key, record }) => {
    const isMember = memberOf(map, key)?.incarnation === record.incarnation && !isClient(record);
    const isNew = !records.some((earlier) => earlier.key === key);
    return isMember && record.dead !== true && (isNew || renewed.includes(key));
  });
  if (running.length > 0) {
    throw new RingcacheError(
      "COORDINATION_REFUSED",
      `Nothing was changed, because members are running on this store: ${running.map(({ key }) => key).join(", ")}. Check that this is the copy's address. If it is, stop those nodes first.`,
    );
  }
  // A starting node must not see the old map with the new secret: it would take the original's members for dead. Their
  // records go last, because they keep it from founding a cluster meanwhile.
  const keys = (await entriesOf(ring)).map(({ key }) => key).filter((key) => key !== settingsKey);
  for (const key of [...keys, ...baseKeys, removedMapKey]) await remove(ring, key);
  requireWritten(await replaceSecret(ring, runtime, clusterName));
  for (const { key } of records) if (!renewed.includes(key)) await remove(members, key);
}

async function remove(bucket: Bucket, key: string): Promise<void> {
  const entry = await bucket.get(key);
  if (entry !== undefined) requireWritten(await bucket.remove(key, entry.revision));
}
