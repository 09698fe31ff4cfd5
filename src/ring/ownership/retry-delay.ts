/** The delays before a failed replica sync, handover or hook is retried. */

import { backoff } from "../../base/backoff.ts";
import type { Runtime } from "../../base/runtime.ts";

const baseDelayMs = backoff({ firstMs: 100, maxMs: 5_000 });

/** The delay after `retries` earlier retries: 100 to 200 ms at first, 5 to 10 s at most. */
export function retryDelayMs(runtime: Runtime, retries: number): number {
  return baseDelayMs(retries) * (1 + runtime.random());
}

/** The delay before a failed hook is repeated. It stays well below the request deadline, because requests are waiting. */
export const hookRetryDelayMs: (retries: number) => number = backoff({ firstMs: 100, maxMs: 2_000 });
