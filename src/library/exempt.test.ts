import { expect, onTestFinished, test } from "vitest";
import { type Cache, createCache, Embedded } from "../index.ts";
import { settledBatch } from "./encoding/results.ts";

const page = "x".repeat(10_000);

async function open(options = {}): Promise<Cache> {
  const cache = await createCache({
    coordination: new Embedded(),
    partitions: 4,
    maxMemory: "8mb",
    ...options,
  });
  onTestFinished(() => cache.close());
  return cache;
}

async function burst(cache: Cache): Promise<void> {
  // Entries that are read again displace even those that have been read once.
  for (let i = 0; i < 3_000; i++) await cache.set(`page ${i}`, page).then(() => cache.get(`page ${i}`));
}

test("every way of writing to a namespace with `evict: false` survives a burst of other entries", async () => {
  const cache = await open({ noEvict: ["flag:*"] });
  const write = async (space: Cache): Promise<void> => {
    await space.set("set", 1);
    await space.setMany([["setMany", 1]]);
    await space.compareAndSet("compareAndSet", undefined, 1);
    await space.update("update", () => 1);
    await space.getOrSet("getOrSet", () => 1);
    await space.increment("increment", 1, { ttl: "1h" });
    await space.namespace("nested", { serializer: "structured" }).set("rewritten", 0);
    await space.increment("nested:rewritten");
    await space.rateLimit("ip", { limit: 1, window: "1h" });
    await space.touch("set", "1h");
  };
  const [kept, ordinary] = [cache.namespace("kept", { evict: false }), cache.namespace("ordinary")];
  await Promise.all([write(kept), write(ordinary), cache.set("flag:beta", 1)]);
  await burst(cache);
  const keys = [
    "set",
    "setMany",
    "compareAndSet",
    "update",
    "getOrSet",
    "increment",
    "nested:rewritten",
    "rate-limit:3600000;1:ip",
  ];
  expect([...(await kept.getMany(keys))]).toEqual(keys.map((key) => [key, 1]));
  expect([await ordinary.get("setMany"), await cache.get("flag:beta")]).toEqual([undefined, 1]);
});

test("beyond its share an exempt namespace throws MEMORY_FULL, while the rest keeps caching", async () => {
  const cache = await open();
  const kept = cache.namespace("kept", { evict: false });
  const stored = await settledBatch(
    kept.setMany(Array.from({ length: 600 }, (_, i) => [`${i}`, page] as const)),
  );
  expect(new Set([...stored.errors.values()].map((error) => Reflect.get(error, "code")))).toEqual(
    new Set(["MEMORY_FULL"]),
  );
  expect(stored.size).toBeGreaterThan(350);
  expect([await kept.getOrSet("loaded", () => page), await kept.has("loaded")]).toEqual([page, false]);
  await burst(cache);
  expect([(await kept.getMany(stored.keys())).size, await cache.has("page 2999")]).toEqual([
    stored.size,
    true,
  ]);
  await expect(open({ noEvict: "sess:*" })).rejects.toMatchObject({ code: "OPTION_INVALID" });
});
