/** The methods of the adapters, for a `Workload`. */
import { finished } from "node:stream/promises";
import type { Pool } from "pg";
import type { Cache } from "../../../src/library/cache.ts";
import type { Adapters } from "./adapters.ts";
import { type Calls, type Keys, requireLoaded, requireOwn, textOf } from "./workload.ts";

type Family = (adapters: Adapters, cache: Cache, keys: Keys, wallMs: () => number) => Calls;

function calledBack<T>(
  call: (done: (error: Error | null, result?: T) => void) => void,
): Promise<T | undefined> {
  return new Promise((resolve, reject) => call((error, result) => (error ? reject(error) : resolve(result))));
}

const keyvCalls: Family = ({ keyv }, cache, keys) => {
  const store = new keyv.KeyvRingcache(cache);
  return {
    "KeyvRingcache.get": async (key = keys.one()) => requireOwn(key, await store.get(key)),
    "KeyvRingcache.getMany": async (names = keys.some(20)) => {
      for (const [i, value] of (await store.getMany(names)).entries()) requireOwn(names[i]!, value);
    },
    "KeyvRingcache.set": (key = keys.one()) => store.set(key, textOf(key)),
    "KeyvRingcache.setMany": () => store.setMany(keys.some(20).map((key) => ({ key, value: textOf(key) }))),
    "KeyvRingcache.has": () => store.has(keys.one()),
    "KeyvRingcache.hasMany": () => store.hasMany(keys.some(5)),
    "KeyvRingcache.delete": () => store.delete(keys.one()),
    "KeyvRingcache.deleteMany": () => store.deleteMany(keys.some(5)),
    "KeyvRingcache.clear": () => store.clear(),
    "KeyvRingcache.iterator": async () => {
      for await (const [key, value] of store.iterator()) requireOwn(key, value);
    },
    "KeyvRingcache.on KeyvRingcache.disconnect": () => store.on().disconnect(),
  };
};

const unstorageCalls: Family = ({ unstorage }, cache, keys) => {
  const driver = unstorage.default({ cache });
  return {
    "default RingcacheDriver.dispose": () => unstorage.default({ cache }).dispose(),
    "RingcacheDriver.getItem": async (key = keys.one()) => requireOwn(key, await driver.getItem(key)),
    "RingcacheDriver.getItemRaw": async (key = keys.one()) => {
      const bytes = await driver.getItemRaw(key);
      requireOwn(key, bytes && Buffer.from(bytes).toString());
    },
    "RingcacheDriver.getItems": async () => {
      for (const { key, value } of await driver.getItems(keys.some(20).map((key) => ({ key }))))
        requireOwn(key, value);
    },
    "RingcacheDriver.hasItem": () => driver.hasItem(keys.one()),
    "RingcacheDriver.setItem": (key = keys.one()) => driver.setItem(key, textOf(key)),
    "RingcacheDriver.setItemRaw": (key = keys.one()) => driver.setItemRaw(key, Buffer.from(textOf(key))),
    "RingcacheDriver.setItems": () =>
      driver.setItems(keys.some(20).map((key) => ({ key, value: textOf(key) }))),
    "RingcacheDriver.removeItem": () => driver.removeItem(keys.one()),
    "RingcacheDriver.getKeys": () => driver.getKeys(),
    "RingcacheDriver.clear": () => driver.clear(),
  };
};

const sessionCalls: Family = ({ session }, cache, keys) => {
  const store = new session.RingcacheSessionStore(cache, { userOf: (data) => data.text });
  class Session {
    cookie = {};
    constructor(request?: object, data?: object) {
      Object.defineProperty(Object.assign(this, data), "req", { value: request });
    }
  }
  store.generate = (request) => void Object.assign(request, { session: new Session() });
  const dataOf = (key: string) => ({ cookie: {}, text: textOf(key) });
  const own =
    (method: "get" | "load") =>
    async (key = keys.one()) =>
      requireOwn(key, (await calledBack<{ text: string } | null>((done) => store[method](key, done)))?.text);
  return {
    "RingcacheSessionStore.get": own("get"),
    "RingcacheSessionStore.load RingcacheSessionStore.createSession": own("load"),
    "RingcacheSessionStore.set": (key = keys.one()) =>
      calledBack((done) => store.set(key, dataOf(key), done)),
    "RingcacheSessionStore.compareAndSet": (key = keys.one()) =>
      calledBack((done) => store.compareAndSet(key, "another", dataOf(key), done)).catch((error) => {
        if (error.code !== "ENOENT") throw error;
      }),
    "RingcacheSessionStore.touch": (key = keys.one()) =>
      calledBack((done) => store.touch(key, dataOf(key), done)),
    "RingcacheSessionStore.destroy": () => calledBack((done) => store.destroy(keys.one(), done)),
    "RingcacheSessionStore.regenerate": () =>
      calledBack((done) => store.regenerate({ sessionID: keys.one() }, done)),
    "RingcacheSessionStore.destroyUser": () => store.destroyUser(textOf(keys.one())),
    "RingcacheSessionStore.all": () => calledBack((done) => store.all(done)),
    "RingcacheSessionStore.length": () => calledBack((done) => store.length(done)),
    "RingcacheSessionStore.clear": () => calledBack((done) => store.clear(done)),
  };
};

