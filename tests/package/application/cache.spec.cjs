// Runs in Jest with its default configuration.
const { join } = require("node:path");
const { createCache, Embedded, RingcacheError } = require("ringcache");

test.each(Object.keys(require("ringcache/package.json").exports))("entry point %s loads", (entry) => {
  expect(Object.keys(require(`ringcache${entry.slice(1)}`))).not.toEqual([]);
});

test.each([
  ["Embedded", { coordination: new Embedded() }],
  ["NATS", { coordination: process.env.NATS_URL }],
  ["PostgreSQL", { coordination: process.env.DATABASE_URL }],
])(
  "two nodes share entries through %s",
  async (_, store) => {
    const options = { ...store, platform: "jest", partitions: 8, serializer: "bytes" };
    const one = await createCache({ ...options, node: "one" });
    const two = await createCache({ ...options, node: "two" });
    await one.set("key", Buffer.from("value"));
    await one.close();
    expect(Buffer.from(await two.get("key")).toString()).toBe("value");
    await expect(two.get("")).rejects.toBeInstanceOf(RingcacheError);
    expect(await two.node.metrics()).toContain("ringcache_");
    await two.close();
  },
  60_000,
);

test("a data folder is created and reopened", async () => {
  const open = () =>
    createCache({
      coordination: new Embedded(),
      node: "one",
      partitions: 8,
      data: { dir: join(__dirname, "data") },
    });
  const first = await open();
  await first.set("user", { name: "Alice" });
  await first.close();
  const second = await open();
  expect(await second.get("user")).toStrictEqual({ name: "Alice" });
  await second.close();
}, 60_000);

test("a test cache works under fake timers that were installed before it was loaded", async () => {
  jest.useFakeTimers();
  jest.resetModules();
  const cache = await require("ringcache/testing").createTestCache();
  expect(await cache.getOrSet("a", () => 1, { ttl: "1m" })).toBe(1);
  cache.advance("1m");
  expect([...(await cache.getOrSetMany(["a"], () => [["a", 2]]))]).toEqual([["a", 2]]);
  expect(jest.getTimerCount()).toBe(0);
  await cache.close();
  jest.useRealTimers();
}, 60_000);
