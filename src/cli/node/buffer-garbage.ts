/**
 * Keeps discarded buffers from taking a server beyond the container size in `docs/memory.md`. A large value passes through
 * several buffers outside the heap. V8 starts a collection only after 64 MB of them, and about as much again accumulates
 * before it ends. Close to that size, the collection is therefore started earlier.
 */
import type { Runtime } from "../../base/runtime.ts";

const megabyte = 1024 * 1024;
/** Further from the container size, V8's own schedule is safe, and cheaper. */
const marginBytes = 120 * megabyte;
/** A collection starts when buffers have grown by this much since the last one, but not below the minimum. */
const growthBytes = 16 * megabyte;
const buffersBytesMin = 32 * megabyte;
const pollMs = 4;
/** Polling ends this long after the last collection, so that an idle node doesn't wake for it. */
const pollForMs = 2_000;

export interface Collector {
  residentBytes(): number;
  /** The total size of all buffers, live or discarded, excluding entry memory. */
  bufferBytes(): number;
  start(): void;
}

export class BufferGarbage {
  readonly #runtime: Runtime;
  readonly #collector: Collector;
  readonly #sizeBytesMax: () => number;
  /** The lowest buffer usage since this class last started a collection. */
  #lowBytes = Number.POSITIVE_INFINITY;
  #pollUntilMs = 0;
  #isPolling = false;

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

  #poll(): void {
    const collector = this.#collector;
    const bytes = collector.bufferBytes();
    this.#lowBytes = Math.min(this.#lowBytes, bytes);
    const hasGrown = bytes > Math.max(this.#lowBytes + growthBytes, buffersBytesMin);
    if (hasGrown && collector.residentBytes() > this.#sizeBytesMax() - marginBytes) {
      collector.start();
      this.#lowBytes = collector.bufferBytes();
    }
    this.#isPolling = this.#runtime.monotonicMs() < this.#pollUntilMs;
    if (this.#isPolling) this.#runtime.after(pollMs, () => this.#poll());
  }
}
