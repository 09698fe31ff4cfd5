/** Tests the driver through the real unstorage package, which Nuxt and Nitro use. */

import { mkdtempSync, rmSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createStorage } from "unstorage";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { Embedded, sharedCache } from "../index.ts";
import { createTestCache, type TestCache } from "../testing.ts";
import ringcache from "./unstorage.ts";

let cache: TestCache;
beforeAll(async () => {
  cache = await createTestCache();
});
afterAll(() => cache.close());

test("unstorage stores, reads, lists and clears the items of a mount", async () => {
  const storage = createStorage();
  storage.mount("app", ringcache({ cache }));
  await storage.setItem("app:users:1", { name: "Alice" });
  await storage.setItem("app:users:2:mail", "a@b.c");
  await storage.setItem("app:posts:1", 5);
  await storage.setItemRaw("app:posts:raw", Buffer.from([0, 255]));
  expect(await storage.getItem("app:users:1")).toEqual({ name: "Alice" });
  expect(await storage.getItemRaw("app:posts:raw")).toEqual(Buffer.from([0, 255]));
  expect([await storage.hasItem("app:posts:1"), await storage.getItem("app:none")]).toEqual([true, null]);
  expect(await storage.getItems(["app:posts:1", "app:none"])).toEqual([
    { key: "app:posts:1", value: 5 },
    { key: "app:none", value: null },
  ]);
  expect((await storage.getKeys("app:users")).sort()).toEqual(["app:users:1", "app:users:2:mail"]);
  await storage.removeItem("app:users:1");
  expect((await storage.getKeys()).sort()).toEqual(["app:posts:1", "app:posts:raw", "app:users:2:mail"]);
  await cache.set("another's", 1);
  await storage.clear("app");
  expect([await storage.getKeys(), await cache.get("another's")]).toEqual([[], 1]);
  await storage.dispose();
  expect(await cache.get("another's")).toBe(1);
});

test("clearing a base removes only the keys under that base", async () => {
  const driver = ringcache({ cache });
  await driver.setItem("a:b:c", "1");
  await driver.setItem("a:bc", "2");
  await driver.clear("a:b:");
  expect(await driver.getKeys("a:")).toEqual(["a:bc"]);
});

test("a mount neither lists nor clears the items of one with a longer base", async () => {
  const own = await createTestCache();
  const storage = createStorage();
  storage.mount("cache", ringcache({ cache: own }));
  storage.mount("db", ringcache({ cache: own, base: "app" }));
  storage.mount("archive", ringcache({ cache: own, base: "app/old" }));
  for (const key of ["cache:page", "db:cart", "archive:order"]) await storage.setItem(key, 1);
  expect((await storage.getKeys()).sort()).toEqual(["archive:order", "cache:page", "db:cart"]);
  await storage.clear("cache");
  expect((await storage.getKeys()).sort()).toEqual(["archive:order", "db:cart"]);
  await storage.clear("db");
  expect(await storage.getKeys()).toEqual(["archive:order"]);
});

test("items live for their own ttl, or that of the driver", async () => {
  const storage = createStorage({ driver: ringcache({ cache, ttl: 10 }) });
  await storage.setItem("short", 1, { ttl: 5 });
  await storage.setItem("usual", 2);
  cache.advance("6s");
  expect([await storage.getItem("short"), await storage.getItem("usual")]).toEqual([null, 2]);
  cache.advance("5s");
  expect(await storage.getItem("usual")).toBeNull();
});

test("given createCache options, the driver opens its own cache and closes it on dispose", async () => {
  const coordination = new Embedded();
  const storage = createStorage({ driver: ringcache({ coordination }) });
  const other = createStorage({ driver: ringcache({ node: "web-2", coordination }) });
  await storage.setItem("key", "value");
  expect(await other.getItem("key")).toBe("value");
  await storage.dispose();
  expect(await other.getItem("key")).toBe("value");
  await other.dispose();
  const refused = createStorage({ driver: ringcache({ node: "not an id" }) });
  await expect(refused.getItem("key")).rejects.toMatchObject({ code: "OPTION_INVALID" });
});

test("while the cache can't join its cluster, driver calls fail fast", async () => {
  const silent = createServer();
  await new Promise<void>((resolve) => silent.listen(0, "127.0.0.1", resolve));
  const { port } = silent.address() as AddressInfo;
  const driver = ringcache({ coordination: `nats://127.0.0.1:${port}`, startTimeoutMs: 10_000 });
  const code = (): Promise<string> => driver.getItem("key").then(String, (error) => error.code);
  expect(await code()).toBe("NOT_READY");
  // A call that waited for the connection attempt would fail with the attempt's error instead.
  const codes = await Promise.all(Array.from({ length: 100 }, code));
  expect(new Set(codes)).toEqual(new Set(["NOT_READY"]));
  silent.close();
  await expect.poll(code).toBe("COORDINATION_UNAVAILABLE");
  await driver.dispose();
});

test.each([
  ["equal options", {}, {}],
  ["the same node id", { node: "web-1" }, { node: "web-1" }],
  ["options that only the first sets", { maxMemory: "8mb" }, {}],
])("two mounts with %s work in one process, and one outlives the other", async (_, first, second) => {
  const coordination = new Embedded();
  const storage = createStorage()
    .mount("a", ringcache({ coordination, base: "a", ...first }))
    .mount("b", ringcache({ coordination, base: "b", ...second }));
  await Promise.all([storage.setItem("a:key", 1), storage.setItem("b:key", 2)]);
  await storage.clear("a");
  await storage.unmount("a");
  expect(await storage.getItem("b:key")).toBe(2);
  await storage.dispose();
  await expect(storage.getItem("b:key")).rejects.toMatchObject({ code: "CLOSED" });
});

test("mounts of different embedded clusters share nothing", async () => {
  const [one, other] = [
    ringcache({ coordination: new Embedded() }),
    ringcache({ coordination: new Embedded() }),
  ];
  await one.setItem("key", "value");
  expect(await other.getItem("key")).toBeNull();
  await Promise.all([one.dispose(), other.dispose()]);
});

test.each([
  [Uint8Array.of(65, 66).buffer, "AB"],
  [Uint16Array.of(0, 0x4141).subarray(1), "AA"],
  [5, "5"],
  [{ a: 1 }, '{"a":1}'],
])("the raw value %o is stored as %s", async (value, text) => {
  const driver = ringcache({ cache });
  await driver.setItemRaw("raw", value);
  expect(await driver.getItemRaw("raw")).toEqual(Buffer.from(text));
});

test("mounts share a node unless they differ in its ID, role or data folder", async () => {
  const coordination = new Embedded();
  const dir = mkdtempSync(join(tmpdir(), "ringcache-mounts-"));
  const mounts = [{}, {}, { node: "named" }, { data: { dir } }, { role: "client" as const }].map((options) =>
    ringcache({ coordination, partitions: 4, ...options }),
  );
  const observer = sharedCache({ coordination, partitions: 4 });
  onTestFinished(async () => {
    await Promise.all([observer.close(), ...mounts.map((mount) => mount.dispose())]);
    rmSync(dir, { recursive: true });
  });
  for (const mount of mounts) await mount.getItem("key");
  await expect.poll(async () => (await observer.status()).members).toHaveLength(3);
  await expect.poll(async () => (await observer.status()).clients).toHaveLength(1);
});
