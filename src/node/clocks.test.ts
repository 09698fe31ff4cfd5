/** TTLs must hold on every node and across partition moves, even if the nodes' wall clocks differ by hours. */
import { afterEach, expect, test } from "vitest";
import { ask } from "../../tests/support/node/ask.ts";
import { systemRuntime } from "../base/runtime.ts";
import { defaultNodeConfig } from "../config/config.ts";
import { MemoryCoordination, MemoryStore } from "../coordination/memory.ts";
import { fromNow } from "../engine/keyspace/expiry.ts";
import { atomicBatchOf, Code, ofKey, operation, setOf } from "../engine/keyspace/operation.ts";
import { Cache } from "../library/cache.ts";
import { Codec } from "../library/encoding/codec.ts";
import { jsonSerializer } from "../library/encoding/serializers.ts";
import { DirectNode } from "../library/node/direct-node.ts";
import { Host } from "../library/requests/host.ts";
import { MemoryTransport } from "../peers/memory-transport.ts";
import { silentLog } from "../telemetry/log.ts";
import { CacheNode } from "./node.ts";

const store = new MemoryStore(systemRuntime);
const transport = new MemoryTransport(systemRuntime);
const nodes: CacheNode[] = [];
const hourMs = 3_600_000;

afterEach(async () => {
  for (const node of nodes.splice(0)) await node.close();
});

async function start(id: string, aheadMs: number): Promise<CacheNode> {
  const config = { ...defaultNodeConfig, node: id, partitions: 16, peerHost: "h", advertiseHost: "h" };
  const runtime = { ...systemRuntime, wallMs: () => systemRuntime.wallMs() + aheadMs };
  const coordination = new MemoryCoordination(store);
  const node = await CacheNode.start({ config, coordination, runtime, transport, log: silentLog });
  nodes.push(node);
  return node;
}

async function ttlMsOf(node: CacheNode, key: string): Promise<number> {
  const entry = (await ask(node, ofKey(Code.entry, Buffer.from(key)))) as [string, number] | null;
  return entry?.[1] ?? -1;
}

const keys = Array.from({ length: 60 }, (_, i) => `key ${i}`);

async function expectMinutes(asked: readonly CacheNode[]): Promise<void> {
  for (const node of asked) {
    for (const key of keys) {
      const ttlMs = await ttlMsOf(node, key);
      expect(ttlMs, `${key} at ${node.nodeId}`).toBeGreaterThan(540_000);
      expect(ttlMs, `${key} at ${node.nodeId}`).toBeLessThanOrEqual(601_000);
    }
  }
}

test("a TTL starts when the owner receives it and survives handovers and failovers despite clock skew", async () => {
  const right = await start("right", 0);
  const ahead = await start("ahead", hourMs);
  const behind = await start("behind", -hourMs);
  await Promise.all(nodes.map((node) => node.whenReady()));
  for (const [i, key] of keys.entries()) {
    const node = nodes[i % 3]!;
    const bytes = Buffer.from(key);
    // Set the TTL either through the library, or with a separate expire operation as the Redis server does.
    if (i % 2 === 0)
      await new Cache(new Host(new DirectNode({ node, runtime: systemRuntime, release: async () => {} })), {
        codec: new Codec({ serializer: jsonSerializer }),
      }).set(key, 1, {
        ttl: 600,
      });
    else {
      const expire = operation(Code.expire, [bytes], { expiry: fromNow(600_000) });
      await ask(node, atomicBatchOf([setOf(bytes, bytes), expire]));
    }
  }
  await expectMinutes(nodes);
  // Move the partitions by a handover, then by a failover.
  await behind.leave();
  await expectMinutes([right, ahead]);
  const late = await start("late", 5 * hourMs);
  await late.whenReady();
  await right.close();
  await expectMinutes([ahead, late]);
  // Entries that have moved also expire on time.
  const dying = keys.slice(0, 20);
  for (const key of dying) {
    const bytes = Buffer.from(key);
    await ask(late, operation(Code.expire, [bytes], { expiry: fromNow(50) }));
  }
  for (const key of dying) while ((await ttlMsOf(ahead, key)) !== -1);
});
