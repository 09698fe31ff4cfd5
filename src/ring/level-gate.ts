/**
 * Keeps this node apart from the releases that it can't run beside. Their clusters can still be resumed, and so can one
 * whose nodes have all been upgraded, but whose feature level hasn't risen yet. A node has no fallback for such a level,
 * so it raises the level before it serves.
 */
import { RingcacheError } from "../base/errors.ts";
import { type Runtime, sleep } from "../base/runtime.ts";
import type { NodeConfig } from "../config/config.ts";
import { oldestPeer, thisRelease } from "../config/release.ts";
import type { Bucket } from "../coordination/coordination.ts";
import type { Log } from "../telemetry/log.ts";
import { logRaisedLevel } from "./coordinator/upgrade.ts";
import { clockDriftMax } from "./membership/clocks.ts";
import { markDead } from "./membership/mark-dead.ts";
import { memberOfRecord } from "./membership/member-record.ts";
import type { MapStore } from "./partition-map/map-store.ts";
import {
  aboutOf,
  featureLevelOf,
  includes,
  isTooOld,
  type PartitionMap,
} from "./partition-map/partition-map.ts";
import { readRecords, type StoredRecord } from "./recovery/stored-cluster.ts";

export interface LevelGateOptions {
  readonly config: Pick<NodeConfig, "node" | "heartbeatMs" | "leaseMs">;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly members: Bucket;
  readonly mapStore: MapStore;
}

export const olderNodesStep = "the leases of an older release's nodes to expire";

export function hasOutdatedLevel(map: PartitionMap): boolean {
  return map.epoch > 0 && featureLevelOf(map) < oldestPeer.level;
}

/**
 * Marks the members and clients that are too old as dead, once each has been silent for its lease. Throws RELEASE_REFUSED
 * if one is running, and the store's errors. Only intervals that end in a successful read count as silence, because
 * nobody can renew during an outage.
 */
export async function fenceOlderNodes({
  config,
  runtime,
  members,
  mapStore,
}: LevelGateOptions): Promise<void> {
  const read = async (): Promise<StoredRecord[]> =>
    (await readRecords(members)).filter(({ record }) => record.dead !== true && isTooOld(record));
  let older = await read();
  const revisions = new Map(older.map(({ key, revision }) => [key, revision]));
  const leaseMs = older.reduce((ms, { record }) => Math.max(ms, record.leaseMs ?? 0), config.leaseMs);
  for (let silentMs = 0; older.length > 0 && !mapStore.isClosed; silentMs += config.heartbeatMs) {
    if (silentMs >= leaseMs * (1 + clockDriftMax))
      await Promise.all(older.map((seen) => markDead(members, memberOfRecord(seen.record), seen)));
    else await sleep(runtime, config.heartbeatMs);
    older = await read();
    const running = older.find(({ key, revision }) => revision > (revisions.get(key) ?? 0));
    if (running === undefined) continue;
    throw new RingcacheError(
      "RELEASE_REFUSED",
      `${config.node} can't join the cluster: ${running.key} runs ringcache ${aboutOf(running.record).release}, and ringcache ${thisRelease.release} runs only beside ${oldestPeer.release} or later. ` +
        `Stop all older nodes first, or upgrade them to ${oldestPeer.release}.`,
    );
  }
}

/**
 * Raises an outdated level to the lowest that this release supports. Does nothing while the map is being restored, which
 * may need this node to register first. Throws like {@link fenceOlderNodes}, and CLOSED.
 */
export async function raiseOutdatedLevel(options: LevelGateOptions): Promise<void> {
  const { log, mapStore } = options;
  while (hasOutdatedLevel(mapStore.map) && !mapStore.isRestoring) {
    const checked = mapStore.map;
    await fenceOlderNodes(options);
    await mapStore.publish((map) => {
      const hasOlderNewcomer = map.members.some((member) => isTooOld(member) && !includes(checked, member));
      if (hasOlderNewcomer || !hasOutdatedLevel(map)) return undefined;
      return { ...map, epoch: map.epoch + 1, featureLevel: oldestPeer.level };
    });
    logRaisedLevel(log, mapStore.map, checked);
  }
}
