/** The delay before a failed replica sync or handover is retried. */

import { backoff } from "../../base/backoff.ts";
import type { Runtime } from "../../base/runtime.ts";

const baseDelayMs = backoff({ firstMs: 100, maxMs: 5_000 });

/** The delay after `retries` earlier retries: 100 to 200 ms at first, 5 to 10 s at most. */
export function retryDelayMs(runtime: Runtime, retries: number): number {
  return baseDelayMs(retries) * (1 + runtime.random());
}
