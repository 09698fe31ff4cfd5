/** A real in-process node with a Redis server, for the tests of one file. */
import { connect, type Socket } from "node:net";
import { afterEach } from "vitest";
import { systemRuntime as runtime } from "../../../src/base/runtime.ts";
import { defaultNodeConfig, type NodeConfig } from "../../../src/config/config.ts";
import { MemoryCoordination, MemoryStore } from "../../../src/coordination/memory.ts";
import { CacheNode } from "../../../src/node/node.ts";
import { MemoryTransport } from "../../../src/peers/memory-transport.ts";
import { type RedisServer, startRedis } from "../../../src/redis/server/server.ts";
import { silentLog } from "../../../src/telemetry/log.ts";

const opened: { node?: CacheNode; server?: RedisServer; readonly sockets: Socket[] } = { sockets: [] };

afterEach(async () => {
  for (const socket of opened.sockets.splice(0)) socket.destroy();
  await opened.server?.close();
  await opened.node?.close();
});

export async function startMemoryNode(own: Partial<NodeConfig> = {}): Promise<CacheNode> {
  const config = {
    ...defaultNodeConfig,
    node: "a",
    partitions: 16,
    peerHost: "h",
    advertiseHost: "h",
    ...own,
  };
  const node = await CacheNode.start({
    ...{ config, coordination: new MemoryCoordination(new MemoryStore(runtime)), runtime, log: silentLog },
    transport: new MemoryTransport(runtime),
  });
  await node.ring.waitForPartitions();
  return node;
}

/** The node and its server are closed after the test. */
export async function startRedisNode(own: Partial<NodeConfig> = {}): Promise<RedisServer> {
  const node = await startMemoryNode(own);
  opened.node = node;
  opened.server = await startRedis({
    ...{ host: "127.0.0.1", port: 0, cluster: { host: "127.0.0.1", port: 0 }, service: node },
    ...{ ring: () => node.ring, log: silentLog, runtime },
  });
  return opened.server;
}

function encode(args: readonly string[]): string {
  return `*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join("")}`;
}

/** Pipelines the requests and resolves with the lines of all their replies. */
export async function askRedis(port: number, requests: readonly (readonly string[])[]): Promise<string[]> {
  const socket = connect({ port, host: "127.0.0.1" });
  opened.sockets.push(socket);
  socket.write(`${requests.map(encode).join("")}${encode(["QUIT"])}`);
  let text = "";
  for await (const chunk of socket.setEncoding("latin1")) text += chunk as string;
  return text.split("\r\n").slice(0, -2);
}
