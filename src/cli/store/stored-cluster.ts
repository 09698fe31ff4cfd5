/** What a command reads from the coordination store before it joins. */
import type { Runtime } from "../../base/runtime.ts";
import { defaultNodeConfig, evictionPolicies, type NodeConfig } from "../../config/config.ts";
import type { Coordination } from "../../coordination/coordination.ts";
import { ringBucketOf } from "../../ring/join.ts";
import { decodeRecord } from "../../ring/membership/member-record.ts";
import { MapStore } from "../../ring/partition-map/map-store.ts";
import { livingMembers, type PartitionMap } from "../../ring/partition-map/partition-map.ts";
import { readSettings } from "../../ring/partition-map/settings.ts";
import type { Startup } from "../../ring/startup.ts";
import { silentLog } from "../../telemetry/log.ts";
import { CommandError } from "../args/command-error.ts";
import { unknownCluster } from "./with-store.ts";

export interface StoredCluster {
  readonly map: PartitionMap;
  /** As on the oldest member. A node's status reports its own values, so the command must adopt them. */
  readonly config: Pick<NodeConfig, "partitions" | "backups" | "eviction">;
}

/** Throws a {@link CommandError} unless the cluster exists and has a member, and the errors of `startup`. */
export async function readCluster(
  clusterName: string,
  coordination: Coordination,
  startup: Startup,
  runtime: Runtime,
): Promise<StoredCluster> {
  const { location, name } = coordination;
  const bucket = await ringBucketOf(clusterName, coordination, startup);
  const { partitions } = await startup.until(name, async () => {
    const settings = await readSettings(bucket, clusterName);
    if (settings === undefined) throw unknownCluster(clusterName, location);
    return settings;
  });
  const mapStore = new MapStore({ bucket, partitions, runtime, log: silentLog, writer: "" });
  await startup.within("the partition map", mapStore.start()).finally(() => mapStore.close());
  const { map } = mapStore;
  const [oldest] = livingMembers(map);
  if (oldest === undefined)
    throw new CommandError(`No member of cluster "${clusterName}" in ${location} is running.`, 1);
  const shared = await startup.until(name, async () => {
    const entry = await (await coordination.openBucket(`${clusterName}-members`)).get(oldest.id);
    return (entry && decodeRecord(entry.value).settings) ?? {};
  });
  const backups = Number(shared.backups ?? defaultNodeConfig.backups);
  const eviction = evictionPolicies.find((one) => one === shared.eviction) ?? defaultNodeConfig.eviction;
  return { map, config: { partitions, backups, eviction } };
}
