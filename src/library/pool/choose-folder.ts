/** Chooses and locks a starting worker's data folder. */
import type { Lock } from "../../disk/lock.ts";
import { PoolFolder } from "../../disk/pool-folder.ts";
import { type OpenMembership, ringBucketOf } from "../../ring/join.ts";
import { MapStore } from "../../ring/partition-map/map-store.ts";
import { readSettings } from "../../ring/partition-map/settings.ts";
import { precheckStart } from "../../ring/start-gate.ts";
import { silentLog } from "../../telemetry/log.ts";
import { neededBy, newestMapOf, survey } from "./survey.ts";

export interface LockedFolder {
  readonly folder: PoolFolder;
  readonly lock: Lock;
}

export interface ChosenFolder extends LockedFolder {
  /** The other folders that the cluster needs. */
  readonly others: readonly PoolFolder[];
}

/**
 * Prefers a free folder that the cluster needs, then one that another worker has adopted, then a spare, and only then
 * creates one. Throws the errors of {@link survey} and {@link precheckStart}.
 */
export async function chooseFolder(dir: string, membership: OpenMembership): Promise<ChosenFolder> {
  const { config, coordination, runtime, startup } = membership;
  const { partitions, platform } = config;
  const folders = await survey(dir, config, runtime);
  const bucket = await ringBucketOf(platform, coordination, startup);
  await startup.until(coordination.name, () => readSettings(bucket, platform, partitions).then(() => true));
  const mapStore = new MapStore({ bucket, partitions, runtime, log: silentLog, writer: "" });
  try {
    await startup.within("the partition map", mapStore.start());
    const hasMap = (): boolean => mapStore.map.epoch > 0;
    const saved = newestMapOf(folders, mapStore.map.history?.id ?? mapStore.recoveryRequest?.cluster);
    // A folder without a map would join any cluster, so the pool's newest map decides for all workers.
    await precheckStart({ ...membership, log: silentLog, saved: { boots: [], map: saved } });
    const needed = neededBy(hasMap() ? mapStore.map : (saved ?? mapStore.map), folders);
    const taken =
      (await first(needed, (folder) => folder.take())) ??
      (await first(needed, (folder) => folder.reclaim(() => startup.isAborted)));
    if (taken !== undefined) return { ...taken, others: needed.filter((folder) => folder !== taken.folder) };
    // A node on any other folder would found a new cluster, or restore an outdated map.
    if (needed.length > 0)
      await startup.until(
        "the other workers to restore the partition map",
        async () => hasMap() || undefined,
      );
    return {
      ...(await takeAny(
        dir,
        folders.map(({ folder }) => folder),
        membership,
      )),
      others: [],
    };
  } finally {
    mapStore.close();
  }
}

async function takeAny(
  dir: string,
  folders: readonly PoolFolder[],
  { runtime }: OpenMembership,
): Promise<LockedFolder> {
  let taken = await first(folders, (folder) => folder.take());
  for (let number = 2; taken === undefined; number++) {
    if (folders.some((folder) => folder.number === number)) continue;
    taken = await first([await PoolFolder.create(dir, number, runtime)], (folder) => folder.take());
  }
  return taken;
}

async function first(
  folders: readonly PoolFolder[],
  take: (folder: PoolFolder) => Promise<Lock | undefined>,
): Promise<LockedFolder | undefined> {
  for (const folder of folders) {
    const lock = await take(folder);
    if (lock !== undefined) return { folder, lock };
  }
  return undefined;
}
