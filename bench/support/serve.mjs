/**
 * A worker's side of the channel to the benchmark: serves its calls, and ends when the benchmark does. Also preloaded
 * into processes that know nothing of benchmarks, so that they report their CPU time, memory and the like.
 */
import { GCProfiler, getHeapStatistics } from "node:v8";

const collections = new GCProfiler();
let heapBytesAtStart = 0;
/** @type {() => Promise<void>} */
let saveProfiles;

/** Event-loop delays as [start in Unix milliseconds, duration]. Undefined while not recording. */
let delays;

function watchLoop() {
  const fromMs = performance.now();
  setTimeout(() => {
    if (delays === undefined) return;
    delays.push([performance.timeOrigin + fromMs, performance.now() - fromMs - 1]);
    watchLoop();
  }, 1);
}

const methods = {
  cpuMicros() {
    const { user, system } = process.cpuUsage();
    return user + system;
  },
  rssBytes: () => process.memoryUsage.rss(),
  /** Bytes that the process has written to disk so far. */
  writtenBytes: () => process.resourceUsage().fsWrite * 512,
  watchAllocations() {
    collections.start();
    heapBytesAtStart = getHeapStatistics().used_heap_size;
  },
  /** Bytes allocated on V8's heap since {@link watchAllocations}: its growth plus collected garbage. */
  takeAllocatedBytes() {
    let bytes = getHeapStatistics().used_heap_size - heapBytesAtStart;
    for (const { beforeGC, afterGC } of collections.stop().statistics) {
      bytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
    }
    return bytes;
  },
  watchDelays() {
    delays = [];
    watchLoop();
  },
  /** Stops recording and returns the delays since {@link watchDelays}. */
  takeDelays() {
    const taken = delays;
    delays = undefined;
    return taken;
  },
  /** @param {string} prefix */
  async startProfiles(prefix) {
    const { profileThreads } = await import("./thread-profiles.mjs");
    saveProfiles = await profileThreads(prefix);
  },
  saveProfiles: () => saveProfiles(),
  /** Exits normally, so that the CPU profile is written. */
  exit() {
    setTimeout(() => process.exit(0), 10);
  },
};

/** Adds methods that the benchmark may call: their arguments and results are JSON. */
export function serve(more) {
  Object.assign(methods, more);
}

process.on("message", async ({ call, method, args }) => {
  try {
    process.send({ call, result: (await methods[method](...args)) ?? null });
  } catch (error) {
    process.send({ call, error: error.message });
  }
});
process.on("disconnect", () => process.exit(1));
