/** Entries that are exempt from eviction, and their share of memory, on in-process clusters. */
import type { Redis } from "ioredis";
import { describe, expect, onTestFinished, test } from "vitest";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import type { NodeConfig } from "../../config/config.ts";
import { fromNow } from "../../engine/keyspace/expiry.ts";
import { atomicBatchOf, Code, ofKey, operation, type Request } from "../../engine/keyspace/operation.ts";
import { foundOf, type Put, putOf } from "../../engine/operations/types/entries.ts";
import { Status } from "../../engine/operations/types/load-completion.ts";
import { loadedOf, loadOf } from "../../engine/operations/types/loads.ts";
import { detached, type Result, succeeded } from "../../engine/results/result.ts";
import { decodeChunk } from "../backup/chunk.ts";
import { importImage } from "../backup/import.ts";
import type { CacheNode } from "../node.ts";

const mib = 1024 * 1024;
const limitBytes = 4 * mib;
const shareBytes = limitBytes / 2;
const value = "v".repeat(4_000);
const shareFull =
  /^OOM command not allowed when entries that are exempt from eviction have reached their limit of 50%/;
const base = { partitions: 8, maxMemoryBytes: limitBytes, noEvict: ["sess:*", "cart:?"] };

async function start(config: Partial<NodeConfig> = base, size = 3): Promise<MemoryCluster> {
  const cluster = await MemoryCluster.start(config, size);
  onTestFinished(() => cluster.close());
  return cluster;
}

function execute<R extends Result>(node: CacheNode, request: Request<R>): Promise<R> {
  return new Promise((resolve, reject) =>
    node.execute(request, (error, result) =>
      error === undefined ? resolve(detached(result)) : reject(error),
    ),
  );
}

function putExempt(node: CacheNode, key: string, text: string, put: Put = {}): Promise<Result> {
  return execute(node, putOf(Buffer.from(key), Buffer.from(text), { ...put, isExempt: true }));
}

const exemptBytes = ({ nodes }: MemoryCluster): number[] => nodes.map((node) => node.snapshot().exemptBytes);
const keysOf = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, i) => prefix + i);

/** Writes ordinary entries that would fill the cluster several times. */
async function burst(redis: Redis): Promise<void> {
  const keys = keysOf("page:", 5_000);
  for (let i = 0; i < keys.length; i += 20)
    await Promise.all(keys.slice(i, i + 20).map((key) => redis.set(key, value)));
  expect(await redis.exists(keys.slice(0, 100))).toBeLessThan(100);
}

/** Writes sessions, ever smaller, until not even an empty one is accepted. Returns the keys of those with `value`. */
async function fill(redis: Redis): Promise<string[]> {
  const stored: string[] = [];
  for (const text of [value, "v".repeat(100), ""]) {
    for (let i = 0, refused = 0; refused < 40; i++) {
      const key = `sess:${text.length}:${i}`;
      const reply = await redis.set(key, text, "EX", 3_600).catch((error: Error) => error.message);
      if (reply !== "OK") expect(reply).toMatch(shareFull);
      else if (text === value) stored.push(key);
      refused = reply === "OK" ? 0 : refused + 1;
      expect(i).toBeLessThan(5_000);
    }
  }
  return stored;
}

