import { beforeAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { entryPoints } from "../../tests/support/entry-points.ts";
import { MemoryCluster } from "../../tests/support/redis/memory-cluster.ts";
import type { Cache } from "../index.ts";

const limit = { limit: 1, window: "1h" } as const;
const cached = ["page", "total"];
const kept = ["carts:1", "a.flag", "rate-limit:3600000;1:ip", "lock"];

async function fill(cache: Cache): Promise<void> {
  await cache.set("page", 1, { ttl: "1h", stale: "1h" });
  await cache.increment("total", 1, { ttl: "1h" });
  await cache.namespace("carts", { evict: false }).set("1", 1);
  await cache.set("a.flag", 1);
  await cache.rateLimit("ip", limit);
  await cache.lock("job", { ttl: "1h" });
}

async function isLocked(cache: Cache): Promise<boolean> {
  await using lock = await cache.lock("job", { ttl: "1h" });
  return lock === undefined;
}

async function present(cache: Cache): Promise<string[]> {
  const keys = [...cached, ...kept];
  const found = await Promise.all(keys.map((key) => (key === "lock" ? isLocked(cache) : cache.has(key))));
  return keys.filter((_, i) => found[i]);
}

describe.each(entryPoints)("$name", ({ cluster }) => {
  const { open } = cluster();
  let cache: Cache;
  let other: Cache;
  beforeAll(async () => {
    const options = { partitions: 4, noEvict: ["*.flag"], near: { maxMemory: 1024 ** 2 } };
    [cache, other] = [await open(options), await open(options)];
  });
  beforeEach(() => cache.clear({ all: true }));

  test("clear keeps exempt entries, limits and locks, unless it is asked for all", async () => {
    await fill(cache);
    await cache.clear();
    expect(await present(other)).toEqual(kept);
    await cache.set("page", 2);
    expect(await other.get("page")).toBe(2);
    await cache.clear({ all: true });
    expect(await present(other)).toEqual([]);
  });

  test("clearing a namespace's cached values leaves other namespaces alone", async () => {
    const spaces = [cache.namespace("é"), cache.namespace("éa"), cache];
    await Promise.all(spaces.map(fill));
    await spaces[0]!.clear();
    expect(await Promise.all(spaces.map(present))).toEqual([
      kept,
      [...cached, ...kept],
      [...cached, ...kept],
    ]);
  });

  test("a namespace with `evict: false` clears its own entries, but not its limits and locks", async () => {
    const exempt = cache.namespace("exempt", { evict: false });
    await Promise.all([fill(exempt), fill(cache)]);
    await exempt.clear({ only: "cached" });
    expect(await present(exempt)).toEqual([...cached, ...kept]);
    await exempt.clear();
    expect([await present(exempt), await present(cache)]).toEqual([kept.slice(2), [...cached, ...kept]]);
  });

  test("every kind of write makes a value that clear removes", async () => {
    await cache.setMany([["setMany", 1]]);
    await cache.set("conditional", 1, { if: "absent" });
    await cache.compareAndSet("compareAndSet", undefined, 1);
    await cache.update("update", () => 1);
    await cache.getOrSet("getOrSet", () => 1);
    await cache.getOrSet("negative", () => undefined, { negativeTtl: "1h" });
    await cache.namespace("packed", { compress: { aboveBytes: 0 } }).set("1", "x".repeat(100));
    await cache.touch("setMany", "1h");
    await Promise.all([cache.increment("setMany"), cache.increment("increment")]);
    await cache.clear();
    expect([await other.keys().next(), await other.getOrSet("negative", () => 1)]).toEqual([
      { done: true, value: undefined },
      1,
    ]);
  });

  test("a node without `noEvict` spares the keys that the other members protect", async () => {
    const script = await open({ partitions: 4 });
    const flags = Array.from({ length: 40 }, (_, i) => `${i}.flag`);
    await cache.setMany(flags.map((key) => [key, 1]));
    await script.clear();
    expect((await cache.getMany(flags)).size).toBe(flags.length);
    await script.close();
  });

  test("clearing cached values empties near caches", async () => {
    await cache.set("page", 1);
    await expect.poll(() => other.get("page").then(() => other.peek("page"))).toBe(1);
    await cache.clear();
    expect([other.peek("page"), await other.get("page")]).toEqual([undefined, undefined]);
  });

  test("a value isn't stored if cached values were cleared during its load", async () => {
    for (const cleared of [cache, cache.namespace("pages")]) {
      expect(await other.getOrSet("pages:1", () => cleared.clear().then(() => 1))).toBe(1);
      expect(await other.has("pages:1")).toBe(false);
    }
  });

  test("a watcher is told to reload when cached values are cleared", async () => {
    await fill(cache);
    const changes = other.watch();
    await changes.next();
    await cache.clear();
    expect((await changes.next()).value).toEqual({ type: "gap" });
    await changes.return?.();
  });

  test.each([
    { only: "cache" },
    { only: null },
    { cached: true },
    "cached",
    { all: "yes" },
    { all: true, only: "cached" },
  ])("clear refuses %o", (options) => {
    expect(() => cache.clear(options as never)).toThrow(expect.objectContaining({ code: "OPTION_INVALID" }));
  });
});

test("clear of a cache, a namespace or a memoized function keeps the keys of Redis clients", async () => {
  const cluster = await MemoryCluster.start({ partitions: 2 }, 1);
  onTestFinished(() => cluster.close());
  const [redis, cache] = [cluster.client(), cluster.cache()];
  await redis.pipeline().hset("user:7:cart", "book", 1).set("user:8", 1).rpush("orders:pending", 1).exec();
  for (const users of [cache, cache.namespace("user"), cache.namespace("user", { evict: false })]) {
    await users.set("7", 1);
    await users.clear();
    expect([await users.has("7"), await redis.exists("user:7:cart", "user:8")]).toEqual([false, 2]);
  }
  let runs = 0;
  const orders = cache.memoize(() => ++runs, { name: "orders", ttl: "1h" });
  await orders();
  await orders.clear();
  expect([await orders(), await redis.exists("orders:pending")]).toEqual([2, 1]);
  await cache.namespace("user").clear({ all: true });
  expect(await redis.exists("user:7:cart", "user:8")).toBe(0);
});
