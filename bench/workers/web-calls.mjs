/** A process that makes one kind of call, for the small cases in `../web` and for `../revisions.mjs`. */
import { setTimeout as sleep } from "node:timers/promises";
import { inBatches } from "../support/batches.mjs";
import { repeat } from "../support/closed-loop.mjs";
import { threadMicrosOf } from "../support/cpu.mjs";
import { timedOpenLoop } from "../support/open-loop.mjs";
import { serve } from "../support/serve.mjs";
import { openCache } from "../web/release.mjs";
import { keyOf, rowOf, tagOf, ttlSeconds } from "../web/workload.mjs";

const warmUpReads = 10_000;
const invalidationsMax = 8;
/** More promise reactions than a near hit takes. */
const microtasksMax = 8;

/** @type {import("../../dist/index.js").Cache} */
let cache;
let firstId = 0;
let nextId = 0;
let calls = 0;
let nearHits = 0;

/** @param {number} id */
async function read(id) {
  if ((await cache.get(keyOf(id)))?.id !== id) throw new Error(`${keyOf(id)} is missing`);
}

/**
 * Only a near hit completes without a turn of the event loop.
 *
 * @param {number} id
 */
async function countedRead(id) {
  let isDone = false;
  const reading = read(id).finally(() => {
    isDone = true;
  });
  for (let i = 0; i < microtasksMax && !isDone; i++) await undefined;
  calls++;
  if (isDone) nearHits++;
  await reading;
}

function invalidateNext() {
  return cache.invalidateTag(calls++ % 2 === 0 ? tagOf(nextId++) : `unused:${nextId}`);
}

/** @type {(call: () => Promise<unknown>, pauseMs: number) => Promise<number>} */
async function latencyMsOf(call, pauseMs) {
  if (pauseMs > 0) await sleep(pauseMs);
  const fromMs = performance.now();
  await call();
  return performance.now() - fromMs;
}

serve({
  /** @type {(subject: string, settings: { release: string, coordination: string, partitions?: number }) => Promise<void>} */
  async open(_subject, { release, coordination, ...options }) {
    cache = await openCache(release, coordination, options);
  },
  status: () => cache.status(),
  /** @param {number} count */
  fill: (count) =>
    repeat(count, 512, (id) => cache.set(keyOf(id), rowOf(id), { ttl: ttlSeconds, tags: [tagOf(id)] })),
  /** @param {number} count */
  readRepeatedly: (count) => repeat(warmUpReads, count, (i) => countedRead(i % count)),
  /** @type {(count: number, perSecond: number, seconds: number) => Promise<number[]>} */
  read: (count, perSecond, seconds) => timedOpenLoop(() => countedRead(nextId++ % count), perSecond, seconds),
  takeNearRatio() {
    const ratio = nearHits / calls;
    [nearHits, calls] = [0, 0];
    return ratio;
  },
  /** @param {number} id */
  startAt(id) {
    [firstId, nextId] = [id, id];
  },
  /** @type {(perSecond: number, seconds: number) => Promise<number[]>} */
  invalidate: (perSecond, seconds) => timedOpenLoop(invalidateNext, perSecond, seconds, invalidationsMax),
  /** @type {(count: number, pauseMs: number) => Promise<{ tagMs: number, deleteMs: number }[]>} */
  async removePairs(count, pauseMs) {
    const pairs = [];
    while (pairs.length < count) {
      const tagMs = await latencyMsOf(() => cache.invalidateTag(tagOf(nextId++)), pauseMs);
      pairs.push({ tagMs, deleteMs: await latencyMsOf(() => cache.delete(keyOf(nextId++)), pauseMs) });
    }
    return pairs;
  },
  /** @param {number} count */
  setBatches: (count) => inBatches(count, (keys) => cache.setMany(keys.map((key) => [key, "value"]))),
  /** @param {number} count */
  deleteBatches: (count) =>
    inBatches(
      count,
      async (keys) => [...(await cache.deleteMany(keys)).values()].filter((was) => was === true).length,
    ),
  async verifyInvalidations() {
    await repeat(nextId - firstId, 32, async (i) => {
      if (await cache.has(keyOf(firstId + i))) throw new Error(`${keyOf(firstId + i)} outlived its tag`);
      await read(nextId + i);
    });
  },
  mainThreadMicros: () => threadMicrosOf(process.pid, process.pid),
});
