/**
 * While a long script runs on any node, Redis clients keep waiting for its keys instead of timing out, as in Redis.
 * While operations wait for buffer memory, HTTP clients do too. The library's callers choose their own timeouts.
 */

import type { Runtime } from "../../base/runtime.ts";
import { Via } from "../../telemetry/metrics/operations.ts";

/**
 * The maximum extension, as a multiple of the request deadline. Otherwise consecutive long scripts could keep
 * a request waiting forever.
 */
const extensionMax = 12;

export class DeadlineExtension {
  readonly #runtime: Runtime;
  readonly #deadlineMs: number;
  #untilMs = 0;
  #httpUntilMs = 0;

  constructor(runtime: Runtime, requestDeadlineMs: number) {
    this.#runtime = runtime;
    this.#deadlineMs = requestDeadlineMs;
  }

  /** A script is still running: requests wait as if they had just arrived. */
  renew(): void {
    this.#untilMs = this.#runtime.monotonicMs() + this.#deadlineMs;
  }

  /** An operation is still waiting for buffer memory. */
  renewForMemory(): void {
    this.renew();
    this.#httpUntilMs = this.#untilMs;
  }

  /** The deadline that applies in place of the original one. Both are on the monotonic clock. */
  of(deadlineAtMs: number, via: Via = Via.redis): number {
    if (via !== Via.redis && via !== Via.http) return deadlineAtMs;
    const untilMs = via === Via.redis ? this.#untilMs : this.#httpUntilMs;
    return Math.min(Math.max(deadlineAtMs, untilMs), deadlineAtMs + extensionMax * this.#deadlineMs);
  }
}
