/** `ringcache restore` over existing keys of every type and size, on three nodes. */
import { createHash } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Redis } from "ioredis";
import { expect, onTestFinished, test, vi } from "vitest";
import { checkout, connect, startDev } from "../releases/compatibility/dev-cluster.ts";
import { ask } from "../support/command.ts";

vi.setConfig({ testTimeout: 120_000 });

const scores = ["-inf", -1.5, 0, 7, "inf"];
const adders: Record<string, (redis: Redis, key: string, members: string[]) => Promise<unknown>> = {
  set: (redis, key, members) => redis.sadd(key, members),
  hash: (redis, key, members) => redis.hset(key, new Map(members.map((one) => [one.slice(0, 5), one]))),
  zset: (redis, key, members) => redis.zadd(key, ...members.flatMap((one, i) => [scores[i % 5]!, one])),
  list: (redis, key, members) => redis.rpush(key, ...members),
};
const readers: Record<string, (redis: Redis, key: string) => Promise<unknown>> = {
  set: async (redis, key) => (await redis.smembers(key)).sort(),
  hash: async (redis, key) => Object.entries(await redis.hgetall(key)).sort(),
  zset: (redis, key) => redis.zrange(key, 0, -1, "WITHSCORES"),
  list: (redis, key) => redis.lrange(key, 0, -1),
  string: (redis, key) => redis.get(key),
};
/**
 * Member count and member size of collections that are packed, fragmented, staged, and staged with members
 * larger than a batch.
 */
const sizes = [
  [3, 10],
  [1_000, 20],
  [110, 10_000],
  [2, 600_000],
] as const;

async function snapshot(redis: Redis): Promise<Record<string, unknown>> {
  const state: Record<string, unknown> = {};
  for (const key of await redis.keys("*")) {
    const type = await redis.type(key);
    const digest = createHash("sha1")
      .update(JSON.stringify(await readers[type]!(redis, key)))
      .digest("hex");
    state[key] = { type, digest, ttlHours: Math.round((await redis.ttl(key)) / 3_600) };
  }
  return state;
}

async function start(): Promise<{ redis: Redis; command: (...args: string[]) => Promise<unknown> }> {
  const folder = await mkdtemp(join(tmpdir(), "ringcache-restore-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  const dev = await startDev(checkout, ["--nodes", "3", "--partitions", "7", "--max-memory", "512mb"]);
  const command = async (...args: string[]): Promise<unknown> => {
    const { code, stdout, stderr } = await ask([...args, join(folder, "a.bak"), "--json", "--url", dev.url]);
    expect(code, stderr).toBe(0);
    return JSON.parse(stdout);
  };
  return { redis: connect(dev), command };
}

test("restore keeps or replaces each key whole, with its TTL", async () => {
  const { redis, command } = await start();
  const changes: (() => Promise<unknown>)[] = [];
  for (const [type, add] of Object.entries(adders)) {
    for (const [count, bytes] of sizes) {
      const [grown, retyped] = [`}${type}:${count}:grown`, `{${type}}:${count}:retyped`];
      const members = Array.from({ length: count }, (_, i) => `${i}`.padEnd(bytes, "x"));
      const step = Math.ceil(500_000 / bytes);
      for (const key of [grown, retyped]) {
        for (let i = 0; i < count; i += step) await add(redis, key, members.slice(i, i + step));
      }
      await redis.expire(retyped, 36_000);
      changes.push(() =>
        Promise.all([add(redis, grown, ["extra"]), redis.expire(grown, 7_200), redis.set(retyped, "text")]),
      );
    }
  }
  const saved = await snapshot(redis);
  await command("backup");
  for (const change of changes) await change();
  const changed = await snapshot(redis);
  expect(await command("restore")).toEqual({ stored: 0, kept: 32, expired: 0 });
  expect(await snapshot(redis)).toEqual(changed);
  expect(await command("restore", "--replace")).toEqual({ stored: 32, kept: 0, expired: 0 });
  expect(await snapshot(redis)).toEqual(saved);
  await redis.flushall();
  expect(await command("restore")).toEqual({ stored: 32, kept: 0, expired: 0 });
  expect(await snapshot(redis)).toEqual(saved);
});

test("restore keeps values that have grown beyond the size limit of one atomic batch", async () => {
  const { redis, command } = await start();
  const keys = Array.from({ length: 5 }, (_, i) => `{same}${i}`);
  for (const key of keys) await redis.set(key, "small");
  await command("backup");
  for (const key of keys) await redis.setrange(key, 15_000_000, "x");
  expect(await command("restore")).toEqual({ stored: 0, kept: 5, expired: 0 });
});
