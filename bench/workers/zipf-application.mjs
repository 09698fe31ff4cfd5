/** One of three applications: 90% reads of 20,000 Zipf keys, 300-byte objects, 32 in flight. It uses the library or ioredis. */
import { Redis } from "ioredis";
import { createCache } from "../../dist/index.js";
import { zipfKeys } from "../support/eviction-workloads.mjs";
import { serve } from "../support/serve.mjs";

const keys = Array.from({ length: 20_000 }, (_, i) => `user:${i}`);
const value = { id: 17, name: "Alice", mail: "alice@example.org", roles: ["editor"], about: "x".repeat(220) };
const inFlight = 32;
const ttl = 3_600;

/** @type {{ get(key: string): Promise<unknown>, set(key: string): Promise<unknown> }} */
let store;
/** @type {() => number} */
let nextKey;

serve({
  /**
   * @param {number} seed
   * @param {{ port?: number, nats?: string, isNear?: boolean }} address
   */
  async open(seed, { port, nats, isNear }) {
    nextKey = zipfKeys(0.99, keys.length, seed);
    if (port !== undefined) {
      const redis = new Redis({ port, enableAutoPipelining: true });
      store = {
        get: async (key) => JSON.parse((await redis.get(key)) ?? "null"),
        set: (key) => redis.set(key, JSON.stringify(value), "EX", ttl),
      };
      return;
    }
    const cache = await createCache({
      node: `app-${seed}`,
      nats,
      near: isNear ? { maxMemory: "64mb" } : false,
    });
    await cache.node.ring.waitForNodes(3);
    await cache.node.whenReady();
    store = { get: (key) => cache.get(key), set: (key) => cache.set(key, value, { ttl }) };
  },
  async fill() {
    for (let i = 0; i < keys.length; i += inFlight)
      await Promise.all(keys.slice(i, i + inFlight).map(store.set));
  },
  /** @param {number} seconds */
  async run(seconds) {
    let operations = 0;
    let isOver = false;
    setTimeout(() => {
      isOver = true;
    }, seconds * 1_000);
    const work = async () => {
      for (; !isOver; operations++) {
        const key = keys[nextKey()];
        if (Math.random() < 0.1) await store.set(key);
        else if (!(await store.get(key))) throw new Error(`${key} is missing`);
      }
    };
    await Promise.all(Array.from({ length: inFlight }, work));
    return operations;
  },
});
