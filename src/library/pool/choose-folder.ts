/** Decides on which data folder a worker starts, and when. */

import type { Lock } from "../../disk/lock.ts";
import { PoolFolder } from "../../disk/pool-folder.ts";
import { type OpenMembership, ringBucketOf } from "../../ring/join.ts";
import { hasDisk } from "../../ring/partition-map/disks.ts";
import { MapStore } from "../../ring/partition-map/map-store.ts";
import { livingMembers, type PartitionMap } from "../../ring/partition-map/partition-map.ts";
import { readSettings } from "../../ring/partition-map/settings.ts";
import { precheckStart } from "../../ring/start-gate.ts";
import { silentLog } from "../../telemetry/log.ts";
import { foldersNeededBy, foldersOf, newestMapOf, type SurveyedFolder, survey } from "./survey.ts";

export interface LockedFolder {
  readonly folder: PoolFolder;
  readonly lock: Lock;
}

export interface ChosenFolder extends LockedFolder {
  /** The other folders that the cluster needs. */
  readonly others: readonly PoolFolder[];
}

interface PoolMaps {
  readonly folders: readonly SurveyedFolder[];
  /** The pool's newest map. */
  readonly saved: PartitionMap | undefined;
  /** The map in the coordination store. */
  stored(): PartitionMap | undefined;
}

/**
 * Prefers a free folder that the cluster needs, then one that another worker has adopted, then a spare, and only then
 * creates one. Throws the errors of {@link survey} and {@link precheckStart}.
 */
export async function chooseFolder(dir: string, membership: OpenMembership): Promise<ChosenFolder> {
  const { folders, saved, stored } = await withMaps(dir, membership, async (maps) => maps);
  // A folder without a map would join any cluster, so the pool's newest map decides for all workers.
  await precheckStart({ ...membership, log: silentLog, saved: { boots: [], map: saved } });
  const map = stored() ?? saved;
  const needed = map === undefined ? [] : foldersNeededBy(map, folders);
  const taken =
    (await lockFirst(needed, (folder) => folder.take())) ??
    (await lockFirst(needed, (folder) => folder.reclaim(() => membership.startup.isAborted)));
  if (taken !== undefined) return { ...taken, others: needed.filter((folder) => folder !== taken.folder) };
  // A spare folder from `createCache` may have the default node ID, which an unnamed node may have taken since.
  const unusable = foldersOf(
    map?.members.filter((member) => member.dead === "" && !hasDisk(member)) ?? [],
    folders,
  );
  const all = folders.map(({ folder }) => folder);
  const spare = await lockFirst(
    all.filter((folder) => !unusable.includes(folder)),
    (folder) => folder.take(),
  );
  return { ...(spare ?? (await createFolder(dir, all, membership))), others: [] };
}

/**
 * If the store has lost the partition map, only the nodes that are alive in the pool's newest map may restore it. Any
 * other node waits here, because it would found a new cluster or restore an outdated map.
 */
export function awaitRestoredMap(dir: string, membership: OpenMembership): Promise<void> {
  return withMaps(dir, membership, async ({ folders, saved, stored }) => {
    const living = saved === undefined ? [] : livingMembers(saved);
    if (living.some(({ id }) => id === membership.config.node) || foldersOf(living, folders).length === 0)
      return;
    await membership.startup.until("the other workers to restore the partition map", async () => stored());
  });
}

async function withMaps<T>(
  dir: string,
  membership: OpenMembership,
  use: (maps: PoolMaps) => Promise<T>,
): Promise<T> {
  const { config, coordination, runtime, startup } = membership;
  const { partitions, platform } = config;
  const folders = await survey(dir, config, runtime);
  const bucket = await ringBucketOf(platform, coordination, startup);
  await startup.until(coordination.name, () => readSettings(bucket, platform, partitions).then(() => true));
  const mapStore = new MapStore({ bucket, partitions, runtime, log: silentLog, writer: "" });
  try {
    await startup.within("the partition map", mapStore.start());
    const saved = newestMapOf(folders, mapStore.map.history?.id ?? mapStore.recoveryRequest?.cluster);
    return await use({ folders, saved, stored: () => (mapStore.map.epoch > 0 ? mapStore.map : undefined) });
  } finally {
    mapStore.close();
  }
}

async function createFolder(
  dir: string,
  folders: readonly PoolFolder[],
  { runtime }: OpenMembership,
): Promise<LockedFolder> {
  let taken: LockedFolder | undefined;
  for (let number = 2; taken === undefined; number++) {
    if (folders.some((folder) => folder.number === number)) continue;
    taken = await lockFirst([await PoolFolder.create(dir, number, runtime)], (folder) => folder.take());
  }
  return taken;
}

async function lockFirst(
  folders: readonly PoolFolder[],
  take: (folder: PoolFolder) => Promise<Lock | undefined>,
): Promise<LockedFolder | undefined> {
  for (const folder of folders) {
    const lock = await take(folder);
    if (lock !== undefined) return { folder, lock };
  }
  return undefined;
}
