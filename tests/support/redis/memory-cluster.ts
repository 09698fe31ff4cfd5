/** Real nodes in this process, each with a Redis server, and ioredis clients for them. */

import { Redis } from "ioredis";
import { systemRuntime as runtime } from "../../../src/base/runtime.ts";
import { defaultNodeConfig, type NodeConfig } from "../../../src/config/config.ts";
import { MemoryCoordination, MemoryStore } from "../../../src/coordination/memory.ts";
import { Cache } from "../../../src/library/cache.ts";
import { Codec } from "../../../src/library/encoding/codec.ts";
import { DirectNode } from "../../../src/library/node/direct-node.ts";
import { Host } from "../../../src/library/requests/host.ts";
import { CacheNode } from "../../../src/node/node.ts";
import { ServiceSlot } from "../../../src/node/service-slot.ts";
import { MemoryTransport } from "../../../src/peers/memory-transport.ts";
import { type RedisServer, startRedis } from "../../../src/redis/server/server.ts";
import { silentLog as log } from "../../../src/telemetry/log.ts";
import { Via } from "../../../src/telemetry/metrics/operations.ts";
import type { Spans } from "../../../src/telemetry/tracing.ts";

interface ClusterOptions {
  readonly spans?: Spans | undefined;
  /** The default is far above what a busy machine needs. */
  readonly scriptTimeoutMs?: number;
}

export class MemoryCluster {
  readonly nodes: CacheNode[] = [];
  readonly servers: RedisServer[] = [];
  readonly #config: Partial<NodeConfig>;
  readonly #store = new MemoryStore(runtime);
  readonly #transport = new MemoryTransport(runtime);
  readonly #clients: Redis[] = [];
  #spans: Spans | undefined;
  #scriptTimeoutMs = 0;

  static async start(
    config: Partial<NodeConfig> = {},
    size = 3,
    { spans, scriptTimeoutMs = 120_000 }: ClusterOptions = {},
  ): Promise<MemoryCluster> {
    const cluster = new MemoryCluster(config);
    cluster.#spans = spans;
    cluster.#scriptTimeoutMs = scriptTimeoutMs;
    for (let i = 0; i < size; i++) await cluster.join();
    return cluster;
  }

  private constructor(config: Partial<NodeConfig>) {
    this.#config = config;
  }

  /** Resolves when the new node has its share of the partitions. */
  async join(): Promise<CacheNode> {
    const id = `node-${this.nodes.length + 1}`;
    const node = await CacheNode.start({
      config: { ...defaultNodeConfig, node: id, peerHost: id, advertiseHost: id, ...this.#config },
      spans: this.#spans,
      coordination: new MemoryCoordination(this.#store),
      transport: this.#transport,
      runtime,
      log,
    });
    this.nodes.push(node);
    const service = new ServiceSlot(id, Via.redis);
    service.attach(node);
    this.servers.push(
      await startRedis({
        host: "127.0.0.1",
        port: 0,
        service,
        ring: () => node.ring,
        log,
        runtime,
        scriptTimeoutMs: this.#scriptTimeoutMs,
      }),
    );
    await node.whenReady();
    return node;
  }

  /** The library of the node with that index. */
  cache(index = 0): Cache {
    return new Cache(
      new Host(new DirectNode({ node: this.nodes[index]!, runtime, release: async () => {} })),
      {
        codec: new Codec({}),
      },
    );
  }

  /** A new connection to the node with that index. */
  client(index = 0): Redis {
    const client = new Redis(this.servers[index]!.port, "127.0.0.1");
    this.#clients.push(client);
    return client;
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.disconnect();
    await Promise.all(this.servers.map((server) => server.close()));
    await Promise.all(this.nodes.map((node) => node.close()));
  }
}