const rateLimitCalls: Family = ({ rateLimit }, cache, keys) => {
  const express = rateLimit.expressStore(cache, { name: "express" });
  express.init({ windowMs: 60_000, limit: 100 });
  const fastify = new (rateLimit.fastifyStore(cache, { name: "fastify" }))({ max: 100, timeWindow: 60_000 });
  const route = fastify.child({ max: 100, timeWindow: 60_000, routeInfo: { method: "GET", url: "/" } });
  const throttler = rateLimit.throttlerStorage(cache);
  return {
    "expressStore ExpressStore.init ExpressStore.increment": () => express.increment(keys.one()),
    "ExpressStore.get": () => express.get(keys.one()),
    "ExpressStore.decrement": () => express.decrement(keys.one()),
    "ExpressStore.resetKey": () => express.resetKey(keys.one()),
    "ExpressStore.resetAll": () => express.resetAll(),
    "fastifyStore FastifyStore.child FastifyStore.incr": () =>
      calledBack((done) => route.incr(keys.one(), done, 60_000, 100)),
    "FastifyStore.read": () => calledBack((done) => route.read(keys.one(), done)),
    "FastifyStore.decr": () => calledBack((done) => fastify.decr(keys.one(), done)),
    "throttlerStorage ThrottlerStorage.increment": () =>
      throttler.increment("client", 60_000, 2, 1_000, "default"),
  };
};

const undiciCalls: Family = ({ undici }, cache, keys, wallMs) => {
  const store = new undici.UndiciRingcache(cache);
  const requestOf = (key: string) => ({ origin: "http://origin.test", method: "GET", path: `/${key}` });
  return {
    "UndiciRingcache.get": async (key = keys.one()) =>
      requireOwn(key, (await store.get(requestOf(key)))?.body.join("")),
    "UndiciRingcache.createWriteStream": (key = keys.one()) => {
      const times = { cachedAt: wallMs(), staleAt: wallMs() + 60_000, deleteAt: wallMs() + 60_000 };
      const response = { statusCode: 200, statusMessage: "OK", headers: {}, ...times };
      return finished(store.createWriteStream(requestOf(key), response).end(textOf(key)));
    },
    "UndiciRingcache.delete": () => store.delete(requestOf(keys.one())),
  };
};

const nextCalls: Family = ({ next }, cache, keys, wallMs) => {
  const { CacheHandler, useCacheHandler } = next.nextCaches({ cache });
  const handler = new CacheHandler({});
  const resultOf = async (key: string) => {
    const bytes = Buffer.from(textOf(key));
    const times = { timestamp: wallMs(), stale: 60, revalidate: 60, expire: 60 };
    return { value: ReadableStream.from([bytes]), tags: [key], ...times };
  };
  return {
    "nextCaches CacheHandler.get": async (key = keys.one()) =>
      requireOwn(key, Object((await handler.get(key, { kind: "FETCH", tags: [key] }))?.value).text),
    "CacheHandler.set": (key = keys.one()) =>
      handler.set(key, { kind: "FETCH", text: textOf(key) }, { fetchCache: true, tags: [key] }),
    "CacheHandler.revalidateTag": () => handler.revalidateTag(keys.one()),
    "CacheHandler.resetRequestCache": () => handler.resetRequestCache(),
    "UseCacheHandler.get": async (key = keys.one()) =>
      requireOwn(key, (await useCacheHandler.get(key, []))?.tags.map(textOf)[0]),
    "UseCacheHandler.set": (key = keys.one()) => useCacheHandler.set(key, resultOf(key)),
    "UseCacheHandler.updateTags": () => useCacheHandler.updateTags(keys.some(2)),
    "UseCacheHandler.expireTags": () => useCacheHandler.expireTags!(keys.one()),
    "UseCacheHandler.refreshTags": () => useCacheHandler.refreshTags(),
    "UseCacheHandler.getExpiration": () => useCacheHandler.getExpiration([]),
  };
};

