/** Reads what a data folder remembers of its cluster, without changing the folder. */
import { readMapFile } from "../../disk/data-folder.ts";
import type { Disk } from "../../disk/disk.ts";
import { type DiskOwner, Identity } from "../../disk/identity.ts";
import type { SavedState } from "../../ring/partition-map/disks.ts";
import { decodeMap } from "../../ring/partition-map/map-wire.ts";

/** Throws DATA_DIR_FOREIGN, DATA_DIR_TOO_NEW and DATA_CORRUPT. */
export async function readSavedState(disk: Disk, owner: DiskOwner): Promise<SavedState> {
  const boots = await Identity.readBoots(disk, owner);
  const json = await readMapFile(disk);
  const map = json === undefined ? undefined : decodeMap(Buffer.from(JSON.stringify(json)));
  return { boots, map: map?.assignments.length === owner.partitions ? map : undefined };
}
