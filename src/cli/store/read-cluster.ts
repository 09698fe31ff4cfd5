/** What a command reads from the coordination store before it joins. */

import type { Runtime } from "../../base/runtime.ts";
import { defaultNodeConfig, evictionPolicies, type NodeConfig } from "../../config/config.ts";
import type { Coordination } from "../../coordination/coordination.ts";
import { decodeRecord } from "../../ring/membership/member-record.ts";
import { livingMembers, type PartitionMap } from "../../ring/partition-map/partition-map.ts";
import { openStoredCluster } from "../../ring/recovery/stored-cluster.ts";
import type { Startup } from "../../ring/startup.ts";
import { CommandError } from "../args/command-error.ts";

export interface ClusterFacts {
  readonly map: PartitionMap;
  /** As on the oldest member. A node's status reports its own values, so the command must adopt them. */
  readonly config: Pick<NodeConfig, "partitions" | "backups" | "eviction">;
}

/** Throws COORDINATION_REFUSED if the cluster is unknown, a {@link CommandError} if it has no member, and the errors of `startup`. */
export async function readCluster(
  clusterName: string,
  coordination: Coordination,
  startup: Startup,
  runtime: Runtime,
): Promise<ClusterFacts> {
  const { location, name } = coordination;
  const { members, readMap } = await startup.until(name, () =>
    openStoredCluster(coordination, clusterName, runtime),
  );
  const map = await startup.within("the partition map", readMap());
  const [oldest] = livingMembers(map);
  if (oldest === undefined)
    throw new CommandError(`No member of cluster "${clusterName}" in ${location} is running.`, 1);
  const shared = await startup.until(name, async () => {
    const entry = await members.get(oldest.id);
    return (entry && decodeRecord(entry.value).settings) ?? {};
  });
  const backups = Number(shared.backups ?? defaultNodeConfig.backups);
  const eviction = evictionPolicies.find((one) => one === shared.eviction) ?? defaultNodeConfig.eviction;
  return { map, config: { partitions: map.assignments.length, backups, eviction } };
}
