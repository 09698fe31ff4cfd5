/** What the Redis commands INFO, CONFIG GET and MEMORY report about a node's storage. */
import type { EvictionPolicy, Fsync } from "../../config/config.ts";
import { type DatabaseSize, databaseCount } from "../../storage/databases.ts";
import type { DiskReading } from "../../telemetry/metrics/snapshot.ts";
import type { CountedParts } from "./snapshot.ts";

export interface StorageState {
  readonly eviction: EvictionPolicy;
  readonly peakBytes: number;
  /** Indexed by database number. Covers only the partitions that the node owns. */
  readonly databases: readonly DatabaseSize[];
  /** Undefined without a data folder. */
  readonly disk: (DiskReading & { readonly fsync: Fsync }) | undefined;
}

export function storageStateOf(
  { partitions, stores, persistence }: CountedParts,
  eviction: EvictionPolicy,
): StorageState {
  const databases = Array.from({ length: databaseCount }, () => ({ keys: 0, withTtl: 0 }));
  for (const {
    data: { store },
  } of partitions.all()) {
    for (let database = 0; database < (store.hasOtherDatabases ? databaseCount : 1); database++) {
      const { keys, withTtl } = store.sizeOf(database);
      databases[database]!.keys += keys;
      databases[database]!.withTtl += withTtl;
    }
  }
  const disk = persistence && { ...persistence.read(), fsync: persistence.fsync };
  return { eviction, peakBytes: stores.memory.peakBytes, databases, disk };
}
