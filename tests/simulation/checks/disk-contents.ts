/** Reads a simulated data folder as a later start or `ringcache restore` would. */

import { BackupReader } from "../../../src/disk/backup-file.ts";
import { Recovery } from "../../../src/disk/recovery.ts";
import { SavedPartitions } from "../../../src/node/persistence/saved-partitions.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import { contentsOf, testStores } from "../../support/node/stores.ts";
import type { SimDisk } from "../fakes/sim-disk.ts";
import { Simulation } from "../fakes/sim-runtime.ts";

export function atticFilesOf(disk: SimDisk): string[] {
  return [...disk.names.keys()].filter((path) => path.startsWith("attic/"));
}

/** `key=value@expiry` of every entry in its partitions and its attic. The disk is left untouched. */
export async function entriesOn(disk: SimDisk, partitions: number): Promise<string[]> {
  if (!disk.names.has("identity.state")) return [];
  const mark = Number.parseInt(
    JSON.parse(disk.content("identity.state").toString()).content.disk.slice(0, 8),
    16,
  );
  const sim = new Simulation(1);
  const stores = testStores();
  const loader = new SavedPartitions(stores);
  const mounted = disk.snapshot().mount(sim.node("reader").runtime);
  const recovery = new Recovery({
    disk: mounted,
    log: silentLog,
    mark,
    partitions,
    loader,
    nowMs: 0,
    reading() {},
    async preserve() {},
  });
  await sim.settle(recovery.read(), 60_000);
  const entries = [...loader.replicas.values()].flatMap(({ store }) => contentsOf(store, false));
  for (const path of atticFilesOf(disk).filter((name) => !name.endsWith(".log"))) {
    const [store, bytes] = [stores.create(), disk.content(path)];
    const reader = new BackupReader(path, {
      begin() {},
      partition() {},
      image: (image) => store.apply(image),
    });
    await reader.read({ read: async (into, from) => bytes.copy(into, 0, from) });
    entries.push(...contentsOf(store, false));
  }
  return entries;
}
