/** Loaded values are evicted before the state that shares their memory. Nothing here is exempt from eviction. */
import { promisify } from "node:util";
import { Redlock } from "@sesamecare-oss/redlock";
import { RedisStore } from "connect-redis";
import { Redis } from "ioredis";
import Keyv from "keyv";
import { createClient } from "redis";
import { describe, expect, onTestFinished, test } from "vitest";
import { KeyvRingcache } from "../../src/adapters/keyv.ts";
import type { Cache } from "../../src/index.ts";
import { createTestCache } from "../../src/testing.ts";
import { entryPoints } from "../support/entry-points.ts";

const mb = 1024 ** 2;
const ids = Array.from({ length: 300 }, (_, i) => `${i}`);

/** Each page is read three times, so that the policy prefers it to entries that were only written. */
async function loadPages(cache: Cache, megabytes: number, pageBytes: number): Promise<void> {
  const page = "x".repeat(pageBytes);
  for (let batch = 0; batch < megabytes; batch++) {
    const keys = Array.from({ length: mb / pageBytes }, (_, i) => `page:${pageBytes}:${batch}:${i}`);
    for (const _ of [1, 2, 3]) await Promise.all(keys.map((key) => cache.getOrSet(key, () => page)));
  }
}

async function megabytesOf(cache: Cache, prefix: string): Promise<number> {
  let sizeBytes = 0;
  for await (const [, value] of cache.entries({ prefix })) sizeBytes += (value as string).length;
  return sizeBytes / mb;
}

const { cluster } = entryPoints.find(({ name }) => name === "sharedCache")!;
const options = { maxMemory: "16mb", partitions: 32, near: false, redis: true } as object;

describe("with Redis libraries", () => {
  const { open } = cluster();

  test("pages and clear cost no session or lock, and pages no counter, cart or idempotency key", async () => {
    const first = await open(options);
    await loadPages(first, 8, 2_000);
    await Promise.all(
      ids.flatMap((id) => [
        first.increment(`count:${id}`),
        first.update(`cart:${id}`, () => ["book"]),
        first.set(`request:${id}`, true, { if: "absent", ttl: "1d" }),
      ]),
    );
    // These members get the entries through a replica sync.
    const [cache] = [await open(options), await open(options)];
    await first.close();
    const url = await cache.redisUrl();
    const [redis, client] = [new Redis(url), await createClient({ url }).connect()];
    onTestFinished(() => void [redis.disconnect(), client.destroy()]);
    const store = new RedisStore({ client });
    const redlock = new Redlock([redis], { retryCount: 0 });
    await Promise.all(ids.map((id) => promisify(store.set.bind(store))(id, { cookie: {} } as never)));
    await Promise.all(ids.map((id) => redlock.acquire([`redlock:${id}`], 600_000)));
    await redis.rpush("{jobs}:waiting", ...new Array(1_000).fill("j".repeat(1_000)));
    const present = (prefixes: string[]) =>
      Promise.all(prefixes.map((one) => redis.exists(ids.map((id) => one + id))));

    await loadPages(cache, 24, 2_000);
    await loadPages(cache, 48, 100_000);
    expect(await megabytesOf(cache, "page:")).toBeLessThan(16);
    expect(await present(["count:", "cart:", "request:"])).toEqual([300, 300, 300]);
    await cache.clear();
    expect(await megabytesOf(cache, "page:")).toBe(0);
    expect([await present(["sess:", "redlock:"]), await redis.llen("{jobs}:waiting")]).toEqual([
      [300, 300],
      1_000,
    ]);
  });
});

test("pages that are cached through Keyv don't displace state", async () => {
  await using cache = await createTestCache();
  await cache.setMany(ids.map((id) => [id, "cart"]));
  const keyv = new Keyv({ store: new KeyvRingcache(cache) });
  for (let page = 0; page < 4_000; page++) {
    await keyv.set(`${page}`, "x".repeat(10_000));
    for (const _ of [1, 2]) await keyv.get(`${page}`);
  }
  expect((await cache.getMany(ids)).size).toBe(ids.length);
});

test("with more state than memory, loaded values keep half of what is stored", async () => {
  await using cache = await createTestCache();
  const value = "x".repeat(4_000);
  for (let i = 0; i < 7_000; i++) {
    await cache.getOrSet(`page:${i}`, () => value);
    for (const name of ["a", "b"]) await cache.set(`state:${name}:${i}`, value);
  }
  const [pages, state] = [await megabytesOf(cache, "page:"), await megabytesOf(cache, "state:")];
  expect(pages / (pages + state)).toBeCloseTo(0.5, 1);
});

describe("with all state in one partition", () => {
  const { open } = cluster();

  test("the other owner's loaded values give way", async () => {
    const [cache] = [await open(options), await open(options)];
    const keys = Array.from({ length: 1_200 }, (_, i) => `{cart}:${i}`);
    await cache.setMany(keys.map((key) => [key, "s".repeat(4_000)]));
    await loadPages(cache, 40, 4_000);
    expect((await cache.getMany(keys)).size).toBe(keys.length);
  });
});
