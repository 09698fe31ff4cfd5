/** While a long script runs on any node, Redis clients keep waiting for its keys instead of timing out, as in Redis. */
import type { Runtime } from "../../base/runtime.ts";

/**
 * The maximum extension, as a multiple of the request deadline. Otherwise consecutive long scripts could keep
 * a request waiting forever.
 */
const extensionMax = 12;

export class DeadlineExtension {
  readonly #runtime: Runtime;
  readonly #deadlineMs: number;
  #untilMs = 0;

  constructor(runtime: Runtime, requestDeadlineMs: number) {
    this.#runtime = runtime;
    this.#deadlineMs = requestDeadlineMs;
  }

  /** A script is still running: requests wait as if they had just arrived. */
  renew(): void {
    this.#untilMs = this.#runtime.monotonicMs() + this.#deadlineMs;
  }

  /** The deadline that applies in place of the original one. Both are on the monotonic clock. */
  of(deadlineAtMs: number): number {
    return Math.min(Math.max(deadlineAtMs, this.#untilMs), deadlineAtMs + extensionMax * this.#deadlineMs);
  }
}
