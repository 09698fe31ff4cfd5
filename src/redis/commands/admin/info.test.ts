import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { askRedis, startRedisNode } from "../../../../tests/support/redis/node.ts";
import { systemRuntime as runtime } from "../../../base/runtime.ts";
import { createCache, Embedded } from "../../../index.ts";
import { silentLog as log } from "../../../telemetry/log.ts";
import { startRedis } from "../../server/server.ts";

const send = (port: number, ...lines: string[]): Promise<string[]> =>
  askRedis(
    port,
    lines.map((line) => line.split(" ")),
  );

test.each([
  ["none", "noeviction"],
  ["lru", "allkeys-lru"],
  ["s3-fifo", "allkeys-lfu"],
] as const)("eviction policy %s is reported as %s", async (eviction, name) => {
  const { port } = await startRedisNode({ eviction });
  expect(await send(port, "INFO memory")).toContain(`maxmemory_policy:${name}`);
  expect(await send(port, "CONFIG GET maxmemory-policy")).toContain(name);
  const [, idle] = await send(port, "SET k v", "OBJECT IDLETIME k");
  expect(idle!.includes("LFU")).toBe(name === "allkeys-lfu");
});

test("INFO counts the keys of each database, and the cluster port has only database 0", async () => {
  const { port, cluster } = await startRedisNode();
  await send(port, "SET a 1", "SELECT 7", "SET a 1", "SETEX b 60 1");
  const databases = async (at: number): Promise<string[]> =>
    (await send(at, "INFO keyspace", "CONFIG GET databases")).filter((line) => /^(db)?\d/.test(line));
  const zero = "db0:keys=1,expires=0,avg_ttl=0";
  expect(await databases(port)).toEqual([zero, "db7:keys=2,expires=1,avg_ttl=0", "16"]);
  expect(await databases(cluster!.port)).toEqual([zero, "1"]);
});

test("peak memory outlasts a deletion", async () => {
  const { port } = await startRedisNode();
  const lines = await send(port, "SETRANGE k 2000000 v", "DEL k", "INFO memory");
  const fields = Object.fromEntries(lines.map((line) => line.split(":")));
  expect(fields.used_memory_peak - fields.used_memory).toBeGreaterThanOrEqual(2_000_000);
});

test("a data folder is reported as an append-only file", async () => {
  const dir = await mkdtemp(join(tmpdir(), "ringcache-info-"));
  const cache = await createCache({
    coordination: new Embedded(),
    partitions: 2,
    data: { dir, fsync: "always" },
  });
  const { node } = cache;
  const { port, close } = await startRedis({
    host: "127.0.0.1",
    port: 0,
    service: node,
    ring: () => node.ring,
    log,
    runtime,
  });
  onTestFinished(async () => {
    await close();
    await cache.close();
    await rm(dir, { recursive: true });
  });
  expect(await send(port, "INFO persistence", "CONFIG GET append*")).toEqual(
    expect.arrayContaining(["aof_enabled:1", "aof_last_write_status:ok", "yes", "always"]),
  );
});
