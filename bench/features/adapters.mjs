/** The framework adapters. The baseline is the same framework with its usual Redis store, if that is installed. */
import { finished } from "node:stream/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import KeyvRedis from "@keyv/redis";
import { RedisStore as RedisSessionStore } from "connect-redis";
import { Keyv } from "keyv";
import { RedisStore as RedisLimitStore } from "rate-limit-redis";
import { createClient } from "redis";
import { createStorage } from "unstorage";
import redisDriver from "unstorage/drivers/redis";
import { amongOthers, drain, flat, linear, onBoth } from "./case.mjs";

/** @import { Area, Case, Step } from "./case.mjs" */

const hourMs = 3_600_000;
const unreached = 1e12;

/** @type {Step} */
const withValue = ({ text, n }) => ({ value: text(n) });
/** @type {(write: (context: object, key: string, value: string) => unknown) => Step} Stores N bytes under "key". */
const storing = (write) => async (c) => {
  const value = c.text(c.n);
  await write(c, "key", value);
  return { value };
};
/** @type {(target: object, method: string, ...args: unknown[]) => Promise<unknown>} */
const called = (target, method, ...args) =>
  new Promise((resolve, reject) => {
    target[method](...args, (error, result) => (error ? reject(error) : resolve(result)));
  });

/** @type {(context: object, group?: string | number) => Promise<unknown>} */
const keyvFill = ({ keyv, names, n }, group) =>
  keyv.setMany(names(n, group).map((key) => ({ key, value: key })));
const keyvValue = { setUp: storing(({ keyv }, key, value) => keyv.set(key, value)) };
const keyvKeys = { before: (c) => keyvFill(c, c.i) };

// biome-ignore format: one row per case
const keyvCases = [
  linear("KeyvRingcache.get of N bytes", 1_000, ({ keyv }) => keyv.get("key"), keyvValue),
  linear("KeyvRingcache.set of N bytes", 1_000, ({ keyv, i, value }) => keyv.set(`${i % 100}`, value), keyvValue),
  flat("KeyvRingcache.has of N bytes", 1_000, ({ keyv }) => keyv.has("key"), keyvValue),
  flat("KeyvRingcache.delete of N bytes", 1_000, ({ keyv, i }) => keyv.delete(`${i}`), { setUp: withValue, before: ({ keyv, i, value }) => keyv.set(`${i}`, value) }),
  ...["getMany", "hasMany", "deleteMany"].map((method) => linear(`KeyvRingcache.${method} of N keys`, 100, ({ keyv, names, n, i }) => keyv[method](names(n, i)), keyvKeys)),
  linear("KeyvRingcache.setMany of N keys", 100, keyvFill),
  linear("KeyvRingcache.setMany of N keys, for its memory", 10_000, ({ keyv, names, n, value }) => keyv.setMany(names(n).map((key) => ({ key, value }))), { setUp: ({ text }) => ({ value: text(100) }), isAlone: true }),
  linear("KeyvRingcache.iterator of N keys", 300, ({ keyv }) => drain(keyv.iterator()), { setUp: keyvFill }),
  flat("KeyvRingcache.clear of nothing among N entries", 1_000, ({ keyv }) => keyv.clear(), { setUp: amongOthers }),
].map(onBoth);

/** @type {(context: object, count?: number) => Promise<unknown>} */
const storageFill = ({ storage, names, n }, count = n) =>
  storage.setItems(names(count).map((key) => ({ key, value: key })));
const storageValue = { setUp: storing(({ storage }, key, value) => storage.setItem(key, value)) };

// biome-ignore format: one row per case
const unstorageCases = [
  linear("RingcacheDriver.getItem of N bytes", 1_000, ({ storage }) => storage.getItem("key"), storageValue),
  linear("RingcacheDriver.setItem of N bytes", 1_000, ({ storage, i, value }) => storage.setItem(`${i % 100}`, value), storageValue),
  flat("RingcacheDriver.hasItem of N bytes", 1_000, ({ storage }) => storage.hasItem("key"), storageValue),
  linear("RingcacheDriver.setItemRaw and RingcacheDriver.getItemRaw of N bytes", 10_000, ({ storage, value }) => storage.setItemRaw("raw", Buffer.from(value)).then(() => storage.getItemRaw("raw")), { setUp: withValue }),
  flat("RingcacheDriver.removeItem of N bytes", 1_000, ({ storage, i }) => storage.removeItem(`${i}`), { setUp: withValue, before: ({ storage, i, value }) => storage.setItem(`${i}`, value) }),
  linear("RingcacheDriver.getItems of N keys", 100, ({ storage, names, n }) => storage.getItems(names(n)), { setUp: storageFill }),
  linear("RingcacheDriver.setItems of N keys", 100, storageFill),
  flat("RingcacheDriver.getKeys of 100 entries among N", 30_000, ({ storage }) => storage.getKeys(), { setUp: (c) => amongOthers(c).then(() => storageFill(c, 100)), isAlone: true }),
  flat("RingcacheDriver.clear of nothing among N entries", 1_000, ({ storage }) => storage.clear(), { setUp: amongOthers }),
].map(onBoth);

