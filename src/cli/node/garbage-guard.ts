/**
 * Keeps garbage from taking a server beyond the container size in `docs/operations/sizing.md`. Close to that size, a
 * collection is started earlier than V8 would, and very close to it, run at once. There are two kinds of garbage:
 *
 * - A large value passes through several buffers outside the heap. V8 starts a collection only after 64 MB of them, and
 *   about as much again accumulates before it ends.
 * - The objects of a request with many arguments are promoted to the old generation, which may triple between collections.
 */
import type { Runtime } from "../../base/runtime.ts";

const megabyte = 1024 * 1024;
/** Further from the container size, V8's own schedule is safe, and cheaper. */
const marginBytes = 120 * megabyte;
/** This close, there is no room for what accumulates during an incremental collection. */
const urgentMarginBytes = 70 * megabyte;
/** Nor is there after this much growth between two polls: one very large value can be copied three times in a tick. */
const jumpBytes = 12 * megabyte;
/** A collection starts when buffers have grown by this much since the last one, but not below the minimum. */
const growthBytes = 16 * megabyte;
const buffersBytesMin = 32 * megabyte;
/** The same for the old generation. Ordinary load stays below the minimum, where more collections would double its p99. */
const oldGrowthFactor = 1.5;
const oldBytesMin = 80 * megabyte;
/** Within the margin, the polling interval is the minimum. Beyond it, it is the time in which the fastest growth could get there. */
const pollMsMin = 4;
const pollMsMax = 250;
const growthBytesPerMsMax = 4 * megabyte;
/** Polling ends this long after the last collection, so that an idle node doesn't wake for it. */
const pollForMs = 2_000;

export interface Collector {
  residentBytes(): number;
  /** The total size of all buffers, live or discarded, excluding entry memory. */
  bufferBytes(): number;
  /** The size of all objects outside the young generation, live or not. */
  oldGenerationBytes(): number;
  start(): void;
  /** Stops the process until a whole collection has run. */
  run(): void;
}

export class GarbageGuard {
  readonly #runtime: Runtime;
  readonly #collector: Collector;
  readonly #sizeBytesMax: () => number;
  /** The lowest buffer usage since this class last started a collection. */
  #lowBytes = Number.POSITIVE_INFINITY;
  /** The same for the old generation. */
  #lowOldBytes = Number.POSITIVE_INFINITY;
  #lastBytes = 0;
  #pollUntilMs = 0;
  #isPolling = false;
  #isRunScheduled = false;

  /** `sizeBytesMax` returns the limit for resident memory. */
  constructor(runtime: Runtime, collector: Collector, sizeBytesMax: () => number) {
    this.#runtime = runtime;
    this.#collector = collector;
    this.#sizeBytesMax = sizeBytesMax;
  }

  /** Call this after every collection of any kind, which indicates that the node is busy. */
  collected(): void {
    this.#pollUntilMs = this.#runtime.monotonicMs() + pollForMs;
    if (!this.#isPolling) this.#poll();
  }

  /**
   * Call this when a large transfer has ended. If its buffers were collected only after the next ones have been allocated,
   * the allocator would keep the memory of both.
   */
  discarded(sizeBytes: number): void {
    const collector = this.#collector;
    if (sizeBytes < jumpBytes || this.#isRunScheduled) return;
    if (this.#sizeBytesMax() - collector.residentBytes() >= marginBytes) return;
    this.#isRunScheduled = true;
    this.#runtime.soon(() => {
      this.#isRunScheduled = false;
      // A transfer may have reserved more than it allocated.
      if (collector.bufferBytes() >= buffersBytesMin) collector.run();
    });
  }

  #poll(): void {
    const collector = this.#collector;
    const bytes = collector.bufferBytes();
    const oldBytes = collector.oldGenerationBytes();
    this.#lowBytes = Math.min(this.#lowBytes, bytes);
    this.#lowOldBytes = Math.min(this.#lowOldBytes, oldBytes);
    const hasGrown = bytes > Math.max(this.#lowBytes + growthBytes, buffersBytesMin);
    const hasOldGrown = oldBytes > Math.max(this.#lowOldBytes * oldGrowthFactor, oldBytesMin);
    const leftBytes = this.#sizeBytesMax() - collector.residentBytes();
    if ((hasGrown || hasOldGrown) && leftBytes < marginBytes) {
      // The old generation would keep growing during an incremental collection.
      if (hasOldGrown || leftBytes < urgentMarginBytes || bytes - this.#lastBytes >= jumpBytes)
        collector.run();
      else collector.start();
      this.#lowBytes = collector.bufferBytes();
      this.#lowOldBytes = collector.oldGenerationBytes();
      this.#lastBytes = this.#lowBytes;
    } else this.#lastBytes = bytes;
    this.#isPolling = this.#runtime.monotonicMs() < this.#pollUntilMs;
    const pollMs = Math.min(Math.max((leftBytes - marginBytes) / growthBytesPerMsMax, pollMsMin), pollMsMax);
    if (this.#isPolling) this.#runtime.after(Math.floor(pollMs), () => this.#poll());
  }
}
