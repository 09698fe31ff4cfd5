import { systemRuntime } from "../../base/runtime.ts";

/** A faster rise would follow the queues of a busy process or database, whose time no hit saves. */
export const riseFactor = 1.05;
const riseEveryMs = 5_000;

/** The time of a fast run of some work in the last minutes. Unlike the mean, it excludes waits for a busy event loop. */
export class FastTime {
  ms = 0;
  #riseAtMs = 0;

  /** Returns the new estimate. */
  record(durationMs: number, nowMs: number = systemRuntime.monotonicMs()): number {
    const mayRise = nowMs >= this.#riseAtMs;
    if (mayRise) this.#riseAtMs = nowMs + riseEveryMs;
    this.ms = this.ms === 0 ? durationMs : Math.min(durationMs, mayRise ? this.ms * riseFactor : this.ms);
    return this.ms;
  }
}