/** @type {(data: string, user?: string) => object} */
const sessionOf = (data, user) => ({
  cookie: { originalMaxAge: hourMs, expires: new Date(Date.now() + hourMs) },
  data,
  user,
});
/** @type {(context: object, count?: number, user?: string) => Promise<unknown>} */
const logIn = ({ sessions, names, n }, count = n, user = undefined) =>
  Promise.all(names(count, user).map((id) => called(sessions, "set", id, sessionOf(id, user))));
const oneSession = {
  setUp: storing(({ sessions }, id, value) => called(sessions, "set", id, sessionOf(value))),
};

// biome-ignore format: one row per case
const sessionCases = [
  ...[
    linear("RingcacheSessionStore.get of N bytes", 500, ({ sessions }) => called(sessions, "get", "key"), oneSession),
    linear("RingcacheSessionStore.set of N bytes", 500, ({ sessions, i, value }) => called(sessions, "set", `${i}`, sessionOf(value)), oneSession),
    linear("RingcacheSessionStore.get and RingcacheSessionStore.touch of N bytes", 500, async ({ sessions }) => called(sessions, "touch", "key", await called(sessions, "get", "key")), oneSession),
    flat("RingcacheSessionStore.destroy of N bytes", 500, ({ sessions, i }) => called(sessions, "destroy", `${i}`), { setUp: withValue, before: ({ sessions, i, value }) => called(sessions, "set", `${i}`, sessionOf(value)) }),
    linear("RingcacheSessionStore.all of N sessions", 100, ({ sessions }) => called(sessions, "all"), { setUp: logIn }),
    flat("RingcacheSessionStore.length of 100 sessions among N entries", 30_000, ({ sessions }) => called(sessions, "length"), { setUp: (c) => amongOthers(c).then(() => logIn(c, 100)), isAlone: true }),
    flat("RingcacheSessionStore.clear of nothing among N entries", 1_000, ({ sessions }) => called(sessions, "clear"), { setUp: amongOthers }),
  ].map(onBoth),
  linear("RingcacheSessionStore.destroyUser of N sessions", 3, ({ sessions, i }) => sessions.destroyUser(`user${i}`), { before: (c) => logIn(c, c.n, `user${c.i}`) }),
];

/** @type {(name: string, call: Step) => Case} */
const amongClients = (name, call) =>
  flat(`${name} among N clients`, 200, call, {
    setUp: ({ express, names, n }) => Promise.all(names(n).map((key) => express.increment(key))),
  });
/** @type {(name: string, call: Step) => Case} Compares with the script of rate-limit-redis. */
const likeExpress = (name, call) => ({
  ...amongClients(name, call),
  redis: ({ express }) => express.increment("client"),
});

// biome-ignore format: one row per case
const limitCases = [
  ...["increment", "get", "decrement", "resetKey"].map((method) => onBoth(amongClients(`ExpressStore.${method}`, ({ express, i }) => express[method](`${i % 100}`)))),
  amongClients("ExpressStore.resetAll", ({ express }) => express.resetAll()),
  likeExpress("FastifyStore.incr", ({ fastify, i }) => promisify((done) => fastify.incr(`${i % 100}`, done, hourMs, unreached))()),
  ...["read", "decr"].map((method) => amongClients(`FastifyStore.${method}`, ({ fastify, i }) => called(fastify, method, `${i % 100}`))),
  likeExpress("ThrottlerStorage.increment", ({ throttler, i }) => throttler.increment(`${i % 100}`, hourMs, unreached, hourMs, "default")),
];

const softTags = ["_N_T_/layout", "_N_T_/shop/layout", "_N_T_/shop/page", "_N_T_/shop"];
/** @type {(context: object, key: string, body: string) => Promise<void>} */
const setFetched = ({ Handler }, key, body) =>
  new Handler({}).set(
    key,
    { kind: "FETCH", data: { body }, revalidate: 3_600 },
    { fetchCache: true, tags: ["products"] },
  );
/** @type {(context: object, key: string, text: string) => Promise<void>} */
const setResult = ({ useCache }, key, text) =>
  useCache.set(
    key,
    Promise.resolve({
      value: new Blob([text]).stream(),
      tags: ["products"],
      stale: 300,
      timestamp: Date.now(),
      expire: 7_200,
      revalidate: 3_600,
    }),
  );
/** @type {(write: typeof setFetched) => Step} The tag manifest is created first, because it expires older entries. */
const afterManifest = (write) => async (context) => {
  await context.useCache.updateTags(["other"]);
  await sleep(5);
  return storing(write)(context);
};
/** @type {(found: unknown) => unknown} A case that times hits must not time misses. */
function hit(found) {
  if (found === null || found === undefined) throw new Error("expected a hit");
  return found;
}