describe("--no-evict", () => {
  test.each(["s3-fifo", "lru"] as const)(
    "keys of every type and database survive a burst with %s",
    async (eviction) => {
      const cluster = await start({ ...base, eviction });
      const [redis, other] = [cluster.client(0), cluster.client(1)];
      const members = keysOf("member-".repeat(10), 1_000);
      await other.select(5);
      await other.set("sess:db", "5");
      await redis.mset("sess:a", "1", "cart:1", "2", "cart:10", "3", "was", "4");
      await redis.rename("was", "sess:renamed");
      await redis.set("sess:left", "5");
      await redis.rename("sess:left", "left");
      await redis.multi().hset("sess:small", "f", "v").incr("sess:count").exec();
      await redis.eval("return redis.call('set', KEYS[1], 'x')", 1, "sess:script");
      await redis.hset("sess:hash", new Map(members.map((one) => [one, "v"])));
      await redis.sadd("sess:set", members);
      await redis.rpush("sess:list", ...members);
      await redis.zadd("sess:zset", ...members.flatMap((one, i) => [i, one]));
      await burst(redis);
      const small = ["sess:a", "cart:1", "sess:renamed", "sess:small", "sess:count", "sess:script"];
      expect(await redis.exists(small)).toBe(small.length);
      expect(await other.get("sess:db")).toBe("5");
      expect(await redis.lrange("sess:list", 0, -1)).toEqual(members);
      expect(await redis.zrange("sess:zset", 0, -1)).toEqual(members);
      expect([(await redis.hkeys("sess:hash")).length, (await redis.smembers("sess:set")).length]).toEqual([
        1_000, 1_000,
      ]);
      // Only exempt entries are counted, and deleting them returns the count to zero.
      await redis.del(...small, "sess:hash", "sess:set", "sess:list", "sess:zset");
      await other.flushdb();
      await expect.poll(() => exemptBytes(cluster)).toEqual([0, 0, 0]);
    },
  );

  test("a node with the flag protects the keys that it takes over from one without, and both warn meanwhile", async () => {
    // S3-FIFO would keep synced entries through a burst even without an exemption.
    const config = { ...base, eviction: "lru" as const, noEvict: [] as string[] };
    const cluster = await start(config, 1);
    const sessions = keysOf("sess:", 2_000);
    await cluster.client().mset(new Map(sessions.map((key) => [key, "v".repeat(400)])));
    config.noEvict = ["sess:*"];
    await cluster.join();
    for (const node of cluster.nodes) {
      await expect
        .poll(() => node.status().warnings.join())
        .toContain('--no-evict differs: ["sess:*"] on node-2, none on node-1');
    }
    await cluster.nodes[0]!.drain();
    const redis = cluster.client(1);
    await burst(redis);
    expect(await redis.exists(sessions)).toBe(sessions.length);
  });

  test("one large exempt collection doesn't stop its owner or the others from evicting", async () => {
    const cluster = await start();
    const redis = cluster.client();
    for (const field of keysOf("f", 420)) await redis.hset("sess:big", field, value);
    await burst(redis);
    expect(await redis.hlen("sess:big")).toBe(420);
    for (const node of cluster.nodes)
      await expect.poll(() => node.snapshot().memoryBytes).toBeLessThanOrEqual(limitBytes);
  });

  test("with eviction none, exempt entries may fill all memory", async () => {
    const cluster = await start({ ...base, eviction: "none" }, 1);
    const redis = cluster.client();
    const writeAll = async (): Promise<void> => {
      for (const key of keysOf("sess:", 2_000)) await redis.set(key, value);
    };
    await expect(writeAll()).rejects.toThrow("OOM command not allowed when used memory > 'maxmemory'.");
    expect(exemptBytes(cluster)[0]).toBeGreaterThan(0.75 * limitBytes);
  });
});

describe("a full exempt share", () => {
  test("refuses every command that adds to it, without a trace", async () => {
    const cluster = await start(base, 1);
    const redis = cluster.client();
    const members = keysOf("member-".repeat(10), 500);
    await redis.sadd("sess:set", members);
    await redis.rpush("list", value);
    await redis.set("plain", value);
    const [session] = (await fill(redis)) as [string];
    const state = () => [
      exemptBytes(cluster),
      ...Array.from({ length: 8 }, (_, i) => cluster.nodes[0]!.copy(i)!.digest()),
    ];
    const before = state();
    const script = "redis.call('set', KEYS[1], 'changed') return redis.call('set', KEYS[2], ARGV[1])";
    const transaction = async (first: string, second: string): Promise<void> => {
      await redis.multi().set(first, "changed").set(second, value).exec();
    };
    const writes = [
      () => redis.append(session, value),
      () => redis.setrange(session, 100_000, "x"),
      () => redis.sadd("sess:set", keysOf("other-".repeat(10), 500)),
      () => redis.mset("plain", "changed", "sess:new", value),
      () => redis.rename("plain", "sess:new"),
      () => redis.rename("plain", "sess:{plain}"),
      () => redis.copy("sess:set", "sess:new"),
      () => redis.sunionstore("sess:new", "sess:set"),
      () => redis.lmove("list", "sess:new", "LEFT", "LEFT"),
      () => redis.eval(script, 2, "plain", "sess:{plain}", value),
      () => redis.eval(script, 2, "plain", "sess:new", value),
      () => transaction("plain", "sess:{plain}"),
      () => transaction("plain", "sess:new"),
    ];
    for (const write of writes) {
      await expect(write(), String(write)).rejects.toThrow(
        /OOM command not allowed when entries that are exempt/,
      );
      expect(state(), String(write)).toEqual(before);
    }
    expect(before[0]).toEqual([expect.toSatisfy((bytes) => bytes <= shareBytes && bytes > shareBytes - 100)]);
  });

  test("allows overwrites, expiry changes, locks and ordinary entries, and regains room as entries expire", async () => {
    const cluster = await start();
    const redis = cluster.client();
    await redis.hset("sess:hash", "f", "v");
    const sessions = await fill(redis);
    const saved = "w".repeat(value.length);
    for (const key of sessions) await redis.set(key, saved, "EX", 7_200);
    expect(await redis.hset("sess:hash", "f", "w")).toBe(0);
    expect(await redis.call("HEXPIRE", "sess:hash", 3_600, "FIELDS", 1, "f")).toEqual([1]);
    expect(await redis.expire("sess:hash", 3_600)).toBe(1);
    const lease = await cluster.cache().namespace("sess").lock("a", { ttl: "1m" });
    expect(await lease?.renew()).toBe(true);
    await burst(redis);
    expect(new Set(await redis.mget(sessions))).toEqual(new Set([saved]));
    expect((await redis.keys("page:*")).length).toBeGreaterThan(300);
    for (const key of sessions) await redis.pexpire(key, 1);
    for (const key of keysOf("sess:new:", 50))
      await expect.poll(() => redis.set(key, value).catch(String)).toBe("OK");
  });

  test("refuses a single value that is larger than the share", async () => {
    const redis = (await start(base, 1)).client();
    await expect(redis.set("sess:a", Buffer.alloc(shareBytes))).rejects.toThrow(shareFull);
  });

  test("on a small replica stops an owner that has room", async () => {
    const config = { ...base, partitions: 1, maxMemoryBytes: 256 * mib };
    const cluster = await start(config, 1);
    config.maxMemoryBytes = limitBytes;
    await cluster.join();
    const redis = cluster.client();
    expect(cluster.nodes[0]!.ring.ownedPartitions()).toEqual([0]);
    for (const key of keysOf("sess:", 520)) await redis.set(key, value).catch(String);
    let count = 0;
    await expect
      .poll(() => redis.set(`sess:more:${count++}`, value).catch(({ message }) => message))
      .toMatch(shareFull);
    expect(await redis.set("page", value)).toBe("OK");
  });

  test("loses nothing when fewer nodes have to hold more than their share", async () => {
    const cluster = await start();
    const redis = cluster.client();
    const sessions = await fill(redis);
    await cluster.nodes[2]!.drain();
    await expect.poll(() => Math.min(...exemptBytes(cluster).slice(0, 2))).toBeGreaterThan(1.1 * shareBytes);
    await burst(redis);
    expect(await redis.exists(sessions)).toBe(sessions.length);
    expect(await redis.set(sessions[0]!, value, "KEEPTTL")).toBe("OK");
  });

  test("still returns a loaded value to the waiting callers", async () => {
    const cluster = await start(base, 1);
    const node = cluster.nodes[0]!;
    await fill(cluster.client());
    const load = async (call: number, waitMs: number) => {
      const asked = {
        holder: node.ring.incarnation,
        call,
        lifeMs: 60_000,
        waitMs,
        eager: 0,
        waitsForLoad: true,
      };
      return loadedOf(succeeded(await execute(node, loadOf(Buffer.from("k"), asked))));
    };
    const { token } = await load(1, 0);
    const waiting = load(2, 60_000);
    await expect(putExempt(node, "k", value, { token })).rejects.toMatchObject({
      code: "MEMORY_FULL",
      outcome: "none",
    });
    const { status, found } = await waiting;
    expect([status, found?.value.toString()]).toEqual([Status.made, value]);
  });
});

