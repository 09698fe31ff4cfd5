/** Timing that tolerates other load on the machine. */
import { openSync, readSync } from "node:fs";

const schedule = openSchedule();
const line = Buffer.alloc(96);

function openSchedule() {
  try {
    return openSync("/proc/thread-self/schedstat", "r");
  } catch {
    return undefined;
  }
}

/** How long this thread has been ready without a CPU so far, in ms; 0 where the system doesn't say. */
function waitedMs() {
  if (schedule === undefined) return 0;
  const length = readSync(schedule, line, 0, line.length, 0);
  return Number(line.toString("latin1", 0, length).split(" ")[1]) / 1e6;
}

function usedMs() {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

/**
 * Tracks the longest of consecutive spans, in wall-clock time and as `ownMs`, which excludes time when other
 * processes had the CPU. There are two estimates of `ownMs`, and each can be too high: subtracting run-queue
 * waits misses a virtual machine's steal time, and CPU time includes helper threads. The smaller one is used.
 */
export class Spans {
  longestMs = 0;
  ownMs = 0;
  #from = 0;
  #waited = 0;
  #used = 0;

  start() {
    this.#waited = waitedMs();
    this.#used = usedMs();
    this.#from = performance.now();
  }

  /** Ends one span and starts the next. Returns the span's `ownMs`. */
  next() {
    const from = this.#from;
    const waited = this.#waited;
    const used = this.#used;
    this.start();
    const ms = this.#from - from;
    const ownMs = Math.min(ms - (this.#waited - waited), this.#used - used);
    this.longestMs = Math.max(this.longestMs, ms);
    this.ownMs = Math.max(this.ownMs, ownMs);
    return ownMs;
  }
}

/** Times of many short operations, in steps of 0.1 µs, up to 2 ms. */
export class Times {
  longestMs = 0;
  #counts = new Uint32Array(20_000);
  #total = 0;

  add(ms) {
    const step = Math.floor(ms * 10_000);
    this.#counts[Math.min(step, this.#counts.length - 1)]++;
    this.#total++;
    if (ms > this.longestMs) this.longestMs = ms;
  }

  /** The `share` quantile (0 to 1), in µs. */
  quantileMicros(share) {
    let left = this.#total * (1 - share);
    let step = this.#counts.length;
    while (step > 0 && left >= 0) left -= this.#counts[--step];
    return (step + 1) / 10;
  }
}
