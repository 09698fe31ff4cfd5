import { execFileSync } from "node:child_process";
import { afterEach, expect, test } from "vitest";
import { until } from "../../../tests/support/recorder.ts";
import { Embedded } from "../../ring/member-options.ts";
import type { Cache } from "../cache.ts";
import { type CreateCacheOptions, createCache } from "../create-cache.ts";

const caches: Cache<unknown>[] = [];

afterEach(async () => {
  await Promise.all(caches.splice(0).map((cache) => cache.close()));
});

async function cluster(count: number, options: CreateCacheOptions<unknown> = {}): Promise<Cache<unknown>[]> {
  const coordination = new Embedded();
  const common = { coordination, partitions: 8, backups: 1, near: { maxMemory: "1mb" }, ...options };
  const opened = Array.from({ length: count }, (_, i) => createCache({ ...common, node: `n${i + 1}` }));
  caches.push(...(await Promise.all(opened)));
  await Promise.all(caches.map((cache) => cache.node.ring.waitForNodes(count)));
  await caches[0]!.node.ring.waitForPartitions();
  return caches;
}

test("a value stays in the near cache until any node changes it", async () => {
  const [one, two, three] = (await cluster(3)) as [Cache, Cache, Cache];
  await one.set("user", { name: "Ada" });
  await until(async () => {
    await Promise.all([one, two, three].map((cache) => cache.get("user")));
    return [one, two, three].every((cache) => cache.peek("user") !== undefined);
  }, "each has a near-cache entry");
  expect(two.peek("user")).toEqual({ name: "Ada" });
  for (const [i, writer] of [one, two, three].entries()) {
    await writer.set("user", { name: `Ada ${i}` });
    for (const cache of [one, two, three]) expect(cache.peek("user")).toBeUndefined();
    for (const cache of [one, two, three]) expect(await cache.get("user")).toEqual({ name: `Ada ${i}` });
    for (const cache of [one, two, three]) expect(cache.peek("user")).toEqual({ name: `Ada ${i}` });
  }
});

/** Reads the key until it is in the near cache. */
async function near(cache: Cache, key: string): Promise<unknown> {
  await until(
    async () => (await cache.get(key)) === undefined || cache.peek(key) !== undefined,
    "the key is near-cached",
  );
  return cache.peek(key);
}

test("a client node also has a near cache, which follows the members' writes", async () => {
  const coordination = new Embedded();
  const common = { coordination, partitions: 8, backups: 1, near: { maxMemory: "1mb" } };
  const members = await Promise.all(["n1", "n2"].map((node) => createCache({ ...common, node })));
  const client = await createCache({ ...common, node: "job", role: "client" });
  caches.push(client, ...members);
  for (let i = 0; i < 5; i++) {
    await members[i % 2]!.set("key", i);
    await until(
      async () => (await client.get("key")) === i && client.peek("key") === i,
      "the key is near-cached",
    );
  }
});

test("near-cache values are frozen and shared, or decoded for each read if they can't be frozen", async () => {
  const [, two] = await cluster(2, { serializer: "structured", near: { maxMemory: "1mb", frozen: true } });
  const list = { tags: ["a", { deep: true }] };
  await two!.set("list", list);
  const shared = (await near(two!, "list")) as typeof list;
  expect(shared).toEqual(list);
  expect(two!.peek("list")).toBe(shared);
  expect(() => shared.tags.push("b")).toThrow(TypeError);
  const map = new Map([["a", new Date(0)]]);
  await two!.set("map", map);
  const own = (await near(two!, "map")) as typeof map;
  own.clear();
  expect(two!.peek("map")).toEqual(map);
});

test("every way of removing or changing an entry invalidates it in near caches", async () => {
  const [one, two] = (await cluster(2, { compress: { aboveBytes: 100 } })) as [Cache, Cache];
  const long = "long ".repeat(1_000);
  const ends: Record<string, () => Promise<unknown>> = {
    delete: () => one.delete("key"),
    expire: () => one.expire("key"),
    invalidateTag: () => one.invalidateTag("tag"),
    clear: () => one.clear(),
    touch: () => one.touch("key", "1ms"),
  };
  for (const [name, end] of Object.entries(ends)) {
    await one.set("key", long, { tags: ["tag"] });
    expect(await near(two, "key"), name).toBe(long);
    await end();
    expect(two.peek("key"), name).toBeUndefined();
  }
  await one.set("key", 1);
  expect(await near(two, "key")).toBe(1);
  expect(await one.increment("key")).toBe(2);
  expect([two.peek("key"), await two.get("key")]).toEqual([undefined, 2]);
});

test("a value read right after a write enters the near cache, even on the node with its replica", async () => {
  const all = await cluster(3);
  await all[0]!.set("key", -1);
  for (const cache of all) await near(cache, "key");
  const readersThatKeep = async () => {
    let kept = 0;
    for (const [i, reader] of all.entries()) {
      // Readers that the owner tracks make the next write dirty at the replica.
      await Promise.all(all.map((cache) => cache.get("key")));
      await all[(i + 1) % 3]!.set("key", i);
      expect(await reader.get("key")).toBe(i);
      if (reader.peek("key") === i) kept++;
    }
    return kept;
  };
  await expect.poll(readersThatKeep).toBe(3);
});

