/** Reads the node IDs and partition maps saved in a pool's data folders, and finds the folders that a map needs. */

import type { Runtime } from "../../base/runtime.ts";
import { type DiskOwner, storedNodeOf } from "../../disk/identity.ts";
import { PoolFolder } from "../../disk/pool-folder.ts";
import { readSavedState } from "../../node/persistence/saved-state.ts";
import { hasDisk } from "../../ring/partition-map/disks.ts";
import type { Member, PartitionMap } from "../../ring/partition-map/partition-map.ts";

export interface SurveyedFolder {
  readonly folder: PoolFolder;
  /** Undefined if no node has used the folder. */
  readonly node: string | undefined;
  readonly map: PartitionMap | undefined;
}

/** Reads all folders without changing them. Throws DATA_DIR_FOREIGN, DATA_DIR_TOO_NEW and DATA_CORRUPT. */
export async function survey(
  dir: string,
  cluster: Omit<DiskOwner, "node">,
  runtime: Runtime,
): Promise<SurveyedFolder[]> {
  const read = async (folder: PoolFolder): Promise<SurveyedFolder> => {
    const node = await storedNodeOf(folder.disk);
    const saved = node === undefined ? undefined : await readSavedState(folder.disk, { ...cluster, node });
    return { folder, node, map: saved?.map };
  };
  return await Promise.all((await PoolFolder.list(dir, runtime)).map(read));
}

/** The newest saved map, preferably of the cluster with that ID. */
export function newestMapOf(
  folders: readonly SurveyedFolder[],
  clusterId: string | undefined,
): PartitionMap | undefined {
  const maps = folders.flatMap(({ map }) => map ?? []).sort((a, b) => b.epoch - a.epoch);
  return maps.find(({ history }) => history?.id === clusterId) ?? maps[0];
}

/** The folders of the map's members, living or dead. The others are spares, whose nodes have left. */
export function foldersNeededBy(map: PartitionMap, folders: readonly SurveyedFolder[]): PoolFolder[] {
  return foldersOf(map.members.filter(hasDisk), folders);
}

export function foldersOf(members: readonly Member[], folders: readonly SurveyedFolder[]): PoolFolder[] {
  return folders.filter(({ node }) => members.some(({ id }) => id === node)).map(({ folder }) => folder);
}