const backedCalls: Family = ({ store }, cache, keys) => {
  const load = (names: string[]) => new Map(names.map((name) => [name, textOf(name)]));
  const rows = store.backedCache(cache, "backed", { load, save() {} });
  const counters = store.backedCache<number>(cache, "counters", { load: () => new Map(), save() {} });
  return {
    "backedCache BackedCache.get": async (key = keys.one()) => requireOwn(key, await rows.get(key)),
    "BackedCache.getMany BackedResults.get BackedResults.has": async (names = keys.some(10)) => {
      const found = await rows.getMany(names);
      for (const name of names) if (found.has(name)) requireLoaded(name, found.get(name));
    },
    "BackedCache.set": (key = keys.one()) => rows.set(key, textOf(key)),
    "BackedCache.update": (key = keys.one()) => rows.update(key, () => textOf(key)),
    "BackedCache.increment": () => counters.increment(keys.one()),
    "BackedCache.delete": () => rows.delete(keys.one()),
    "BackedCache.forget": () => rows.forget(keys.one()),
    "BackedCache.clear": () => rows.clear(),
    "BackedCache.flush": () => rows.flush(),
  };
};

export const adapterCallsOf: Family = (...given) => {
  const families = [
    keyvCalls,
    unstorageCalls,
    sessionCalls,
    rateLimitCalls,
    undiciCalls,
    nextCalls,
    backedCalls,
  ];
  return Object.assign({}, ...families.map((callsOf) => callsOf(...given)));
};

export interface Database {
  readonly postgres: typeof import("../../../src/adapters/postgres.ts");
  readonly pg: { readonly Client: unknown };
  readonly url: string;
  readonly pool: Pool;
}

export const tablesSql = `
  CREATE TABLE products (id text PRIMARY KEY, text text);
  CREATE TABLE notes (id text PRIMARY KEY, text text);
  INSERT INTO products SELECT 'k' || i, 'value of k' || i FROM generate_series(0, 99) i;
  INSERT INTO notes SELECT id FROM products`;

/** Only real processes make these calls. They need the tables of {@link tablesSql}, and `first` and `last` run once. */
export function databaseCallsOf(
  { store }: Adapters,
  cache: Cache,
  keys: Keys,
  { postgres, pg, url, pool }: Database,
) {
  const queries = postgres.queryCache(cache, { url, tables: { products: ["id"] } });
  const notes = store.backedCache(
    cache,
    "notes",
    store.postgresTable<string>(pool, "notes", { column: "text" }),
  );
  const select = async (key: string) =>
    (await pool.query("SELECT text FROM products WHERE id = $1", [key])).rows[0].text;
  const first: Calls = {
    versionsSql: () => store.versionsSql(),
    "queryCache QueryCache.install": () => queries.install(),
    "QueryCache.attach": () => queries.attach(pg),
  };
  const repeated: Calls = {
    "QueryCache.getOrSet": async (key = keys.one()) =>
      requireLoaded(
        key,
        await queries.getOrSet(key, () => select(key), { ttl: "1h", reads: { products: { id: key } } }),
      ),
    "QueryCache.attach": async (key = keys.one()) => requireLoaded(key, await select(key)),
    "QueryCache.sync": () =>
      pool.query("UPDATE products SET text = text WHERE id = $1", [keys.one()]).then(() => queries.sync()),
    "QueryCache.status QueryCache.installSql QueryCache.uninstallSql": () => [
      queries.status(),
      queries.installSql(),
      queries.uninstallSql(),
    ],
    postgresTable: (key = keys.one()) => notes.update(key, () => textOf(key)),
  };
  const last: Calls = {
    "QueryCache.uninstall": () => queries.uninstall(),
    "QueryCache.close": () => queries.close(),
  };
  return { first, repeated, last };
}
