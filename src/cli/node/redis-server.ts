/** Starts the Redis server of a node that runs from the command line. */

import type { Runtime } from "../../base/runtime.ts";
import type { Address } from "../../net/addresses.ts";
import type { ServerTls } from "../../net/tls/secure-port.ts";
import type { NodeSlot } from "../../node/node-slot.ts";
import { defaultRedisLimits } from "../../redis/resp/limits.ts";
import type { RedisServer } from "../../redis/server/server.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Users } from "../../users/users.ts";
import type { Values } from "../args/options.ts";
import { allowsRemoteClients } from "./protected.ts";

export interface SharedResources {
  readonly clientsMax: number;
  readonly tls: ServerTls | undefined;
  readonly users: Users | undefined;
}

/** Returns undefined if --redis is off. `nth` is the port offset when one process runs several nodes. */
export async function openRedis(
  values: Values,
  runtime: Runtime,
  log: Log,
  slot: NodeSlot,
  { clientsMax, tls, users }: SharedResources,
  nth = 0,
): Promise<RedisServer | undefined> {
  const { redis, "redis-cluster": cluster } = values;
  if (redis === undefined) return undefined;
  // Imported on demand, so that a node without a Redis server starts faster.
  const [{ startRedisEndpoint }, { tlsServer }] = await Promise.all([
    import("../../redis/server/endpoint.ts"),
    import("../../redis/resp/socket-servers.ts"),
  ]);
  const above = ({ host, port }: Address): Address => ({ host, port: port === 0 ? 0 : port + nth });
  if (cluster === "auto" && nth === 0) {
    log.warn(
      { event: "redis-cluster-auto" },
      "with --redis-cluster auto, a cluster client that scans every node sees each key once per node: omit the option to give cluster clients their own port",
    );
  }
  return startRedisEndpoint(slot, {
    ...above(redis),
    log,
    runtime,
    ...(tls !== undefined && { createServer: tlsServer({ tls, runtime, log }) }),
    users,
    isInsecure: allowsRemoteClients(values),
    disableLua: values["disable-lua"],
    requestDeadlineMs: values["request-deadline"],
    scriptTimeoutMs: values["script-timeout"],
    notify: values.notify,
    ...(cluster === "" && { cluster: { host: redis.host } }),
    ...(typeof cluster === "object" && { cluster: above(cluster) }),
    ...((cluster === "always" || cluster === "auto") && { cluster }),
    limits: { clientsMax: Math.min(defaultRedisLimits.clientsMax, clientsMax) },
  });
}
