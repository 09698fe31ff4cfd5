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
