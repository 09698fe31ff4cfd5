/** Rate-limit counters, cached values and sessions compete for the memory of small nodes. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import type { NodeConfig } from "../../config/config.ts";
import { type Cache, type CreateCacheOptions, createCache, Embedded } from "../../index.ts";
import { settledBatch } from "../../library/encoding/results.ts";
import { createTestCache } from "../../testing.ts";
import { decodeChunk } from "../backup/chunk.ts";
import { importImage } from "../backup/import.ts";

const mib = 1024 * 1024;
const base = { partitions: 8, maxMemoryBytes: 4 * mib };
const page = "x".repeat(4_000);
const limit = { limit: 1, window: "1h" } as const;

beforeEach(() => {
  const warnings = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  return () => warnings.mockRestore();
});

async function start(config: Partial<NodeConfig>, size = 1): Promise<MemoryCluster> {
  const cluster = await MemoryCluster.start({ ...base, ...config }, size);
  onTestFinished(() => cluster.close());
  return cluster;
}

async function open(options: CreateCacheOptions<unknown>): Promise<Cache> {
  const cache = await createCache({
    partitions: base.partitions,
    maxMemory: base.maxMemoryBytes,
    ...options,
  });
  onTestFinished(() => cache.close());
  return cache;
}

const isAllowed = async (cache: Cache, key: string): Promise<boolean> =>
  (await cache.rateLimit(key, limit)).allowed;

/** How many of these clients are allowed. */
async function allowed(cache: Cache, prefix = "client", count = 50): Promise<number> {
  const calls = Array.from({ length: count }, (_, i) => isAllowed(cache, `${prefix}:${i}`));
  return (await Promise.all(calls)).filter(Boolean).length;
}

/** Returns how many were stored. */
async function store(cache: Cache, count: number, value = page): Promise<number> {
  let stored = 0;
  for (let i = 0; i < count; i += 10)
    stored += (
      await settledBatch(cache.setMany(Array.from({ length: 10 }, (_, j) => [`${i + j}`, value] as const)))
    ).size;
  return stored;
}

/** Over 5 MB of counters, with long keys to save time. New clients are allowed, and limited ones stay limited. */
async function flood(cache: Cache, prefix = ""): Promise<void> {
  await allowed(cache, "eager", 8);
  for (let round = 0; round < 120; round++) {
    expect(await allowed(cache, `${prefix}${round}`.padEnd(400, "."), 100)).toBe(100);
    expect(await allowed(cache, "eager", 8)).toBe(0);
  }
}

describe.each(["s3-fifo", "lru"] as const)("with eviction %s", (eviction) => {
  test("cached values evict no counter", async () => {
    const cache = (await start({ eviction })).cache();
    await allowed(cache);
    await cache.update("rate-limit:3600000;1:client:0", () => 5);
    await store(cache, 3_000);
    expect([await allowed(cache), await cache.has("0")]).toEqual([0, false]);
  });

  test("rateLimit works when the exempt share is full", async () => {
    const cache = (await start({ eviction, noEvict: ["session:*"] })).cache();
    const sessions = cache.namespace("session", { evict: false });
    expect(await store(sessions, 600)).toBeLessThan(600);
    await flood(sessions);
  });

  test.each([1, 2])("a flood of counters leaves sessions their memory on %i node(s)", async (size) => {
    const cluster = await start({ eviction }, size);
    const sessions = cluster.cache().namespace("session", { evict: false });
    await flood(sessions);
    expect(await store(sessions, 450)).toBe(450);
    expect(await allowed(sessions, "eager", 8)).toBe(0);
    expect((await sessions.status()).warnings).toContainEqual(expect.stringContaining("rate-limit counters"));
    for (const node of cluster.nodes)
      await expect.poll(() => node.stats().memory_bytes).toBeLessThan(4 * mib);
  });
});

test("with eviction none, a flood of counters is refused and resets no limit", async () => {
  const cache = (await start({ eviction: "none" })).cache();
  await allowed(cache);
  await expect(flood(cache)).rejects.toMatchObject({ code: "MEMORY_FULL" });
  const keys = Array.from({ length: 50 }, (_, i) => `rate-limit:3600000;1:client:${i}`);
  expect((await cache.getMany(keys)).size).toBe(50);
});

test("counters beyond their share stay while memory is free", async () => {
  const cache = (await start({})).cache();
  const prefix = "x".repeat(1_000);
  expect([await allowed(cache, prefix, 2_000), await allowed(cache, prefix, 2_000)]).toEqual([2_000, 0]);
});

test("a flood in one partition spares the counters of the others", async () => {
  const cache = (await start({})).cache();
  await allowed(cache, "{a}");
  await flood(cache, "{b}");
  expect(await allowed(cache, "{a}")).toBe(0);
});

test("a small node has the owners of its replicas evict counters", async () => {
  const coordination = new Embedded();
  const large = await open({ coordination, maxMemory: 64 * mib });
  const small = await open({ coordination });
  await small.node.whenReady();
  await flood(large);
  await expect.poll(() => small.node.stats().memory_bytes).toBeLessThan(4 * mib);
});

test("synced and replicated counters stay protected when their owner is gone", async () => {
  const cluster = await start({});
  await allowed(cluster.cache(), "synced", 2_000);
  await cluster.join();
  await allowed(cluster.cache());
  await cluster.nodes[0]!.close();
  const cache = cluster.cache(1);
  await store(cache, 3_000);
  expect([await allowed(cache, "synced", 2_000), await allowed(cache)]).toEqual([0, 0]);
});

test("counters stay protected after a restart from disk", async () => {
  const dir = mkdtempSync(join(tmpdir(), "ringcache-counters-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const options = { coordination: new Embedded(), node: "one", data: { dir } };
  const first = await open(options);
  await allowed(first);
  await first.close();
  const second = await open(options);
  await store(second, 3_000);
  expect(await allowed(second)).toBe(0);
});

test("counters restored from a backup still limit their clients after a burst", async () => {
  const [source, target] = [await start({ partitions: 1 }), await start({})];
  await allowed(source.cache());
  const { bytes } = decodeChunk(await source.nodes[0]!.exportPartition(0, undefined));
  await importImage(target.nodes[0]!, bytes, { nowMs: Date.now(), replace: false });
  const cache = target.cache();
  expect([await cache.has("rate-limit:3600000;1:client:0"), cache.node.snapshot().exemptBytes]).toEqual([
    true,
    0,
  ]);
  await store(cache, 3_000);
  expect([await cache.has("rate-limit:3600000;1:client:1"), await allowed(cache)]).toEqual([true, 0]);
});

test("the test cache protects counters, and frees them when they expire", async () => {
  const cache = await createTestCache();
  onTestFinished(() => cache.close());
  await allowed(cache, "x".repeat(1_000), 2_000);
  cache.advance("1h");
  await expect.poll(() => cache.node.stats().memory_bytes).toBeLessThan(mib / 4);
  await allowed(cache);
  await store(cache, 700, page.repeat(25));
  expect([await allowed(cache), await cache.has("0")]).toEqual([0, false]);
});
