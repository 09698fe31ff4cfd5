/** One application process of the fleet benchmark; `../fleet.mjs` describes its load. */
import { setTimeout as sleep } from "node:timers/promises";
import * as ringcache from "../../dist/index.js";
import {
  bentoStore,
  cacheStore,
  keys,
  nullStore,
  redisStore,
  takeMisses,
  valueFor,
} from "../support/application-stores.mjs";
import { blockRepeatedly } from "../support/busy-loop.mjs";
import { closedLoop, repeat } from "../support/closed-loop.mjs";
import { threadMicrosOf } from "../support/cpu.mjs";
import { zipfKeys } from "../support/eviction-workloads.mjs";
import { openLoop } from "../support/open-loop.mjs";
import { serve } from "../support/serve.mjs";

/**
 * @typedef {object} Workload
 * @property {"get" | "getOrSet"} read
 * @property {number} writes The share of calls that overwrite their key.
 * @property {number} exponent Of the Zipf distribution; 0 is uniform.
 * @property {number} [perSecond] Calls of each process. Default: as many as possible.
 *
 * @typedef {{ operations: number, readsMs: number[], writesMs: number[] }} Latencies
 * @typedef {import("../support/application-stores.mjs").Store} Store
 * @typedef {keyof typeof subjects} Subject
 * @typedef {{ coordination?: string, port?: number }} Address
 */

const value = valueFor({ valueBytes: 300 });
const ttl = 3_600;
const inFlight = 32;
const warmUpCalls = 10_000;
const warmUpSeconds = 3;
const warmUpRateFactor = 4;
const retryMs = 5;

/** @type {Store} */
let store;
/** @type {() => object | Promise<object>} */
let status;
/** @type {() => number} */
let nextKey;

/** @satisfies {Record<string, (address: Address) => Store | Promise<Store>>} */
const subjects = {
  async sharedCache({ coordination }) {
    const cache = ringcache.sharedCache({ coordination });
    status = () => cache.status();
    await cache.bindToProcess();
    return cacheStore(cache);
  },
  async createCache({ coordination }) {
    const cache = await ringcache.createCache({ coordination });
    status = () => cache.node.status();
    await cache.bindToProcess();
    return cacheStore(cache);
  },
  bentocache: ({ port }) => bentoStore(port),
  Redis: ({ port }) => redisStore(port, false),
  "no cache": nullStore,
};

/** @type {(workload: Workload, key: string) => Promise<unknown>} */
function readOrWrite({ read, writes }, key) {
  return store[Math.random() < writes ? "set" : read](key, value, ttl);
}

/** @type {(workload: Workload, seconds: number) => Promise<Latencies>} */
async function generateLoad({ read, writes, perSecond }, seconds) {
  const readsMs = [];
  const writesMs = [];
  /** @param {(error?: Error) => void} done */
  const issue = (done) => {
    const key = keys[nextKey()];
    const isWrite = Math.random() < writes;
    const fromMs = perSecond === undefined ? 0 : performance.now();
    store[isWrite ? "set" : read](key, value, ttl).then((found) => {
      if (perSecond !== undefined) (isWrite ? writesMs : readsMs).push(performance.now() - fromMs);
      done(isWrite || found ? undefined : new Error(`${key} is missing`));
    }, done);
  };
  const { operations } = await (perSecond === undefined
    ? closedLoop(issue, inFlight, seconds)
    : openLoop(issue, perSecond, seconds));
  return { operations, readsMs, writesMs };
}

serve({
  /** @type {(subject: Subject, address: Address) => Promise<void>} */
  async open(subject, address) {
    store = await subjects[subject](address);
  },
  status: () => status(),
  fill: () => repeat(keys.length, inFlight, (i) => store.set(keys[i], value, ttl)),
  /** @type {(count: number, valueBytes: number) => Promise<void>} */
  fillBulk(count, valueBytes) {
    const large = valueFor({ valueBytes });
    return repeat(count, inFlight, (i) => store.set(`bulk:${i}`, large, ttl));
  },
  /** @type {(workload: Workload, seed: number) => void} */
  chooseKeys({ exponent }, seed) {
    nextKey = zipfKeys(exponent, keys.length, seed);
  },
  /** @param {Workload} workload */
  async warmUp(workload) {
    // With Zipf keys alone, the rare keys would take minutes to reach a near cache.
    const first = Math.floor(Math.random() * keys.length);
    await repeat(keys.length, inFlight, (i) => readOrWrite(workload, keys[(first + i) % keys.length]));
    await repeat(warmUpCalls, inFlight, () => readOrWrite(workload, keys[nextKey()]));
    // Those calls were batched. The code that runs once per timer or message must be compiled too.
    const perSecond = workload.perSecond && warmUpRateFactor * workload.perSecond;
    await generateLoad({ ...workload, perSecond }, warmUpSeconds);
  },
  /** @type {(workload: Workload, seconds: number, isBusy: boolean) => Promise<Latencies>} */
  async run(workload, seconds, isBusy) {
    takeMisses();
    const stopBlocking = isBusy ? blockRepeatedly() : undefined;
    const latencies = await generateLoad(workload, seconds).finally(stopBlocking);
    // An unreachable cache falls back to the factory, which would look like a fast hit.
    const misses = takeMisses();
    if (misses > 0) throw new Error(`getOrSet missed ${misses} times, although every key was stored`);
    return latencies;
  },
  /**
   * Resolves when a write of each key has succeeded.
   *
   * @param {string[]} chosen
   */
  async writeEach(chosen) {
    /** @type {(key: string) => Promise<unknown>} */
    const write = (key) => store.set(key, value, ttl).catch(() => sleep(retryMs).then(() => write(key)));
    await Promise.all(chosen.map(write));
  },
  mainThreadMicros: () => threadMicrosOf(process.pid, process.pid),
});
