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
const once = (pattern?: RegExp): unknown[] => (pattern ? [expect.stringMatching(pattern)] : []);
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

test.each<[string, unknown, number, RegExp?]>([
  ["a number of seconds", 60, 1, /reads 60 as the ttl/],
  ["a ttl without a unit", { ttl: "60" }, 1, /"60" has no unit/],
  ["an unknown option", { ttl: 60, tll: 5 }, 1, /no option "tll"; did you mean "ttl"/],
  ["a class instance", new OneMinute(), 1],
  ["inherited options", Object.create({ ttl: 60 }), 1],
  ["null", null, 10],
  ["a value that holds no options", new Date(), 10, /not a Date; the argument is ignored/],
])("set and compareAndSet accept %s", async (key, options, minutes, warning) => {
  await cache.set(key, 0, options as never);
  await cache.set(key, 1, options as never);
  expect(await minutesLeft(key)).toBe(minutes);
  expect(warnings()).toEqual(once(warning));
  await cache.touch(key, "1h");
  expect(await cache.compareAndSet(key, 1, 2, options as never)).toBe(true);
  expect(await minutesLeft(key)).toBe(minutes);
});

test("get, has and delete work as callbacks of map", async () => {
  const keys = ["a", "b"];
  await cache.set("b", 2);
  const values: (number | undefined)[] = await Promise.all(keys.map(cache.get, cache));
  expect(values).toEqual([undefined, 2]);
  expect(await Promise.all(keys.map(cache.has, cache))).toEqual([false, true]);
  expect(await Promise.all(keys.map(cache.delete, cache))).toEqual([false, true]);
  expect(await cache.get("b", null as never)).toBeUndefined();
  expect(warnings()).toEqual([]);
});

test.each<[object, RegExp?]>([
  [{ nodes: "a" }, /^createCache has no option "nodes"; did you mean "node"\?$/],
  [{ colour: "red" }, /^createCache has no option "colour"; valid options: node, /],
  [{ serializer: null }, /serializer of createCache is null/],
  [{ log: { info() {}, warn() {}, error() {} } }, /it has no debug$/],
  [{ onOwn: null, onRelease: null }],
])("createCache accepts %j", async (options, warning) => {
  const opened = await open(options);
  await opened.set("k", [1]);
  expect(await opened.get("k")).toEqual([1]);
  expect(warnings()).toEqual(once(warning));
});

test("createCache reads a class instance", async () => {
  class Settings {
    get maxMemory(): number {
      return 2 ** 23;
    }
  }
  expect((await open(new Settings())).node.stats().memory_max_bytes).toBe(2 ** 23);
});

test("joinRing warns of an unknown option", async () => {
  const ring = await joinRing({ coordination: new Embedded(), ...{ onown: 1 } });
  await ring.close();
  expect(warnings()).toEqual(once(/did you mean "onOwn"/));
});

test.each<[string, (options: never) => unknown]>([
  ["createCache", createCache],
  ["sharedCache", sharedCache],
  ["joinRing", joinRing],
  ["nextCaches", nextCaches],
  ["the unstorage driver", driver],
  ["an adapter that is given a cache", (options: object) => nextCaches({ ...options, cache })],
])("%s refuses a removed option, and names its replacement", async (_, open) => {
  const coordination = new Embedded();
  for (const [options, message] of [
    [{ nats: coordination }, /option nats .* use coordination/],
    [{ coordination, nats: undefined }, /option nats .* use coordination/],
    [{ coordination, maxMemoryBytes: 0 }, /option maxMemoryBytes .* use .*maxMemory$/],
    [{ coordination, advertiseRedis: "127.0.0.1:1" }, /option advertiseRedis .* use advertiseRedisCluster/],
  ] as const) {
    await expect(async () => await open(options as never)).rejects.toMatchObject({
      code: "OPTION_INVALID",
      message: expect.stringMatching(message),
    });
  }
});
