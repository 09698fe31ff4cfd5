/** Where the web application keeps its sessions, counters and rows. Each store loads only its own packages. */
import { importFrom, openCache } from "./release.mjs";
import { keyOf, limit, tagOf, ttlSeconds, windowSeconds } from "./workload.mjs";

/**
 * @typedef {import("./workload.mjs").Row} Row
 * @typedef {{ coordination?: string, port?: number, release: string, tolerance?: number }} Settings
 *
 * @typedef {object} Store
 * @property {object} session Options for the session library.
 * @property {(subject: string) => Promise<{ allowed: boolean }>} rateLimit
 * @property {(id: number, load: () => Promise<Row>) => Promise<Row>} query
 * @property {(id: number) => Promise<unknown>} invalidate
 * @property {() => Promise<object>} [status]
 * @property {boolean} [lacksTolerance] The release refused the option, so its limit is exact.
 */

const countScript = `
local count = redis.call("INCR", KEYS[1])
if count == 1 then redis.call("EXPIRE", KEYS[1], ARGV[1]) end
return {count, redis.call("PTTL", KEYS[1])}`;
const invalidateScript = `return redis.call("DEL", KEYS[1], unpack(redis.call("SMEMBERS", KEYS[1])))`;
const replaceSessionScript = `
local stored = redis.call("GET", KEYS[1])
if not stored then return false end
local metadata = cjson.decode(stored).__fastifySessionMetadata
if (metadata and metadata.generation or ARGV[1]) ~= ARGV[2] then return false end
return redis.call("SET", KEYS[1], ARGV[3], "EX", ARGV[4])`;

/** @type {(settings: Settings) => Promise<Store>} */
async function ringcacheStore({ release, coordination, tolerance }) {
  const cache = await openCache(release, coordination);
  const { RingcacheSessionStore } = await importFrom(release, "adapters/session.js");
  const exact = { name: "general", limit, window: windowSeconds };
  const wanted = tolerance === undefined ? exact : { ...exact, tolerance };
  const options = await cache.rateLimit("probe", wanted).then(
    () => wanted,
    (error) => (error.code === "OPTION_INVALID" ? exact : Promise.reject(error)),
  );
  return {
    session: { store: new RingcacheSessionStore(cache) },
    rateLimit: (subject) => cache.rateLimit(subject, options),
    query: (id, load) => cache.getOrSet(keyOf(id), load, { ttl: ttlSeconds, tags: [tagOf(id)] }),
    invalidate: (id) => cache.invalidateTag(tagOf(id)),
    status: () => cache.status(),
    lacksTolerance: options !== wanted,
  };
}

/** @type {(settings: Settings, disableTouch?: boolean) => Promise<Store>} */
async function redisStore({ port }, disableTouch = false) {
  const { Redis } = await import("ioredis");
  const { RedisStore } = await import("connect-redis");
  const redis = new Redis({ host: "127.0.0.1", port, enableAutoPipelining: true });
  redis.defineCommand("count", { numberOfKeys: 1, lua: countScript });
  redis.defineCommand("invalidate", { numberOfKeys: 1, lua: invalidateScript });
  redis.defineCommand("replaceSession", { numberOfKeys: 1, lua: replaceSessionScript });
  // connect-redis expects node-redis. This lets its commands share the pipeline of all others.
  const client = {
    get: (key) => redis.get(key),
    set: (key, value, { expiration }) => redis.set(key, value, expiration.type, expiration.value),
    expire: (key, seconds) => redis.expire(key, seconds),
    del: (keys) => redis.del(keys),
  };
  const store = new RedisStore({ client, disableTouch });
  // @fastify/session requires this method, which connect-redis lacks.
  store.compareAndSet = (id, generation, session, done) =>
    redis
      .replaceSession(store.prefix + id, id, generation, JSON.stringify(session), store.ttl)
      .then(
        (reply) => done(reply === null ? Object.assign(new Error("changed"), { code: "ENOENT" }) : null),
        done,
      );
  return {
    session: { store },
    async rateLimit(subject) {
      const [count] = await redis.count(`limit:${subject}`, windowSeconds);
      return { allowed: count <= limit };
    },
    async query(id, load) {
      const text = await redis.get(keyOf(id));
      if (text !== null) return JSON.parse(text);
      const row = await load();
      await Promise.all([
        redis.set(keyOf(id), JSON.stringify(row), "EX", ttlSeconds),
        redis.sadd(tagOf(id), keyOf(id)),
      ]);
      return row;
    },
    invalidate: (id) => redis.invalidate(tagOf(id)),
  };
}

/**
 * The tuned baseline: rows are in bentocache, and an unchanged session is read but never written.
 *
 * @type {(settings: Settings) => Promise<Store>}
 */
async function bentoStore(settings) {
  const { openBento } = await import("../support/application-stores.mjs");
  const { session, rateLimit } = await redisStore(settings, true);
  const bento = await openBento(settings.port, { enableAutoPipelining: true });
  return {
    session: { ...session, rolling: false },
    rateLimit,
    query: (id, factory) =>
      bento.getOrSet({ key: keyOf(id), factory, ttl: ttlSeconds * 1_000, tags: [tagOf(id)] }),
    invalidate: (id) => bento.deleteByTag({ tags: [tagOf(id)] }),
  };
}

/**
 * Stores nothing. A session's ID is its user's name, so every worker can answer for it.
 *
 * @type {() => Promise<Store>}
 */
async function nullStore() {
  const { default: expressSession } = await import("express-session");
  const cookie = { originalMaxAge: null, path: "/", httpOnly: true, secure: false, sameSite: "lax" };
  const store = Object.assign(new expressSession.Store(), {
    get: (user, done) => done(null, { cookie: { ...cookie }, user }),
    set: (_id, _session, done) => done(),
    compareAndSet: (_id, _generation, _session, done) => done(),
    touch: (_id, _session, done) => done(),
    destroy: (_id, done) => done(),
  });
  /** @type {(request: { query: { user: string } }) => string} */
  const idOf = (request) => request.query.user;
  return {
    session: { store, genid: idOf, idGenerator: idOf },
    rateLimit: async () => ({ allowed: true }),
    query: (_id, load) => load(),
    invalidate: async () => {},
  };
}

export const stores = {
  sharedCache: ringcacheStore,
  Redis: redisStore,
  bentocache: bentoStore,
  "no cache": nullStore,
};