test.each(["short", "long ".repeat(1_000)])(
  "a near hit doesn't overtake this process's unfinished write (%#)",
  async (value) => {
    for (const cache of await cluster(3, { compress: { aboveBytes: 100 } })) {
      await cache.set("key", "old");
      expect(await near(cache, "key")).toBe("old");
      const calls = [cache.set("key", value), cache.get("key"), cache.getOrSet("key", () => "loaded")];
      expect(await Promise.all(calls)).toEqual([undefined, value, value]);
    }
  },
);

test("getOrSet is served from the near cache until an eager refresh is due", async () => {
  const [one, two] = (await cluster(2)) as [Cache, Cache];
  let made = 0;
  const factory = (): number => ++made;
  expect(await one.getOrSet("key", factory, { ttl: "10s" })).toBe(1);
  await until(async () => {
    expect(await two.getOrSet("key", factory, { ttl: "10s" })).toBe(1);
    return two.peek("key") === 1;
  }, "the key is near-cached");
  await until(async () => {
    await two.getOrSet("key", factory, { ttl: "10s", eager: 0.001 });
    return made === 2;
  }, "the value is reloaded");
});

test("getMany populates the near cache", async () => {
  const [one, two] = (await cluster(2)) as [Cache, Cache];
  const keys = Array.from({ length: 50 }, (_, i) => `key-${i}`);
  await one.setMany(keys.map((key, i) => [key, i]));
  await until(async () => {
    expect([...(await two.getMany([...keys, "none"])).values()]).toEqual(keys.map((_, i) => i));
    return keys.every((key) => two.peek(key) !== undefined);
  }, "the near caches are populated");
  await one.set("key-7", "changed");
  expect((await two.getMany(keys)).get("key-7")).toBe("changed");
});

test("a near-cache entry expires no later than the owner's entry", async () => {
  const [one, two] = (await cluster(2)) as [Cache, Cache];
  await one.set("key", 1, { ttl: "400ms" });
  await near(two, "key");
  await until(async () => (await one.get("key")) === undefined, "the entry has expired");
  expect(two.peek("key")).toBeUndefined();
});

test("the near cache stays within its memory limit and keeps entries that are in use", async () => {
  const [cache] = (await cluster(1)) as [Cache];
  const text = "x".repeat(10_000);
  const keys = Array.from({ length: 300 }, (_, i) => `key-${i}`);
  await cache.set("used", text);
  await cache.get("used");
  for (const key of keys) {
    await cache.set(key, text);
    await cache.get(key);
    // Keys may share a tracking slot, so writing another key can invalidate this one, which is then fetched
    // again.
    await cache.get("used");
  }
  const kept = keys.filter((key) => cache.peek(key) !== undefined);
  expect(kept.length).toBeGreaterThan(80);
  expect(kept.length).toBeLessThan(105);
  expect(cache.peek("used")).toBe(text);
});

test("with eventual consistency, a write still invalidates near caches", async () => {
  const [one, two] = (await cluster(2, { near: { maxMemory: "1mb", consistency: "eventual" } })) as [
    Cache,
    Cache,
  ];
  await one.set("key", 1);
  await near(two, "key");
  await one.set("key", 2);
  await until(() => two.peek("key") !== 1, "the near-cache entry is invalidated");
  expect(await two.get("key")).toBe(2);
});

test("namespace objects with the same name share near-cache entries, even after all entries were dropped", async () => {
  const [cache] = (await cluster(1)) as [Cache];
  const [one, two] = [cache.namespace("n"), cache.namespace("n")];
  for (const value of [1, 2]) {
    await one.set("key", value);
    expect([await near(one, "key"), two.peek("key")]).toEqual([value, value]);
  }
});

test("100,000 dropped namespaces retain little more than near.maxMemory", () => {
  const file = new URL("../../../dist/index.js", import.meta.url).href;
  const script = `const { createCache, Embedded } = await import(${JSON.stringify(file)});
    const cache = await createCache({ coordination: new Embedded(), near: { maxMemory: "1mb" } });
    const heapBytes = () => (gc(), process.memoryUsage().heapUsed);
    const before = heapBytes();
    for (let i = 0; i < 100_000; i++) {
      const tenant = cache.namespace("tenant-" + i);
      if (i % 5 === 0) await tenant.set("key", i).then(() => tenant.get("key"));
      if (i % 500 === 0) await new Promise(setImmediate);
    }
    process.stdout.write(String(heapBytes() - before));
    await cache.close();`;
  const output = execFileSync(process.execPath, ["--expose-gc", "--input-type=module", "-e", script]);
  expect(Number.parseInt(output.toString(), 10)).toBeLessThan(5 * 1024 * 1024);
});
