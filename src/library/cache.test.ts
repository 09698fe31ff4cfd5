import { afterEach, beforeEach, expect, test } from "vitest";
import { ask } from "../../tests/support/node/ask.ts";
import { systemRuntime as runtime } from "../base/runtime.ts";
import { defaultNodeConfig } from "../config/config.ts";
import { MemoryCoordination, MemoryStore } from "../coordination/memory.ts";
import { Code, ofKey } from "../engine/keyspace/operation.ts";
import { CacheNode } from "../node/node.ts";
import { MemoryTransport } from "../peers/memory-transport.ts";
import { silentLog } from "../telemetry/log.ts";
import { Cache } from "./cache.ts";
import { Codec } from "./encoding/codec.ts";
import { bytesSerializer, jsonSerializer, type Serializer } from "./encoding/serializers.ts";
import { DirectNode } from "./node/direct-node.ts";
import { Host } from "./requests/host.ts";

const nodes: CacheNode[] = [];

beforeEach(async () => {
  const store = new MemoryStore(runtime);
  const transport = new MemoryTransport(runtime);
  const start = (node: string): Promise<CacheNode> =>
    CacheNode.start({
      config: { ...defaultNodeConfig, node, partitions: 4, peerHost: "h", advertiseHost: "h" },
      coordination: new MemoryCoordination(store),
      runtime,
      transport,
      log: silentLog,
    });
  nodes.push(...(await Promise.all([start("a"), start("b")])));
  for (const { ring } of nodes) {
    await ring.waitForNodes(2);
    await ring.waitForPartitions();
  }
});

afterEach(async () => {
  for (const node of nodes.splice(0)) await node.close();
});

function cacheOf<V>(node: CacheNode, serializer: Serializer<V>): Cache<V> {
  return new Cache(new Host(new DirectNode({ node, runtime, release: async () => {} })), {
    codec: new Codec({ serializer: serializer }),
  });
}

/** Enough keys for each node to own some, so that both local and remote execution are tested. */
const keys = Array.from({ length: 32 }, (_, i) => `key ${i}`);

test("compareAndSet stores only if the current value is the expected one", async () => {
  const [a, b] = nodes.map((node) => cacheOf<unknown>(node, jsonSerializer));
  for (const key of keys) {
    expect(await a!.compareAndSet(key, 0, 1)).toBe(false);
    expect(await b!.has(key)).toBe(false);
    expect(await a!.compareAndSet(key, undefined, { n: 1 })).toBe(true);
    expect(await b!.compareAndSet(key, undefined, { n: 2 })).toBe(false);
    expect(await b!.compareAndSet(key, { n: 2 }, { n: 3 })).toBe(false);
    expect(await a!.get(key)).toEqual({ n: 1 });
    expect(await b!.compareAndSet(key, { n: 1 }, { n: 2 })).toBe(true);
    expect(await a!.get(key)).toEqual({ n: 2 });
    await a!.delete(key);
    expect(await b!.compareAndSet(key, { n: 2 }, { n: 3 })).toBe(false);
    expect(await b!.compareAndSet(key, undefined, { n: 3 })).toBe(true);
  }
});

test("exactly one of several concurrent compareAndSet calls with the same expected value succeeds", async () => {
  const caches = nodes.map((node) => cacheOf<unknown>(node, jsonSerializer));
  for (const key of keys) {
    await caches[0]!.set(key, "start");
    const stored = await Promise.all(
      Array.from({ length: 8 }, (_, i) => caches[i % 2]!.compareAndSet(key, "start", i)),
    );
    expect(stored.filter(Boolean)).toHaveLength(1);
    expect(await caches[0]!.get(key)).toBe(stored.indexOf(true));
  }
});

test("compareAndSet distinguishes an empty value from a missing key", async () => {
  const cache = cacheOf<Uint8Array>(nodes[0]!, bytesSerializer);
  const empty = new Uint8Array(0);
  for (const key of keys) {
    expect(await cache.compareAndSet(key, empty, empty)).toBe(false);
    expect(await cache.compareAndSet(key, undefined, empty)).toBe(true);
    expect(await cache.compareAndSet(key, undefined, empty)).toBe(false);
    expect(await cache.compareAndSet(key, empty, Buffer.from("x"))).toBe(true);
  }
});

/** The key's remaining TTL in milliseconds, or 0 if it has no expiry. */
async function ttlMsOf(key: string): Promise<number> {
  const [, ttlMs] = (await ask(nodes[0]!, ofKey(Code.entry, Buffer.from(key)))) as [string, number];
  return ttlMs;
}

test("compareAndSet replaces the TTL, and treats an expired entry as missing", async () => {
  const cache = cacheOf<unknown>(nodes[0]!, jsonSerializer);
  for (const key of keys) {
    await cache.set(key, 1, { ttl: 60 });
    expect(await cache.compareAndSet(key, 1, 2)).toBe(true);
    expect(await ttlMsOf(key)).toBe(0);
    expect(await cache.compareAndSet(key, 2, 3, { ttl: 60 })).toBe(true);
    const ttlMs = await ttlMsOf(key);
    expect(ttlMs > 30_000 && ttlMs <= 60_000).toBe(true);
    await cache.set(key, 4, { ttl: 0.001 });
    while (await cache.has(key));
    expect(await cache.compareAndSet(key, 4, 5)).toBe(false);
    expect(await cache.compareAndSet(key, undefined, 5)).toBe(true);
  }
});

test("compareAndSet rejects oversized values, an invalid TTL or an empty key, and stores nothing", async () => {
  const cache = cacheOf<Uint8Array>(nodes[0]!, bytesSerializer);
  const half = Buffer.alloc(8 * 1024 * 1024, 1);
  const key = keys.find((each) => nodes[0]!.ring.nodeFor(each) === "b")!;
  expect(await cache.compareAndSet(key, undefined, half)).toBe(true);
  expect(await cache.compareAndSet(key, half, Buffer.alloc(half.length, 2))).toBe(true);
  await expect(cache.compareAndSet(key, half, Buffer.alloc(half.length + 1))).rejects.toMatchObject({
    code: "VALUE_TOO_LARGE",
    outcome: "none",
  });
  expect((await cache.get(key))?.[0]).toBe(2);
  await expect(cache.compareAndSet(key, half, half, { ttl: -1 })).rejects.toMatchObject({
    code: "TTL_INVALID",
  });
  await expect(cache.compareAndSet("", undefined, half)).rejects.toMatchObject({ code: "KEY_MISSING" });
});
