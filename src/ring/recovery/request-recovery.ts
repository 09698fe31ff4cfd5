/** `ringcache recover --cluster`: makes the next start trust the data folders instead of the coordination store. */

import { RingcacheError } from "../../base/errors.ts";
import { type Runtime, systemRuntime } from "../../base/runtime.ts";
import { type Bucket, type Coordination, type Entry, quietPrefix } from "../../coordination/coordination.ts";
import { presenceNameOf } from "../health/crash-detector.ts";
import { isClient } from "../membership/member-record.ts";
import { readClaim } from "../partition-map/claim.ts";
import { mapKey } from "../partition-map/map-bases.ts";
import { newerMapKey } from "../partition-map/newer-map.ts";
import type { PartitionMap } from "../partition-map/partition-map.ts";
import {
  decodeRecoveryRequest,
  encodeRecoveryRequest,
  recoveryKey,
} from "../partition-map/recovery-request.ts";
import {
  put,
  readRecords,
  renewedWithinLease,
  requireWritten,
  type StoredRecord,
  tryDecode,
} from "./stored-cluster.ts";

const seekTimeoutMs = 2_000;
/** The stored map that the latest request removed. Its base stays in place until another map is published. */
export const removedMapKey: string = `${quietPrefix}removed-table`;

/**
 * Throws COORDINATION_REFUSED unless the store shows that the cluster id belongs to this `--platform`. A
 * request for any other id would recover nothing, and keep the nodes from starting.
 */
export async function requireKnownCluster(
  coordination: Coordination,
  clusterName: string,
  cluster: string,
): Promise<void> {
  const ring = await coordination.openBucket(`${clusterName}-ring`);
  if (storedMapIn(await ring.get(mapKey))?.history?.id === cluster) return;
  const request = decodeRecoveryRequest((await ring.get(recoveryKey))?.value);
  if (request?.cluster === cluster || request?.replaces === cluster) return;
  if ((await readClaim(ring, cluster)) !== undefined) return;
  throw new RingcacheError(
    "COORDINATION_REFUSED",
    `No node of platform "${clusterName}" has reported cluster ${cluster} to this store, so nothing was changed. Check the id, --platform and the store's address against the message of the node. If the node hasn't been started on this store, add --force.`,
  );
}

/**
 * Removes the partition map and the member records, and records which cluster is to be restored. Touches no cache data,
 * and can be repeated after a failure. Throws COORDINATION_REFUSED while a member is running, and the errors of the
 * store.
 */
export async function requestRecovery(
  coordination: Coordination,
  clusterName: string,
  cluster: string,
  runtime: Runtime = systemRuntime,
): Promise<void> {
  const ring = await coordination.openBucket(`${clusterName}-ring`);
  const members = await coordination.openBucket(`${clusterName}-members`);
  const records = await requireStopped(coordination, clusterName, members, runtime);
  const [map, before] = [await ring.get(mapKey), await ring.get(recoveryKey)];
  const partitionMap = storedMapIn(map);
  const earlier = decodeRecoveryRequest(before?.value);
  const isPending = map === undefined || hasSameValue(map, await ring.get(removedMapKey));
  const request = encodeRecoveryRequest({
    cluster,
    replaces: partitionMap?.history?.id ?? earlier?.replaces ?? "",
    epoch: Math.max(partitionMap?.epoch ?? 0, earlier?.epoch ?? 0),
    tokenBase: Math.max(partitionMap?.tokenBase ?? 0, earlier?.tokenBase ?? 0) || undefined,
    previous: isPending ? earlier?.previous : earlier && { ...earlier, previous: undefined },
  });
  if (map !== undefined) await put(ring, removedMapKey, map.value, await ring.get(removedMapKey));
  for (const { key, revision } of records) requireWritten(await members.remove(key, revision));
  await put(ring, recoveryKey, request, before);
  const newer = await ring.get(newerMapKey);
  if (newer !== undefined) requireWritten(await ring.remove(newerMapKey, newer.revision));
  // Remove the map last: a node that found neither a map nor the request would found a new cluster.
  if (map !== undefined) requireWritten(await ring.remove(mapKey, map.revision));
}

/**
 * Withdraws a request that no node has executed, and restores the map that it removed. Returns the requested cluster,
 * or undefined if no request is pending. Throws as {@link requestRecovery}, and can be repeated like it.
 */
export async function cancelRecovery(
  coordination: Coordination,
  clusterName: string,
  runtime: Runtime = systemRuntime,
): Promise<string | undefined> {
  const ring = await coordination.openBucket(`${clusterName}-ring`);
  const stored = await ring.get(recoveryKey);
  const [map, removed] = [await ring.get(mapKey), await ring.get(removedMapKey)];
  const request = decodeRecoveryRequest(stored?.value);
  if (request === undefined || (map !== undefined && !hasSameValue(map, removed))) return undefined;
  await requireStopped(
    coordination,
    clusterName,
    await coordination.openBucket(`${clusterName}-members`),
    runtime,
  );
  // Restore the map first: a node that found neither a map nor the request would found a new cluster.
  if (map === undefined && removed !== undefined) requireWritten(await ring.create(mapKey, removed.value));
  if (request.previous === undefined) requireWritten(await ring.remove(recoveryKey, stored!.revision));
  else await put(ring, recoveryKey, encodeRecoveryRequest(request.previous), stored);
  if (removed !== undefined) requireWritten(await ring.remove(removedMapKey, removed.revision));
  return request.cluster;
}

/** Throws COORDINATION_REFUSED if a member may still be running. Otherwise returns the members' records. */
async function requireStopped(
  coordination: Coordination,
  clusterName: string,
  members: Bucket,
  runtime: Runtime,
): Promise<StoredRecord[]> {
  const records = (await readRecords(members)).filter(({ record }) => !isClient(record));
  let running: string[] = [];
  const undecided: StoredRecord[] = [];
  for (const stored of records) {
    const presence = await coordination.seek(presenceNameOf(clusterName, stored.record), seekTimeoutMs);
    if (presence === "unknown" && coordination.mayLackPresence === true) undecided.push(stored);
    else if (presence !== "absent") running.push(stored.record.id);
  }
  if (running.length === 0) running = await renewedWithinLease(members, undecided, runtime);
  if (running.length === 0) return records;
  throw new RingcacheError(
    "COORDINATION_REFUSED",
    `Stop all nodes first. Still running: ${running.join(", ")}.`,
  );
}

/** Parses a stored map for its epoch and history. Needs no base, because a delta has both fields too. */
function storedMapIn(entry: Entry | undefined): Partial<PartitionMap> | undefined {
  return tryDecode<Partial<PartitionMap>>(entry, (value) => JSON.parse(Buffer.from(value).toString("utf8")));
}

function hasSameValue(entry: Entry, other: Entry | undefined): boolean {
  return other !== undefined && Buffer.compare(entry.value, other.value) === 0;
}