describe("Put.isExempt", () => {
  const withoutPatterns = { ...base, eviction: "lru" as const, noEvict: [] };
  const isExempt = async (node: CacheNode, key: string) =>
    foundOf(succeeded(await execute(node, ofKey(Code.find, Buffer.from(key)))))?.isExempt;

  test("survives changes of the entry, moves and a burst", async () => {
    const cluster = await start(withoutPatterns, 2);
    const [node, redis] = [cluster.nodes[0]!, cluster.client()];
    const sessions = keysOf("s", 100);
    for (const key of sessions) await putExempt(node, key, value);
    const counter = Buffer.from("counter");
    const zero = putOf(counter, Buffer.from("0"), { isExempt: true, if: "absent" });
    await execute(node, atomicBatchOf([zero, operation(Code.add, [counter], { delta: 5 })]));
    await putExempt(node, "idle", "v", { idleMs: 3_600_000 });
    await putExempt(node, "stale", "v", { expiry: fromNow(3_600_000), staleMs: 3_600_000 });
    await putExempt(node, "lock:x", "1");
    await putExempt(node, "old", "v");
    await execute(node, ofKey(Code.outdate, Buffer.from("stale")));
    await redis
      .pipeline()
      .incr("counter")
      .expire("s0", 3_600)
      .append("s1", "x")
      .expire("idle", 3_600)
      .rename("old", "new")
      .exec();
    await cluster.join();
    await node.drain();
    await burst(cluster.client(2));
    for (const key of [...sessions, "counter", "idle", "stale", "lock:x", "new"]) {
      expect(await isExempt(cluster.nodes[2]!, key), key).toBe(true);
    }
    expect(await cluster.client(2).get("counter")).toBe("6");
    const listed: string[] = [];
    for await (const key of cluster.cache(2).keys()) listed.push(key);
    expect(listed).toContain("lock:x");
  });

  test("is kept by export and import", async () => {
    const [from, to] = [await start({ partitions: 1 }, 1), await start(withoutPatterns, 1)];
    await putExempt(from.nodes[0]!, "s", value);
    for (let chunk = decodeChunk(await from.nodes[0]!.exportPartition(0, undefined)); ;) {
      if (chunk.kind === "image") await importImage(to.nodes[0]!, chunk.bytes, { nowMs: 0, replace: false });
      if (chunk.end !== undefined) break;
      chunk = decodeChunk(await from.nodes[0]!.exportPartition(0, chunk.id));
    }
    expect(await isExempt(to.nodes[0]!, "s")).toBe(true);
  });
});
