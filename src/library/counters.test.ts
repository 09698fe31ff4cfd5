import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { MemoryCluster } from "../../tests/support/redis/memory-cluster.ts";
import type { RateLimitOptions } from "../index.ts";
import { createTestCache, type TestCache } from "../testing.ts";

let cache: TestCache;
beforeEach(async () => {
  cache = await createTestCache({
    defaults: { ttl: "1h", jitter: "1d", idle: "2s", stale: "1h", tags: ["all"] },
  });
});
afterEach(() => cache.close());

test("a counter and a lock last exactly their ttl, whatever the cache's defaults are", async () => {
  await cache.increment("counter", 1, { ttl: "10s" });
  await cache.lock("lock", { ttl: "10s" });
  cache.advance("9999ms");
  expect([await cache.increment("counter", 1, { ttl: "10s" }), await cache.lock("lock", { ttl: 1 })]).toEqual(
    [2, undefined],
  );
  cache.advance("1ms");
  expect(await cache.entry("counter")).toBeUndefined();
  expect(await cache.lock("lock", { ttl: 1 })).toBeDefined();
});

test("a counter without a ttl gets the default ttl, but no jitter", async () => {
  const windows = cache.namespace("windows", { defaults: { ttl: "10s", idle: 0 } });
  await windows.increment("counter");
  cache.advance("9s");
  expect(await windows.increment("counter")).toBe(2);
  cache.advance("1s");
  expect(await windows.increment("counter")).toBe(1);
});

test("rateLimit allows `limit` calls per window, and reports the remaining calls and the reset time", async () => {
  const take = () => cache.rateLimit("alice", { limit: 2, window: "10s" });
  await cache.set("alice", "a value of the same name");
  const first = await take();
  const resetAt = (await cache.entry("rate-limit:10000;2:alice"))!.expiresAt!;
  cache.advance("9s");
  await cache.invalidateTag("all");
  expect([first, await take(), await take()]).toEqual([
    { allowed: true, remaining: 1, resetAt },
    { allowed: true, remaining: 0, resetAt },
    { allowed: false, remaining: 0, resetAt },
  ]);
  cache.advance("1s");
  expect(await take()).toEqual({ allowed: true, remaining: 1, resetAt: resetAt + 10_000 });
  expect(await cache.rateLimit("bob", { limit: 0, window: 1 })).toMatchObject({ allowed: false });
});

test("a burst limit and a sustained limit on one key count separately", async () => {
  const allowed: boolean[] = [];
  for (let i = 0; i < 4; i++) {
    await cache.rateLimit("ip", { limit: 100, window: "1s" });
    allowed.push((await cache.rateLimit("ip", { limit: 3, window: "1m" })).allowed);
    cache.advance("1s");
  }
  expect(allowed).toEqual([true, true, true, false]);
});

test("limits with different names count separately, whatever their names and keys contain", async () => {
  const names = [undefined, "login", "login:a", "login%3Aa", "60000", "/login"];
  const keys = ["ip", "a:ip", "login:ip", "/login:ip", "60000:ip"];
  const take = (name: string | undefined, key: string) =>
    cache.rateLimit(key, { name, limit: 1, window: "1m" });
  for (const allowed of [true, false])
    for (const name of names)
      for (const key of keys) expect(await take(name, key)).toMatchObject({ allowed });
  await cache.delete("rate-limit:60000/login:ip");
  expect([await take("login", "ip"), await take(undefined, "ip")]).toMatchObject([
    { allowed: true },
    { allowed: false },
  ]);
});

test.each([
  [{ name: "", limit: 1, window: 1 }],
  [{ name: 5, limit: 1, window: 1 }],
  [{ name: "\ud800", limit: 1, window: 1 }],
  [undefined],
  [{ limit: 1 }],
  [{ window: 1 }],
  [{ limit: "5", window: 1 }],
  [{ limit: -1, window: 1 }],
  [{ limit: 1.5, window: 1 }],
  [{ limit: 1, window: 0 }],
  [{ limit: 1, window: "soon" }],
  [{ limit: 1, windowMs: 1 }],
  [{ limit: 1, window: 1, tolerance: -0.1 }],
  [{ limit: 1, window: 1, tolerance: 10 }],
  [{ limit: 1, window: 1, tolerance: "0.1" }],
  [{ limit: 1, window: 1, tolerance: null }],
  [{ limit: 1, window: 1, tolerance: Number.NaN }],
])("rateLimit refuses %o", async (options) => {
  await expect(cache.rateLimit("key", options as RateLimitOptions)).rejects.toMatchObject({
    code: "OPTION_INVALID",
  });
});

test("rateLimit refuses a missing key instead of counting all such callers together", async () => {
  const limited = cache.rateLimit(undefined as never, { limit: 1, window: 1 });
  await expect(limited).rejects.toMatchObject({ code: "KEY_MISSING" });
});

test("concurrent callers at three nodes share one limit, with one request each", async () => {
  const cluster = await MemoryCluster.start({ partitions: 8 });
  onTestFinished(() => cluster.close());
  const caches = [0, 1, 2].map((index) => cluster.cache(index));
  const requests = vi.spyOn(cluster.nodes[0]!, "execute");
  const calls = Array.from({ length: 90 }, (_, i) =>
    caches[i % 3]!.rateLimit("ip", { limit: 50, window: "1h" }),
  );
  const allowed = (await Promise.all(calls)).filter((result) => result.allowed);
  expect(allowed.map(({ remaining }) => remaining).sort((a, b) => a - b)).toEqual([...Array(50).keys()]);
  expect(requests).toHaveBeenCalledTimes(30);
});