// biome-ignore format: one row per case
const nextCases = [
  linear("CacheHandler.get, fetch hit, of N bytes", 1_000, ({ Handler }) => new Handler({}).get("key", { kind: "FETCH", tags: ["products"] }).then(hit), { setUp: afterManifest(setFetched) }),
  linear("CacheHandler.get, fetch hit with soft tags, of N bytes", 1_000, ({ Handler }) => new Handler({}).get("key", { kind: "FETCH", tags: ["products"], softTags }).then(hit), { setUp: afterManifest(setFetched) }),
  linear("CacheHandler.set of N bytes", 10_000, (c) => setFetched(c, `${c.i % 100}`, c.value), { setUp: withValue }),
  linear("CacheHandler.revalidateTag of N tags", 1, ({ Handler, names, n, i }) => new Handler({}).revalidateTag(names(n, i))),
  linear("UseCacheHandler.get, hit, of N bytes", 10_000, async ({ useCache }) => drain(hit(await useCache.get("key", softTags)).value), { setUp: afterManifest(setResult) }),
  linear("UseCacheHandler.set of N bytes", 10_000, (c) => setResult(c, `${c.i % 100}`, c.value), { setUp: withValue }),
  linear("UseCacheHandler.refreshTags and UseCacheHandler.getExpiration of N tags", 4, ({ useCache, names, n }) => useCache.refreshTags().then(() => useCache.getExpiration(names(n)))),
  linear("UseCacheHandler.updateTags of N tags", 1, ({ useCache, names, n, i }) => useCache.updateTags(names(n, i))),
];

/** @type {(path: string) => object} */
const requestOf = (path) => ({ origin: "http://127.0.0.1", method: "GET", path: `/${path}`, headers: {} });
/** @type {(context: object, path: string, body: string) => Promise<void>} */
function setResponse({ undici }, path, body) {
  const [cachedAt, staleAt] = [Date.now(), Date.now() + hourMs];
  const response = {
    statusCode: 200,
    statusMessage: "OK",
    headers: {},
    cachedAt,
    staleAt,
    deleteAt: staleAt,
  };
  return finished(undici.createWriteStream(requestOf(path), response).end(body));
}

// biome-ignore format: one row per case
const undiciCases = [
  linear("UndiciRingcache.get of N bytes", 10_000, ({ undici }) => undici.get(requestOf("key")).then(hit), { setUp: storing(setResponse) }),
  linear("UndiciRingcache.createWriteStream of N bytes", 10_000, (c) => setResponse(c, `${c.i % 100}`, c.value), { setUp: withValue }),
  flat("UndiciRingcache.delete of N bytes", 10_000, ({ undici, i }) => undici.delete(requestOf(`${i}`)), { setUp: withValue, before: (c) => setResponse(c, `${c.i}`, c.value) }),
];

/** @type {Step} */
async function openOurs({ cache, load }) {
  const [keyv, unstorage, session, limits, next, undici] = await Promise.all(
    ["keyv", "unstorage", "session", "rate-limit", "next", "undici"].map((name) =>
      load(`adapters/${name}.js`),
    ),
  );
  const { CacheHandler, useCacheHandler } = next.nextCaches({ cache });
  return {
    keyv: new Keyv({ store: new keyv.KeyvRingcache(cache), namespace: "keyv", throwOnErrors: true }),
    storage: createStorage({ driver: unstorage.default({ cache, base: "storage" }) }),
    sessions: new session.RingcacheSessionStore(cache, { userOf: ({ user }) => user }),
    express: limits.expressStore(cache, { name: "express" }),
    fastify: new (limits.fastifyStore(cache, { name: "fastify" }))({ timeWindow: hourMs, max: unreached }),
    throttler: limits.throttlerStorage(cache),
    Handler: CacheHandler,
    useCache: useCacheHandler,
    undici: new undici.UndiciRingcache(cache),
  };
}

/** @type {Step} */
async function openTheirs({ port, redis }) {
  const url = `redis://127.0.0.1:${port}`;
  return {
    keyv: new Keyv({ store: new KeyvRedis(url), namespace: "keyv", throwOnErrors: true }),
    storage: createStorage({ driver: redisDriver({ url, base: "storage" }) }),
    sessions: new RedisSessionStore({ client: await createClient({ url }).connect() }),
    express: new RedisLimitStore({ sendCommand: (...args) => redis.call(...args) }),
  };
}

/** @type {Area} */
export const adapters = {
  name: "adapters",
  runsOn: "applications",
  async open(context) {
    const opened = await (context.isRedis ? openTheirs : openOurs)(context);
    await opened.express.init({ windowMs: hourMs, limit: unreached });
    return opened;
  },
  cases: [...keyvCases, ...unstorageCases, ...sessionCases, ...limitCases, ...nextCases, ...undiciCases],
};
