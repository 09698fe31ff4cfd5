/** An application or a client of the `features` benchmark; `../features.mjs` describes the method. */
import { setTimeout as sleep, setImmediate as yieldToLoop } from "node:timers/promises";
import { Redis } from "ioredis";
import { areas } from "../features/areas.mjs";
import { randomNumbers } from "../support/eviction-workloads.mjs";
import { serve } from "../support/serve.mjs";
import { importFrom, openCache } from "../web/release.mjs";

/** @import { Area, Case, Context } from "../features/case.mjs" */

const storedAtOnce = 1_000;
const otherKeyCount = 256;

/** @type {Area} */
let area;
/** @type {Context} What all cases share. */
let shared;
/** @type {{ clear(): unknown, store(pairs: string[][]): unknown, read(key: string): unknown, sync?(): unknown }} */
let side;
/** @type {Case} */
let current;
/** @type {Context} */
let context;
/** The calls from `next` to `end` are prepared. */
let [next, end] = [0, 0];
/** The time that the latest calls took each, with their preparation. */
let [prepareMs, callMs] = [0, 0];
let isReading = false;
/** @type {Promise<number>} */
let stallMs;

/** @type {(cache: Context["cache"]) => typeof side} */
function applicationSide(cache) {
  const others = cache.namespace("reader", { near: false });
  return {
    clear: () => cache.clear({ all: true }),
    store: (pairs) => cache.setMany(pairs),
    read: (key) => others.get(key),
  };
}

/** @type {(redis: Redis, isRedis: boolean) => typeof side} */
function clientSide(redis, isRedis) {
  return {
    clear: () => redis.flushall(),
    // Redis holds what an application would store there.
    store: (pairs) =>
      redis.mset(pairs.flatMap(([key, value]) => [key, isRedis ? JSON.stringify(value) : value])),
    read: (key) => redis.get(key),
    // The replica's work belongs to the calls that caused it.
    sync: () => isRedis && redis.wait(1, 0),
  };
}

/** @type {(seed: number) => Pick<Context, "pick" | "text" | "names" | "store">} */
function inputsOf(seed) {
  // Small seeds would start with small numbers.
  const random = randomNumbers(Math.imul(seed, 0x9e3779b1));
  const pick = (count) => Math.floor(random() * count);
  const text = (bytes) => {
    const words = Uint32Array.from({ length: Math.ceil(bytes / 4) }, () => pick(2 ** 32));
    return Buffer.from(words.buffer).toString("base64url").slice(0, bytes);
  };
  const salt = pick(36 ** 4).toString(36);
  const usualValue = text(100);
  return {
    pick,
    text,
    names: (count, group = "key") => Array.from({ length: count }, (_, i) => `${group}:${salt}${i}`),
    async store(keys, value = usualValue) {
      for (let from = 0; from < keys.length; from += storedAtOnce)
        await side.store(keys.slice(from, from + storedAtOnce).map((key) => [key, value]));
    },
  };
}

/** @type {(step: Case["call"]) => Promise<number>} Runs it for each prepared call, and returns the mean time. */
async function repeat(step) {
  const startMs = performance.now();
  for (context.i = next; context.i < end; context.i++) {
    await step(context);
    // Near-cache hits alone would starve the reader.
    if (isReading) await yieldToLoop();
  }
  const meanMs = (performance.now() - startMs) / (end - next);
  await side.sync?.();
  return meanMs;
}

/** @type {(seconds: number) => Promise<void>} Prepares as many calls as fit in the time. */
async function prepare(seconds) {
  // The limit keeps a fast first estimate from making a round too long.
  const count = Math.min(Math.ceil((seconds * 1_000) / (prepareMs + callMs)), 4 * end + 1);
  [next, end] = [end, end + count];
  if (current.before) prepareMs = await repeat(current.before);
}

async function run() {
  callMs = await repeat(context.isRedis ? current.redis : current.call);
  return { operations: end - next };
}

async function readOthers() {
  let longestMs = 0;
  for (let i = 0; isReading; i++) {
    const dueMs = performance.now() + 1;
    await sleep(1);
    // Several keys, so that every node is asked.
    await Promise.all(
      [0, 1, 2, 3, 4, 5, 6, 7].map((k) => side.read(`reader:${(8 * i + k) % otherKeyCount}`)),
    );
    longestMs = Math.max(longestMs, performance.now() - dueMs);
  }
  return longestMs;
}

serve({
  /** @type {(name: string, settings: Record<string, never>) => Promise<void>} */
  async open(name, settings) {
    const { release, coordination, port, isRedis } = settings;
    area = areas.find((one) => one.name === name);
    shared = { ...settings, load: (file) => importFrom(release, file) };
    if (coordination === undefined) shared.redis = new Redis(port, "127.0.0.1");
    else shared.cache = await openCache(release, coordination);
    side = shared.cache ? applicationSide(shared.cache) : clientSide(shared.redis, isRedis);
    Object.assign(shared, await area.open?.(shared));
  },
  status: () => shared.cache.status(),
  /** @param {number} count Warms up the code that all cases use. V8 optimizes by calls, not by time. */
  async compile(count) {
    let i = 0;
    const writeAndRead = async () => {
      for (let key = ""; i < count; await side.read(key)) {
        key = `${i++ % otherKeyCount}`;
        await side.store([[key, key]]);
      }
    };
    await Promise.all([1, 2, 3, 4].map(writeAndRead));
  },
  /** @type {(name: string, n: number) => Promise<void>} */
  async setUp(name, n) {
    await current?.tearDown?.(context);
    await side.clear();
    current = area.cases.find((one) => one.name === name);
    context = { ...shared, ...inputsOf(shared.seed + n), n, i: 0 };
    Object.assign(context, await current.setUp?.(context));
    [next, end, prepareMs, callMs] = [0, 0, 0, 0];
  },
  /** @param {number} seconds */
  async warmUp(seconds) {
    const endMs = performance.now() + seconds * 1_000;
    do {
      await prepare(seconds / 4);
      await run();
    } while (performance.now() < endMs);
  },
  prepare,
  run,
  startReading() {
    isReading = true;
    stallMs = readOthers();
  },
  stopReading() {
    isReading = false;
    return stallMs;
  },
});
