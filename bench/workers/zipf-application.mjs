/** One of three applications that read and write objects under 20,000 Zipf keys, with the library or with ioredis. */
import { createCache } from "../../dist/index.js";
import { cacheStore, keys, redisStore, valueFor } from "../support/application-stores.mjs";
import { zipfKeys } from "../support/eviction-workloads.mjs";
import { serve } from "../support/serve.mjs";

/**
 * @typedef {object} Workload
 * @property {"get" | "getOrSet"} read
 * @property {number} writes The share of calls that overwrite their key.
 * @property {number} inFlight
 * @property {number} valueBytes
 * @property {number} exponent Of the Zipf distribution.
 * @property {number} ttl In seconds.
 *
 * @typedef {import("../support/application-stores.mjs").Store} Store
 */

const fillsAtOnce = 32;

/** @type {Store} */
let store;
/** @type {import("../../dist/index.js").Cache | undefined} */
let cache;
let seed = 0;

/** @type {(options: object) => Promise<Store>} */
async function libraryStore(options) {
  const opened = await createCache({ node: `app-${seed}`, ...options });
  cache = opened;
  await opened.node.ring.waitForNodes(3);
  await opened.node.whenReady();
  return cacheStore(opened);
}

serve({
  /** @type {(number: number, address: { port?: number, waits?: boolean, options?: object }) => Promise<void>} */
  async open(number, { port, waits = false, options = {} }) {
    seed = number;
    store = port === undefined ? await libraryStore(options) : redisStore(port, waits);
  },
  /**
   * Stores every key with the call that would have stored it in the application.
   *
   * @param {Workload} workload
   */
  async fill(workload) {
    const value = valueFor(workload);
    const put = workload.read === "get" ? store.set : store.getOrSet;
    for (let i = 0; i < keys.length; i += fillsAtOnce) {
      const part = keys.slice(i, i + fillsAtOnce);
      await Promise.all(part.map((key) => store.delete(key, value, 0)));
      await Promise.all(part.map((key) => put(key, value, workload.ttl)));
    }
  },
  /** Reads every key once. With Zipf keys, a near cache would take minutes to reach its steady state. */
  async readAll() {
    for (let i = 0; i < keys.length; i += fillsAtOnce)
      await Promise.all(keys.slice(i, i + fillsAtOnce).map((key) => store.get(key, {}, 0)));
  },
  /** @type {(workload: Workload, seconds: number) => Promise<number>} */
  async run(workload, seconds) {
    const { writes, inFlight, exponent, ttl } = workload;
    const value = valueFor(workload);
    const read = store[workload.read];
    seed += 3;
    const nextKey = zipfKeys(exponent, keys.length, seed);
    const endMs = performance.now() + seconds * 1_000;
    let operations = 0;
    // A timer would never fire if every call were local.
    let isOver = false;
    const work = async () => {
      while (!isOver) {
        const key = keys[nextKey()];
        if (Math.random() < writes) await store.set(key, value, ttl);
        else if (!(await read(key, value, ttl))) throw new Error(`${key} is missing`);
        if (++operations % 64 === 0) isOver = performance.now() >= endMs;
      }
    };
    await Promise.all(Array.from({ length: inFlight }, work));
    return operations;
  },
  countMessages: () => cache?.node.snapshot().peers.reduce((sum, peer) => sum + peer.messagesOut, 0),
});
