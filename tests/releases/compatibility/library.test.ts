/** The manual's lenient arguments, and the options that were removed. Calls without a cast also check the types. */
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { nextCaches } from "../../../src/adapters/next.ts";
import driver from "../../../src/adapters/unstorage.ts";
import {
  type Cache,
  type CreateCacheOptions,
  createCache,
  Embedded,
  sharedCache,
} from "../../../src/index.ts";
import { joinRing } from "../../../src/ring/index.ts";

const emitWarning = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
const warnings = (): unknown[] => emitWarning.mock.calls.map(([message]) => message);
let cache: Cache<number>;

beforeAll(async () => {
  cache = await createCache<number>({
    coordination: new Embedded(),
    partitions: 4,
    defaults: { ttl: "10m" },
  });
});
beforeEach(() => void emitWarning.mockClear());
afterAll(async () => {
  await cache.close();
  emitWarning.mockRestore();
});

async function open(options: CreateCacheOptions<unknown>): Promise<Cache> {
  const opened = await createCache(Object.assign(options, { coordination: new Embedded(), partitions: 4 }));
  onTestFinished(() => opened.close());
  return opened;
}

async function minutesLeft(key: string): Promise<number> {
  return Math.round(((await cache.entry(key))!.expiresAt! - Date.now()) / 60_000);
}

class OneMinute {
  get ttl(): number {
    return 60;
  }
}

test.each<[string, unknown, number]>([
  ["a class instance", new OneMinute(), 1],
  ["inherited options", Object.create({ ttl: 60 }), 1],
  ["null", null, 10],
])("set and compareAndSet accept %s", async (key, options, minutes) => {
  await cache.set(key, 0, options as never);
  await cache.set(key, 1, options as never);
  expect(await minutesLeft(key)).toBe(minutes);
  expect(warnings()).toEqual([]);
  await cache.touch(key, "1h");
  expect(await cache.compareAndSet(key, 1, 2, options as never)).toBe(true);
  expect(await minutesLeft(key)).toBe(minutes);
});

test.each<[unknown, RegExp]>([
  [60, /such as { ttl: 60 }, not 60$/],
  ["10m", /such as { ttl: 60 }, not "10m"$/],
  [{ ttl: "60" }, /number of seconds .* such as "10m", not "60"$/],
])("set and compareAndSet refuse the options %j, and name the right form", async (options, message) => {
  await expect(cache.set("refused", 1, options as never)).rejects.toThrow(message);
  await expect(cache.compareAndSet("refused", undefined, 1, options as never)).rejects.toThrow(message);
  expect(await cache.has("refused")).toBe(false);
});

test("get, has and delete work as callbacks of map", async () => {
  const keys = ["a", "b"];
  await cache.set("b", 2);
  const values: (number | undefined)[] = await Promise.all(keys.map(cache.get, cache));
  expect(values).toEqual([undefined, 2]);
  expect(keys.map(cache.peek, cache)).toEqual([undefined, undefined]);
  expect(await Promise.all(keys.map(cache.has, cache))).toEqual([false, true]);
  expect(await Promise.all(keys.map(cache.delete, cache))).toEqual([false, true]);
  expect(await cache.get("b", null as never)).toBeUndefined();
  expect(warnings()).toEqual([]);
});

test.each<[object, RegExp]>([
  [{ serializer: null }, /serializer of createCache is null; omit it/],
  [{ log: { info() {}, warn() {}, error() {} } }, /it has no debug$/],
])("createCache refuses %j", async (options, message) => {
  await expect(open(options)).rejects.toMatchObject({
    code: "OPTION_INVALID",
    message: expect.stringMatching(message),
  });
});

test("createCache accepts hooks that are null", async () => {
  const opened = await open({ onOwn: null, onRelease: null } as never);
  await opened.set("k", [1]);
  expect([await opened.get("k"), warnings()]).toEqual([[1], []]);
});

test("createCache reads a class instance", async () => {
  class Settings {
    get maxMemory(): number {
      return 2 ** 23;
    }
  }
  expect((await open(new Settings())).node.stats().memory_max_bytes).toBe(2 ** 23);
});

test("sharedCache accepts hooks that are null", async () => {
  await sharedCache({ coordination: new Embedded(), onOwn: null as never }).close();
  expect(warnings()).toEqual([]);
});

test.each<[string, (options: never) => unknown]>([
  ["createCache", createCache],
  ["sharedCache", sharedCache],
  ["joinRing", joinRing],
  ["nextCaches", nextCaches],
  ["the unstorage driver", driver],
  ["an adapter that is given a cache", (options: object) => nextCaches({ ...options, cache })],
])("%s refuses an unknown or removed option, and suggests the right one", async (whose, open) => {
  const coordination = new Embedded();
  const ofCache = (name: string): string => (whose === "joinRing" ? "valid options: node, " : `"${name}"?`);
  for (const [options, advice] of [
    [{ coordination, platfrom: "staging" }, 'has no option "platfrom"; did you mean "platform"?'],
    [{ coordination, cluster: "staging" }, '"platform"?'],
    [{ coordination, replicas: 2 }, '"backups"?'],
    [{ coordination, dataDir: "./data" }, ofCache("data")],
    [{ coordination, colour: "red" }, "valid options: node, "],
    [{ nats: coordination }, '"coordination"?'],
    [{ coordination, nats: undefined }, '"coordination"?'],
    [{ coordination, maxMemoryBytes: 0 }, ofCache("maxMemory")],
    [{ coordination, advertiseRedis: "127.0.0.1:1" }, '"advertiseRedisCluster"?'],
  ] as const) {
    await expect(async () => await open(options as never)).rejects.toMatchObject({
      code: "OPTION_INVALID",
      message: expect.stringContaining(advice),
    });
  }
});

test("an inherited option with an unknown name is refused", async () => {
  await expect(open(Object.create({ platfrom: "staging" }))).rejects.toThrow('did you mean "platform"?');
});

test.each([nextCaches, driver])("an adapter refuses an option that it would ignore (%#)", (open) => {
  expect(() => open({ cache, platform: "staging" })).toThrow("given a cache can't apply platform");
  expect(() => open({ cache: undefined as never })).toThrow("the cache of an adapter is undefined");
  expect(() => open({ coordination: new Embedded(), join: "wait" })).toThrow("remove join");
});
