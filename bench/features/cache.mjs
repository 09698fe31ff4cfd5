/** The methods of `Cache`, and of what they return. */
import { Mutex } from "redis-semaphore";
import { amongOthers, drain, flat, linear, oneValue, scanAll } from "./case.mjs";

/** @import { Area, Case, Step } from "./case.mjs" */

const hour = { ttl: "1h" };
const limit = { name: "api", limit: 1e12, window: "1h" };

/** @type {Step} */
const redisGet = async ({ redis, key }) => JSON.parse(await redis.get(key));
/** @type {Step} */
const redisSet = ({ redis, key, value }) => redis.set(key, JSON.stringify(value));
/** @type {(context: object, keys: string[]) => Promise<unknown[]>} */
const redisGetMany = async ({ redis }, keys) => (await redis.mget(keys)).map((text) => JSON.parse(text));
/** @type {Step} Each call has a key of its own, which this process hasn't read. */
const ownValue = ({ store, i, value }) => store([`own:${i}`], value);
/** @type {Step} */
const ownKeys = ({ store, names, n, i }) => store(names(n, i));
/** @type {Step} */
const sharedKeys = async ({ store, names, text, n }) => {
  const keys = names(n);
  await store(keys);
  return { keys, value: text(100) };
};

/** @type {(kind: typeof flat, name: string, call: Step, redis?: Step, before?: Step) => Case} */
const ofValue = (kind, name, call, redis, before) =>
  kind(`${name} of N bytes`, 1_000, call, { setUp: oneValue, redis, before });
/** @type {(name: string, call: Step, redis?: Step) => Case} */
const amongEntries = (name, call, redis) =>
  flat(`${name} among N entries`, 1_000, call, { setUp: amongOthers, redis });

/** @type {Step} Opens N watchers, each on a prefix of its own. An empty partition would tell them nothing. */
async function watching({ cache, store, names, n }) {
  await store(names(1_000, "other"));
  const stop = new AbortController();
  const watchers = Array.from({ length: n }, (_, i) =>
    cache.watch({ prefix: `room${i}:`, signal: stop.signal }),
  );
  await Promise.all(watchers.map((watcher) => watcher.next()));
  // They end with an abort error.
  for (const watcher of watchers) drain(watcher).catch(() => {});
  return { stop };
}
const watched = { setUp: watching, tearDown: ({ stop }) => stop.abort() };

/** @type {Step} */
async function tagged({ cache, redis, isRedis, store, names, n, i }) {
  const keys = names(n, i);
  if (isRedis) await Promise.all([store(keys), redis.sadd(`tag${i}`, keys)]);
  else
    await cache.setMany(
      keys.map((key) => [key, key]),
      { tags: [`tag${i}`] },
    );
}

/** @type {(name: string, size: number | number[], bytes: number, more?: Partial<Case>) => Case} */
const setMany = (name, size, bytes, more) =>
  linear(name, size, ({ cache, keys, value }) => cache.setMany(keys.map((key) => [key, value])), {
    setUp: ({ names, text, n }) => ({ keys: names(n), value: text(bytes) }),
    redis: ({ redis, keys, value }) => redis.mset(keys.flatMap((key) => [key, JSON.stringify(value)])),
    ...more,
  });

