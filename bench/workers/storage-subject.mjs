/**
 * One subject of the storage benchmark, in its own process. Like a server, it executes one batch per
 * event-loop tick. The time between ticks is how long other work in the process would have waited.
 */
import { constants, PerformanceObserver } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import { serve } from "../support/serve.mjs";
import { keyOf, requests, valueBytes } from "./storage-load.mjs";
import { Spans, Times } from "./storage-spans.mjs";
import { subjects } from "./storage-subjects.mjs";

/** Operations per tick when measuring throughput, and when measuring stalls. */
const batch = 512;
const watchedBatch = 64;
const warmUpEntries = 10_000;
const warmUpSeconds = 0.5;
const settleMs = 200;

const value = Buffer.alloc(valueBytes, "v");
let load;
let store;
let at = 0;
/** Keeps the compiler from eliminating reads as dead code. */
let sum = 0;

let gcMs = 0;
const observer = new PerformanceObserver((list) => {
  for (const { duration, detail } of list.getEntries()) {
    // Ignore collections that the benchmark forced.
    if ((detail.flags & constants.NODE_PERFORMANCE_GC_FLAGS_FORCED) === 0) gcMs = Math.max(gcMs, duration);
  }
});
observer.observe({ entryTypes: ["gc"] });

const tick = () => new Promise((resolve) => setImmediate(resolve));

function operate(writePercent, nowMs) {
  at = (at + 1) & load.mask;
  const number = load.numbers[at];
  const key = keyOf(number);
  if (load.dice[at] < writePercent) store.set(number, key, value, nowMs);
  else {
    const found = store.get(number, key, nowMs);
    if (found !== undefined) sum += found[0];
  }
}

/** Measures throughput with `writePercent` percent writes. */
async function run(writePercent, seconds) {
  const startedAtMs = performance.now();
  const endAtMs = startedAtMs + seconds * 1000;
  let operations = 0;
  while (performance.now() < endAtMs) {
    const nowMs = Date.now();
    for (let i = 0; i < batch; i++) operate(writePercent, nowMs);
    operations += batch;
    await tick();
  }
  return { operations, perSecond: (operations * 1000) / (performance.now() - startedAtMs) };
}

/** Like `run`, but times every operation and every tick. */
async function observe(writePercent, seconds) {
  const endAtMs = performance.now() + seconds * 1000;
  const times = new Times();
  const stalls = await watch(() => {
    const nowMs = Date.now();
    let from = performance.now();
    for (let i = 0; i < watchedBatch; i++) {
      operate(writePercent, nowMs);
      const to = performance.now();
      times.add(to - from);
      from = to;
    }
    return from < endAtMs;
  });
  return { ...stalls, p999Micros: times.quantileMicros(0.999), operationMs: times.longestMs };
}

/**
 * Calls `work` once per tick until it returns false, and `passed` with each tick's duration. Resolves with
 * the longest tick and the longest garbage collection.
 */
async function watch(work, passed) {
  const gaps = new Spans();
  gcMs = 0;
  await tick();
  gaps.start();
  while (work()) {
    await tick();
    const ownMs = gaps.next();
    passed?.(ownMs);
  }
  // Collections reach the observer a few ticks late.
  for (let i = 0; i < 8; i++) await tick();
  return { stallMs: gaps.longestMs, stallOwnMs: gaps.ownMs, gcMs };
}

/** The memory of this process, in bytes, once garbage is collected. */
async function rss() {
  for (let i = 0; i < 2; i++) {
    globalThis.gc();
    await sleep(settleMs);
  }
  return process.memoryUsage.rss();
}

serve({
  /**
   * Warms up the JIT on a small instance and allocates the benchmark's own data. Returns the RSS without the
   * subject.
   */
  async open(name, entries) {
    load = requests(warmUpEntries);
    store = subjects[name](warmUpEntries);
    for (let number = 0; number < warmUpEntries; number++) store.set(number, keyOf(number), value, 1);
    for (const writePercent of [5, 50]) {
      await run(writePercent, warmUpSeconds);
      await observe(writePercent, warmUpSeconds);
    }
    store = undefined;
    load = requests(entries);
    const emptyBytes = await rss();
    store = subjects[name](entries);
    return emptyBytes;
  },
  /** Stores the entries `[from, to)`. The result includes each tick's duration in µs. */
  async fill(from, to) {
    let number = from;
    const ticks = [];
    const stalls = await watch(
      () => {
        if (number === to) return false;
        const nowMs = Date.now();
        const end = Math.min(number + watchedBatch, to);
        for (; number < end; number++) store.set(number, keyOf(number), value, nowMs);
        return true;
      },
      (ownMs) => ticks.push(Math.round(ownMs * 1000)),
    );
    return { ...stalls, ticks };
  },
  run,
  observe,
  rss,
  sum: () => sum,
});
