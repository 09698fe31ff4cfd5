/** The data of the benchmarks' applications, and one interface to the caches that they keep it in. */
import { Redis } from "ioredis";

/**
 * @typedef {(key: string, value: object, ttl: number) => Promise<unknown>} Call `ttl` is in seconds.
 * @typedef {{ get: Call, getOrSet: Call, set: Call, delete: Call }} Store
 */

export const keys = Array.from({ length: 20_000 }, (_, i) => `user:${i}`);

let misses = 0;

/** Returns how often `getOrSet` had to load its value since the last call. */
export function takeMisses() {
  const taken = misses;
  misses = 0;
  return taken;
}

/** @param {object} value */
function load(value) {
  misses++;
  return value;
}

/** @param {{ valueBytes: number }} workload */
export function valueFor({ valueBytes }) {
  const value = { id: 17, name: "Alice", mail: "alice@example.org", roles: ["editor"], about: "" };
  return { ...value, about: "x".repeat(valueBytes - JSON.stringify(value).length) };
}

/** @type {(port: number, waits: boolean) => Store} */
export function redisStore(port, waits) {
  const redis = new Redis({ port, enableAutoPipelining: true });
  /** @type {Call} */
  const get = async (key) => JSON.parse((await redis.get(key)) ?? "null");
  /** @type {Call} */
  const set = (key, value, ttl) => {
    const stored = redis.set(key, JSON.stringify(value), "EX", ttl);
    return waits ? Promise.all([stored, redis.wait(1, 0)]) : stored;
  };
  return {
    get,
    set,
    delete: (key) => redis.del(key),
    async getOrSet(key, value, ttl) {
      const text = await redis.get(key);
      if (text !== null) return JSON.parse(text);
      await set(key, load(value), ttl);
      return value;
    },
  };
}

/** @type {(cache: import("../../dist/index.js").Cache) => Store} */
export function cacheStore(cache) {
  return {
    get: (key) => cache.get(key),
    getOrSet: (key, value, ttl) => cache.getOrSet(key, () => load(value), { ttl }),
    set: (key, value, ttl) => cache.set(key, value, { ttl }),
    delete: (key) => cache.delete(key),
  };
}

/**
 * bentocache with a memory L1 that has room for every key, a Redis L2 and the Redis bus.
 *
 * @param {number} port
 * @param {import("ioredis").RedisOptions} [options] For the L2's connection.
 */
export async function openBento(port, options) {
  const { BentoCache, bentostore } = await import("bentocache");
  const { memoryDriver } = await import("bentocache/drivers/memory");
  const { redisBusDriver, redisDriver } = await import("bentocache/drivers/redis");
  const connection = { host: "127.0.0.1", port };
  const layers = bentostore()
    .useL1Layer(memoryDriver({ maxItems: 2 * keys.length }))
    .useL2Layer(redisDriver({ connection: { ...connection, ...options } }))
    .useBus(redisBusDriver({ connection }));
  return new BentoCache({ default: "layers", stores: { layers } }).use();
}

/** @type {(port: number) => Promise<Store>} */
export async function bentoStore(port) {
  const bento = await openBento(port);
  return {
    get: (key) => bento.get({ key }),
    getOrSet: (key, value, ttl) => bento.getOrSet({ key, factory: () => load(value), ttl: ttl * 1_000 }),
    set: (key, value, ttl) => bento.set({ key, value, ttl: ttl * 1_000 }),
    delete: (key) => bento.delete({ key }),
  };
}

/**
 * Answers every call at once, which leaves the cost of generating the load.
 *
 * @type {() => Store}
 */
export function nullStore() {
  /** @type {Call} */
  const answer = async (_key, value) => value;
  return { get: answer, getOrSet: answer, set: answer, delete: answer };
}