// biome-ignore format: one row per case
const singleKeys = [
  ofValue(linear, "Cache.get, first,", ({ cache, i }) => cache.get(`own:${i}`), redisGet, ownValue),
  ofValue(linear, "Cache.get, repeated,", ({ cache, key }) => cache.get(key), redisGet),
  ofValue(linear, "Cache.peek", ({ cache, key }) => cache.peek(key) ?? cache.get(key)),
  ofValue(linear, "Cache.entry", ({ cache, key }) => cache.entry(key), (c) => Promise.all([redisGet(c), c.redis.pttl(c.key)])),
  ofValue(linear, "Cache.getOrSet, hit,", ({ cache, key, value }) => cache.getOrSet(key, () => value, hour), redisGet),
  ofValue(linear, "Cache.getOrSet, miss,", ({ cache, i, value }) => cache.getOrSet(`new:${i}`, () => value, hour), (c) => c.redis.get("absent").then(() => redisSet(c))),
  ofValue(linear, "Cache.set", ({ cache, i, value }) => cache.set(`key:${i % 100}`, value), redisSet),
  ofValue(linear, "Cache.compareAndSet", ({ cache, i, value }) => cache.compareAndSet(`own:${i}`, value, value), undefined, ownValue),
  ofValue(linear, "Cache.update", ({ cache, i, value }) => cache.update(`key:${i % 100}`, () => value), async (c) => {
    await Promise.all([c.redis.watch(c.key), redisGet(c)]);
    await c.redis.multi().set(c.key, JSON.stringify(c.value)).exec();
  }),
  ofValue(linear, "Cache.pull", ({ cache, i }) => cache.pull(`own:${i}`), ({ redis, i }) => redis.getdel(`own:${i}`), ownValue),
  ...[
    ["has", ({ cache, i }) => cache.has(`own:${i}`), ({ redis, i }) => redis.exists(`own:${i}`)],
    ["touch", ({ cache, i }) => cache.touch(`own:${i}`, "1h"), ({ redis, i }) => redis.expire(`own:${i}`, 3_600)],
    ["expire", ({ cache, i }) => cache.expire(`own:${i}`), ({ redis, i }) => redis.pexpire(`own:${i}`, 0)],
    ["delete", ({ cache, i }) => cache.delete(`own:${i}`), ({ redis, i }) => redis.del(`own:${i}`)],
  ].map(([method, call, redis]) => flat(`Cache.${method} of N bytes`, 20_000, call, { setUp: oneValue, before: ownValue, redis })),
  amongEntries("Cache.get of an absent key", ({ cache, i }) => cache.get(`absent:${i % 100}`), ({ redis }) => redis.get("absent")),
  amongEntries("Cache.increment", ({ cache, i }) => cache.increment(`count:${i % 100}`), ({ redis }) => redis.incr("count")),
  amongEntries("Cache.rateLimit", ({ cache, i }) => cache.rateLimit(`${i % 100}`, limit), ({ redis }) => redis.multi().incr("count").pexpire("count", 3_600_000, "NX").exec()),
  amongEntries("Cache.peekRateLimit", ({ cache, i }) => cache.peekRateLimit(`${i % 100}`, limit), ({ redis }) => redis.get("count")),
  amongEntries("Cache.resetRateLimit", ({ cache, i }) => cache.resetRateLimit(`${i % 100}`, limit), ({ redis }) => redis.del("count")),
  amongEntries("Cache.withLock", ({ cache, i }) => cache.withLock(`${i}`, () => {}), async ({ redis, i }) => {
    const mutex = new Mutex(redis, `${i}`);
    await mutex.acquire();
    await mutex.release();
  }),
  amongEntries("Cache.lock, Lease.renew and Lease.release", async ({ cache, i }) => {
    const lease = await cache.lock(`${i}`, hour);
    await lease.renew();
    await lease.release();
  }),
];

/** @type {Step} */
const memoizing = ({ cache, names, n }) => ({
  ids: names(n),
  list: cache.memoize(async () => 1, { name: "list", redefine: true, ...hour }),
});

