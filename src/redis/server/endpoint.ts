/** Assembles a node's Redis server, for the command line and the library alike. */
import type { NodeSlot } from "../../node/node-slot.ts";
import { defaultRedisLimits, defaultScriptTimeoutMs, type RedisLimits } from "../resp/limits.ts";
import { type RedisOptions, type RedisServer, startRedis } from "./server.ts";

export interface EndpointOptions
  extends Omit<RedisOptions, "service" | "ring" | "budget" | "scriptTimeoutMs"> {
  /** The node's request deadline, from which the server's timeouts are derived. */
  readonly requestDeadlineMs: number;
  /** Default: {@link defaultScriptTimeoutMs}. */
  readonly scriptTimeoutMs?: number | undefined;
  readonly limits?: Partial<Pick<RedisLimits, "clientsMax" | "closeGraceMs">>;
}

/** The slot's `nodeOptions` are complete when this returns, even before the port is open. Throws PORT_UNUSABLE. */
export async function startRedisEndpoint(slot: NodeSlot, options: EndpointOptions): Promise<RedisServer> {
  const { scriptTimeoutMs, closeTimeoutMs } = timeoutsOf(options);
  const server = await startRedis({
    ...options,
    service: slot.redis,
    ring: () => slot.node?.ring,
    budget: slot.budget,
    scriptTimeoutMs,
    limits: { ...options.limits, closeTimeoutMs },
  });
  slot.http.redisPort = server.port;
  return server;
}

function timeoutsOf({
  requestDeadlineMs,
  scriptTimeoutMs = defaultScriptTimeoutMs(requestDeadlineMs),
}: EndpointOptions) {
  // Long enough to answer every command that was accepted before the server closes, if only with a timeout.
  const closeTimeoutMs = Math.max(requestDeadlineMs, scriptTimeoutMs) + defaultRedisLimits.closeTimeoutMs;
  return { scriptTimeoutMs, closeTimeoutMs };
}
