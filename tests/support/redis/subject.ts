/**
 * The server under test for `tests/redis`: three ringcache processes, each with a Redis server. Set
 * `REDIS_SUBJECT=redis-server` to validate the tests themselves against real Redis.
 */

import { Cluster, type NodeProcess, settled } from "../processes/node-process.ts";
import { startNatsServer } from "../servers/nats.ts";
import { startRedisCluster, startRedisServer } from "../servers/redis.ts";

export interface RedisSubject {
  readonly kind: "ringcache" | "redis-server";
  /** Ports for non-cluster clients. All three serve the same data. */
  readonly ports: readonly [number, number, number];
  /** Ports for Redis Cluster clients. */
  readonly clusterPorts: readonly [number, number, number];
  end(): Promise<void>;
}

/** Three serving nodes that hold all partitions between them. */
export interface RedisNodes extends RedisSubject {
  readonly cluster: Cluster;
  readonly nodes: readonly [NodeProcess, NodeProcess, NodeProcess];
}

/** `args` are additional command-line arguments for the nodes. */
export function startRedisSubject(args: readonly string[] = []): Promise<RedisSubject> {
  const kind = process.env.REDIS_SUBJECT || "ringcache";
  if (kind === "redis-server") return startRealRedis();
  if (kind === "ringcache") return startRedisNodes(args);
  throw new Error(`REDIS_SUBJECT is "${kind}", not "ringcache" or "redis-server"`);
}

async function startRealRedis(): Promise<RedisSubject> {
  const [single, cluster] = await Promise.all([startRedisServer(), startRedisCluster()]);
  const [first, second, third] = cluster.ports;
  return {
    kind: "redis-server",
    ports: [single.port, single.port, single.port],
    clusterPorts: [first!, second!, third!],
    async end() {
      await Promise.all([single.stop(), cluster.stop()]);
    },
  };
}

/** A Redis port from the node's `serving` log line. */
export function redisPort(node: NodeProcess, api: "redis" | "redisCluster" = "redis"): number {
  const address = node.events("serving")[0]?.[api];
  if (typeof address !== "string") throw new Error(`${node.id} reported no Redis address`);
  return Number(address.slice(address.lastIndexOf(":") + 1));
}

export async function startRedisNodes(args: readonly string[] = []): Promise<RedisNodes> {
  const nats = await startNatsServer();
  const cluster = new Cluster(nats.url, ["--redis", "127.0.0.1:0", ...args]);
  const end = async (): Promise<void> => {
    await cluster.end();
    await nats.stop();
  };
  try {
    const nodes = [
      cluster.spawn("node-1"),
      cluster.spawn("node-2"),
      cluster.spawn("node-3"),
    ] as const satisfies readonly NodeProcess[];
    for (const node of nodes) await node.serving();
    await settled(nodes);
    const [one, two, three] = nodes;
    return {
      kind: "ringcache",
      ports: [redisPort(one), redisPort(two), redisPort(three)],
      clusterPorts: [one, two, three].map((node) => redisPort(node, "redisCluster")) as [
        number,
        number,
        number,
      ],
      ...{ cluster, nodes, end },
    };
  } catch (error) {
    await end();
    throw error;
  }
}
