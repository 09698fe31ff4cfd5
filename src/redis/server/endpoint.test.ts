import { expect, onTestFinished, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { StoreService } from "../../../tests/support/node/store-service.ts";
import { encode, RespConnection } from "../../../tests/support/redis/resp.ts";
import { systemRuntime } from "../../base/runtime.ts";
import { defaultNodeConfig } from "../../config/config.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import { CacheNode } from "../../node/node.ts";
import { NodeSlot } from "../../node/node-slot.ts";
import { MemoryTransport } from "../../peers/memory-transport.ts";
import { silentLog as log } from "../../telemetry/log.ts";
import { type EndpointOptions, startRedisEndpoint } from "./endpoint.ts";

const mib = 1024 * 1024;
const address = { host: "127.0.0.1", port: 0 };
const config = { ...defaultNodeConfig, partitions: 4, peerHost: "h", advertiseHost: "h" };

async function start(timeouts: Pick<EndpointOptions, "requestDeadlineMs" | "scriptTimeoutMs">) {
  const runtime = systemRuntime;
  const slot = new NodeSlot({ ...config, maxBuffersBytes: 40 * mib, runtime, log });
  const server = await startRedisEndpoint(slot, { ...address, ...timeouts, runtime, log });
  const node = await CacheNode.start({
    ...{ config, runtime, log, ...slot.nodeOptions },
    coordination: new MemoryCoordination(new MemoryStore(runtime)),
    transport: new MemoryTransport(runtime),
  });
  slot.attach(node);
  await node.ring.waitForPartitions();
  const client = await RespConnection.connect(server.port);
  onTestFinished(async () => {
    client.close();
    await server.close();
    await node.close();
  });
  return { node, client };
}

test("a Redis client's partial request counts against the node's buffer budget", async () => {
  const { node, client } = await start(config);
  await client.send(encode(["SET", "key", "x".repeat(2 * mib)]).subarray(0, -10));
  await expect.poll(() => node.snapshot().buffersBytes, { timeout: 20_000 }).toBeGreaterThan(mib);
  expect(node.snapshot().buffersMaxBytes).toBe(40 * mib);
});

test.each([
  [{ requestDeadlineMs: 100 }, 80],
  [{ requestDeadlineMs: 100, scriptTimeoutMs: 150 }, 150],
])("with %o, a script times out after %i ms", async (timeouts, timeoutMs) => {
  const { client } = await start(timeouts);
  expect(String(await client.command("EVAL", "while true do end", "0"))).toContain(` ${timeoutMs}ms`);
});

test.each([
  [{ requestDeadlineMs: 3_000 }, 4_000],
  [{ requestDeadlineMs: 3_000, scriptTimeoutMs: 6_000 }, 7_000],
])("with %o, a closing server still answers a command that takes %i ms", async (timeouts, durationMs) => {
  const runtime = new ManualRuntime();
  const slot = new NodeSlot({ ...config, runtime, log });
  slot.redis.attach(new StoreService(runtime));
  const server = await startRedisEndpoint(slot, { ...address, ...timeouts, runtime, log, debug: true });
  const client = await RespConnection.connect(server.port);
  onTestFinished(() => client.close());
  // The first reply shows that the server has read both commands.
  await client.send(
    Buffer.concat([encode(["PING"]), encode(["DEBUG", "SLEEP", String(durationMs / 1_000)])]),
  );
  await client.reply();
  const closed = server.close();
  for (let passedMs = 0; passedMs < 2 * durationMs; passedMs += 100) await runtime.advance(100);
  expect(String(await client.reply())).toBe("+OK\r\n");
  await closed;
});
