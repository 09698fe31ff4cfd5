/** Applies {@link decideStart} to a starting node: waits, refuses with the remedy, or lets it pass. */

import { RingcacheError } from "../base/errors.ts";
import { type Runtime, sleep } from "../base/runtime.ts";
import type { NodeConfig } from "../config/config.ts";
import { clusterFlags } from "../coordination/cluster-flags.ts";
import type { Coordination } from "../coordination/coordination.ts";
import type { Log } from "../telemetry/log.ts";
import { type Conflict, decideStart } from "./decisions/start.ts";
import { fenceOlderNodes, hasOutdatedLevel, olderNodesStep } from "./level-gate.ts";
import type { SavedState } from "./partition-map/disks.ts";
import { MapStore } from "./partition-map/map-store.ts";
import { readSettings } from "./partition-map/settings.ts";
import { openMembers } from "./resources.ts";
import type { Startup } from "./startup.ts";

const pollMs = 100;
/**
 * How many lease periods a conflict may last before the start is refused. Other nodes need one to declare a member dead
 * and another to collect reports; the rest is margin.
 */
const waitLeases = 4;

export interface StartGateOptions {
  readonly config: NodeConfig;
  readonly coordination: Coordination;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly startup: Startup;
  readonly saved: SavedState | undefined;
}

/** Checks the store before the data folder is opened, so that a refused start leaves the folder unchanged. */
export async function precheckStart(options: StartGateOptions): Promise<void> {
  const { config, coordination, runtime, log, startup, saved } = options;
  if (saved?.map === undefined) return;
  const { platform, partitions } = config;
  const bucket = await startup.until(coordination.name, async () => {
    const opened = await coordination.openBucket(`${platform}-ring`);
    await readSettings(opened, platform, partitions);
    return opened;
  });
  const mapStore = new MapStore({ bucket, partitions, runtime, log, writer: "" });
  try {
    await passStartGate(mapStore, options);
    if (!hasOutdatedLevel(mapStore.map) || mapStore.isRestoring) return;
    await startup.until(olderNodesStep, async () => {
      await fenceOlderNodes({ ...options, mapStore, members: await openMembers(coordination, config) });
      return true;
    });
  } finally {
    mapStore.close();
  }
}

/**
 * Starts `mapStore` and waits for a decision. Throws DATA_DIR_FOREIGN, DATA_DIR_OUT_OF_SYNC and the errors of
 * `startup`.
 */
export async function passStartGate(mapStore: MapStore, options: StartGateOptions): Promise<void> {
  const { config, runtime, startup, saved } = options;
  await startup.within("the partition map", mapStore.start());
  const untilMs = runtime.monotonicMs() + Math.min(waitLeases * config.leaseMs, config.startTimeoutMs / 2);
  let unclaimed = saved?.map?.history?.id;
  for (;;) {
    const map = mapStore.map.epoch === 0 ? undefined : mapStore.map;
    const request = mapStore.recoveryRequest;
    const decision = decideStart({
      node: config.node,
      saved,
      map,
      request,
      hasWaited: runtime.monotonicMs() >= untilMs,
    });
    if (decision.action === "restore") mapStore.adoptFromDisk(saved!.map!);
    if (!("reason" in decision)) return;
    if (unclaimed !== undefined && (await startup.within("the partition map", mapStore.claim(unclaimed))))
      unclaimed = undefined;
    if (decision.reason === "nats-older") await mapStore.announce(config.node, saved!.map!);
    if (decision.action === "refuse") throw refusalOf(decision.reason, options);
    const what =
      decision.reason === "recovery-pending"
        ? `the nodes of cluster ${request?.cluster} to restore it from their data folders${correctionAdvice(saved, config.platform)}`
        : "a partition map that agrees with the data folder";
    await startup.within(what, sleep(runtime, pollMs));
  }
}

/** Advice on correcting a pending recovery request, in case the operator has mistyped the cluster ID. */
function correctionAdvice(saved: SavedState | undefined, clusterName: string): string {
  const own = saved?.map?.history?.id;
  const instead = own
    ? `, or \`ringcache recover --cluster ${own} --platform ${clusterName}\` for this folder's cluster`
    : "";
  return ` (if that request was a mistake, run \`ringcache recover --cancel --platform ${clusterName}\`${instead})`;
}

function refusalOf(reason: Conflict, { config, coordination, saved }: StartGateOptions): RingcacheError {
  const { name } = coordination;
  const command = `ringcache recover --cluster ${saved?.map?.history?.id} ${clusterFlags(config.platform, coordination)}`;
  const recover =
    coordination.isTemporary === true
      ? "restart the process and start the nodes that have data first, together"
      : `stop all nodes, run \`${command}\` and start them again`;
  const messages: Record<Conflict, string> = {
    "other-cluster": `The data folder belongs to a different cluster than the one in ${name}. To recover the folder's cluster, ${recover}. To join the current cluster instead, use an empty folder.`,
    "nats-older": `${name[0]!.toUpperCase()}${name.slice(1)} has an older partition map than the data folder; it may have been restored from a backup. To continue from the data folders, ${recover}.`,
    "folder-older": `The data folder is older than the one that ${config.node} last used, and partitions still depend on that one. Put it back, or start the other nodes first. To continue from the folders as they are, ${recover}.`,
  };
  return new RingcacheError(
    reason === "other-cluster" ? "DATA_DIR_FOREIGN" : "DATA_DIR_OUT_OF_SYNC",
    messages[reason],
  );
}
