// Runs in Jest, and never closes its cache.
const { RingcacheError, sharedCache } = require("ringcache");

const options = { coordination: process.env.NATS_URL, platform: "jest-shared", partitions: 8 };

async function expectToWork(cache, key) {
  await cache.set(key, { name: "Alice" });
  while (cache.peek(key) === undefined) await cache.get(key);
  expect(cache.peek(key)).toStrictEqual({ name: "Alice" });
  expect(await cache.getOrSet(`${key} ${__filename}`, () => [1])).toStrictEqual([1]);
  await expect(cache.get("")).rejects.toBeInstanceOf(RingcacheError);
}

test("under fake timers that were installed before the node started", async () => {
  jest.useFakeTimers();
  const cache = sharedCache(options);
  await expectToWork(cache, "fake");
  jest.advanceTimersByTime(3_600_000);
  await expectToWork(cache, "later");
  expect(jest.getTimerCount()).toBe(0);
  jest.useRealTimers();
}, 60_000);

test("under real timers", async () => {
  const cache = sharedCache(options);
  await expectToWork(cache, "real");
  const bytes = cache.namespace("bytes", { serializer: "bytes" });
  await bytes.set("large", Buffer.alloc(300_000, 1));
  expect((await bytes.get("large")).length).toBe(300_000);
  const structured = cache.namespace("structured", { serializer: "structured" });
  await structured.set("map", new Map([[1, 2]]));
  expect([...(await structured.get("map"))]).toEqual([[1, 2]]);
}, 60_000);

test("with a Redis URL, on its thread and embedded", async () => {
  const { Embedded } = require("ringcache");
  for (const coordination of [options.coordination, new Embedded()]) {
    const cache = sharedCache({ ...options, coordination, platform: "jest-redis", redis: true });
    expect(await cache.getOrSet("key", () => [1])).toStrictEqual([1]);
    const { port, password } = new URL(await cache.redisUrl());
    const socket = require("node:net").connect(Number(port), "127.0.0.1");
    socket.end(`AUTH ${password}\r\nEVAL "return 1 + 1" 0\r\n`);
    expect((await socket.toArray()).join("")).toBe("+OK\r\n:2\r\n");
    await cache.close();
  }
}, 60_000);

test("with a package that was loaded under fake timers", async () => {
  jest.useFakeTimers();
  jest.resetModules();
  const cache = require("ringcache").sharedCache({ ...options, platform: "jest-reloaded" });
  await cache.set("key", 1);
  while (cache.peek("key") === undefined) await cache.get("key");
  expect(jest.getTimerCount()).toBe(0);
  jest.useRealTimers();
}, 60_000);