// biome-ignore format: one row per case
const manyKeys = [
  linear("Cache.getMany, first, of N keys", [100, 10_000], ({ cache, names, n, i }) => cache.getMany(names(n, i)), { before: ownKeys, redis: (c) => redisGetMany(c, c.names(c.n, c.i)) }),
  linear("Cache.getMany, repeated, of N keys", 100, ({ cache, keys }) => cache.getMany(keys), { setUp: sharedKeys, redis: (c) => redisGetMany(c, c.keys) }),
  linear("Cache.getOrSetMany, first hits, of N keys", 100, ({ cache, names, n, i }) => cache.getOrSetMany(names(n, i), () => [], hour), { before: ownKeys, redis: (c) => redisGetMany(c, c.names(c.n, c.i)) }),
  linear("Cache.getOrSetMany, misses, of N keys", 100, ({ cache, names, n, i }) => cache.getOrSetMany(names(n, i), ({ keys }) => keys.map((key) => [key, key]), hour), {
    async redis(c) {
      const keys = c.names(c.n, c.i);
      await redisGetMany(c, keys);
      await c.redis.pipeline(keys.map((key) => ["set", key, JSON.stringify(key), "EX", 3_600])).exec();
    },
  }),
  setMany("Cache.setMany of N keys", [100, 10_000], 100),
  setMany("Cache.setMany of N keys, for its memory", 10_000, 100, { isAlone: true }),
  setMany("Cache.setMany of N values of 2 MB", 10, 2e6, { isAlone: true }),
  linear("Cache.deleteMany of N keys", [100, 10_000], ({ cache, names, n, i }) => cache.deleteMany(names(n, i)), { before: ownKeys, redis: ({ redis, names, n, i }) => redis.del(names(n, i)) }),
  linear("Cache.keys of N keys", 300, ({ cache }) => drain(cache.keys()), { setUp: sharedKeys, redis: ({ redis }) => scanAll(redis, "*") }),
  linear("Cache.keys of N keys that contain :lock:", 300, ({ cache }) => drain(cache.keys()), { setUp: ({ store, names, n }) => store(names(n, "gate:lock")), redis: ({ redis }) => scanAll(redis, "*") }),
  flat("Cache.keys of 100 entries among N", 30_000, ({ cache }) => drain(cache.namespace("few").keys()), {
    setUp: (c) => amongOthers(c).then(() => c.store(c.names(100, "few"))),
    redis: ({ redis }) => scanAll(redis, "few:*"),
    isAlone: true,
  }),
  linear("Cache.entries of N keys", 300, ({ cache }) => drain(cache.entries()), { setUp: sharedKeys, redis: async (c) => redisGetMany(c, await scanAll(c.redis, "*")) }),
  linear("Cache.invalidateTag of N entries", 100, ({ cache, i }) => cache.invalidateTag(`tag${i}`), { before: tagged, redis: async ({ redis, i }) => redis.del(`tag${i}`, ...(await redis.smembers(`tag${i}`))) }),
  linear("Cache.invalidateTag of N unused tags", 10, ({ cache, names, n }) => cache.invalidateTag(names(n)), { redis: ({ redis, names, n }) => redis.sunion(names(n)) }),
  amongEntries("Cache.invalidateTag of an unused tag", ({ cache }) => cache.invalidateTag("unused"), ({ redis }) => redis.smembers("unused")),
  flat("Cache.invalidateTag of an unused tag with N prefix watchers", [10, 1_000], ({ cache }) => cache.invalidateTag("unused"), watched),
  linear("Cache.clear of a namespace of N entries", 100, ({ cache, i }) => cache.namespace(`${i}`).clear(), { before: ownKeys, redis: async ({ redis, i }) => redis.del(await scanAll(redis, `${i}:*`)) }),
  amongEntries("Cache.clear of an empty namespace", ({ cache }) => cache.namespace("empty").clear(), ({ redis }) => scanAll(redis, "empty:*")),
  linear("Cache.memoize, hit, with N IDs", 50, ({ list, ids }) => list(ids), { setUp: memoizing }),
  linear("Memoized.invalidate with N IDs", 50, ({ list, ids }) => list.invalidate(ids), { setUp: memoizing }),
  linear("Memoized.clear of N results", 10, ({ cache, i }) => cache.memoize(() => 1, { name: `list${i}`, redefine: true, ...hour }).clear(), {
    before: ({ cache, names, n, i }) => Promise.all(names(n).map(cache.memoize(() => 1, { name: `list${i}`, redefine: true, key: (id) => id, ...hour }))),
  }),
];

// biome-ignore format: one row per case
const others = [
  flat("Cache.set of a watched key with N prefix watchers", 100, ({ cache, pick, n }) => cache.set(`room${pick(n)}:key`, 1), watched),
  flat("Cache.watch of a key, until its first event, with N prefix watchers", 100, async ({ cache, i }) => {
    for await (const _ of cache.watch({ key: `${i}` })) break;
  }, watched),
  amongEntries("Cache.namespace", ({ cache, i }) => cache.namespace(`tenant${i % 100}`)),
  amongEntries("Cache.status", ({ cache }) => cache.status(), ({ redis }) => redis.info()),
  amongEntries("Cache.metrics", ({ cache }) => cache.metrics()),
];

/** @type {Area} */
export const cache = {
  name: "cache",
  runsOn: "applications",
  cases: [...singleKeys, ...manyKeys, ...others],
};
