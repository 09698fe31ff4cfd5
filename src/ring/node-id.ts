/** The id of a node that the application has not named. */
import { RingcacheError } from "../base/errors.ts";
import { machineName } from "../base/machine.ts";
import { type Runtime, systemRuntime } from "../base/runtime.ts";
import type { NodeConfig } from "../config/config.ts";
import type { Coordination } from "../coordination/coordination.ts";
import { silentLog } from "../telemetry/log.ts";
import { MapStore } from "./partition-map/map-store.ts";
import { readSettings } from "./partition-map/settings.ts";
import type { Startup } from "./startup.ts";

/** The host name with a random suffix. */
export function generateNodeId(): string {
  const host = machineName()
    .replace(/[^A-Za-z0-9_-]+/g, "-")
    .slice(0, 48);
  return `${host || "node"}-${systemRuntime.randomBytes(4).toString("hex")}`;
}

export interface UnnamedMember {
  /** `config.node` is the default ID. */
  readonly config: NodeConfig;
  readonly coordination: Coordination;
  readonly runtime: Runtime;
  readonly startup: Startup;
}

/**
 * The default id for the founder of a new cluster, and otherwise a generated one. In an existing cluster, an earlier holder
 * of the default id may come back although the partition map no longer lists it, as a paused process does.
 */
export async function unnamedMemberId({
  config,
  coordination,
  runtime,
  startup,
}: UnnamedMember): Promise<string> {
  const { node, partitions, platform } = config;
  const { bucket, exists } = await startup.until(coordination.name, async () => {
    const opened = await coordination.openBucket(`${platform}-ring`);
    return { bucket: opened, exists: (await readSettings(opened, platform, partitions)) !== undefined };
  });
  const mapStore = new MapStore({ bucket, partitions, runtime, log: silentLog, writer: "" });
  try {
    await startup.within("the partition map", mapStore.start());
    // Without a map, a cluster is still being created or waits to be restored from data folders.
    const isNew = mapStore.map.epoch === 0 && !exists && mapStore.recoveryRequest === undefined;
    return isNew ? node : generateNodeId();
  } finally {
    mapStore.close();
  }
}

/**
 * Starts a node with `options`. If they name no id and the default one is taken, starts it again with a generated id.
 * {@link unnamedMemberId} races with other processes: only the registration itself is atomic.
 */
export async function startWithFreeId<Options extends { readonly node?: string }, T>(
  options: Options,
  start: (options: Options) => Promise<T>,
): Promise<T> {
  try {
    return await start(options);
  } catch (error) {
    const isTaken = error instanceof RingcacheError && error.code === "NODE_ID_IN_USE";
    if (!isTaken || options.node !== undefined) throw error;
    return await start({ ...options, node: generateNodeId() });
  }
}
