/** Exponential back-off with jitter, for replica syncs and handovers. */
import type { Runtime } from "../../base/runtime.ts";

const baseMs = 100;
const baseMsMax = 5_000;

/** The delay after `retries` earlier retries: 100 to 200 ms at first, 5 to 10 s at most. */
export function backOffMs(runtime: Runtime, retries: number): number {
  return Math.min(baseMs * 2 ** retries, baseMsMax) * (1 + runtime.random());
}
