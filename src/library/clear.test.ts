import { beforeAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { entryPoints } from "../../tests/support/entry-points.ts";
import { MemoryCluster } from "../../tests/support/redis/memory-cluster.ts";
import type { Cache } from "../index.ts";

const only = "cached";
const limit = { limit: 1, window: "1h" } as const;
const cached = ["page", "total"];
const kept = ["session:1", "a.flag", "rate-limit:3600000:ip", "lock:job"];

async function fill(cache: Cache): Promise<void> {
  await cache.set("page", 1, { ttl: "1h", stale: "1h" });
  await cache.increment("total", 1, { ttl: "1h" });
  await cache.namespace("session", { evict: false }).set("1", 1);
  await cache.set("a.flag", 1);
  await cache.rateLimit("ip", limit);
  await cache.lock("job", { ttl: "1h" });
}

async function present(cache: Cache): Promise<string[]> {
  const keys = [...cached, ...kept];
  const found = await Promise.all(keys.map((key) => cache.has(key)));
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
  beforeEach(() => cache.clear());

  test("clear removes sessions, counters and locks, unless it is limited to cached values", async () => {
    await fill(cache);
    await cache.clear({ only });
    expect(await present(other)).toEqual(kept);
    await cache.set("page", 2);
    expect(await other.get("page")).toBe(2);
    await cache.clear();
    expect(await present(other)).toEqual([]);
  });

  test("clearing a namespace's cached values leaves other namespaces alone", async () => {
    const spaces = [cache.namespace("é"), cache.namespace("éa"), cache];
    await Promise.all(spaces.map(fill));
    await spaces[0]!.clear({ only });
    expect(await Promise.all(spaces.map(present))).toEqual([
      kept,
      [...cached, ...kept],
      [...cached, ...kept],
    ]);
  });

  test("clearing cached values empties near caches", async () => {
    await cache.set("page", 1);
    await expect.poll(() => other.get("page").then(() => other.peek("page"))).toBe(1);
    await cache.clear({ only });
    expect([other.peek("page"), await other.get("page")]).toEqual([undefined, undefined]);
  });

  test("a value isn't stored if cached values were cleared during its load", async () => {
    for (const cleared of [cache, cache.namespace("pages")]) {
      expect(await other.getOrSet("pages:1", () => cleared.clear({ only }).then(() => 1))).toBe(1);
      expect(await other.has("pages:1")).toBe(false);
    }
  });

  test("a watcher is told to reload when cached values are cleared", async () => {
    await fill(cache);
    const changes = other.watch();
    await changes.next();
    await cache.clear({ only });
    expect((await changes.next()).value).toEqual({ type: "gap" });
    await changes.return?.();
  });

  test.each([{ only: "cache" }, { only: null }, { cached: true }, "cached"])(
    "clear refuses %o",
    (options) => {
      expect(() => cache.clear(options as never)).toThrow(
        expect.objectContaining({ code: "OPTION_INVALID" }),
      );
    },
  );
});

test("clearing cached values frees large collections, but keeps exempt ones and other databases", async () => {
  const cluster = await MemoryCluster.start({ partitions: 1, noEvict: ["queue"] }, 1);
  onTestFinished(() => cluster.close());
  const redis = cluster.client();
  const members = Array.from({ length: 2_000 }, (_, i) => `${i}`.padEnd(100));
  for (const key of ["queue", "list"]) await redis.rpush(key, ...members);
  await redis.pipeline().select(1).set("key", 1).select(0).exec();
  const usedBytes = (): number => cluster.nodes[0]!.stats().memory_bytes;
  const before = usedBytes();
  await cluster.cache().clear({ only });
  await expect.poll(usedBytes).toBeLessThan(0.8 * before);
  expect([await redis.exists("list"), await redis.lrange("queue", 0, -1)]).toEqual([0, members]);
  await redis.select(1);
  expect(await redis.get("key")).toBe("1");
});
