/** A throttle: runs a function as soon as possible after each request, but at most once per interval. */
import type { Runtime, Timer } from "../../base/runtime.ts";

export class Pacer {
  readonly #runtime: Runtime;
  readonly #intervalMs: number;
  readonly #run: () => void;
  #ranAtMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;

  constructor(runtime: Runtime, intervalMs: number, run: () => void) {
    this.#runtime = runtime;
    this.#intervalMs = intervalMs;
    this.#run = run;
  }

  request(): void {
    if (this.#timer !== undefined) return;
    const waitMs = this.#ranAtMs + this.#intervalMs - this.#runtime.monotonicMs();
    if (waitMs > 0) this.#timer = this.#runtime.after(waitMs, () => this.#runNow());
    else this.#runNow();
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #runNow(): void {
    this.#timer = undefined;
    this.#ranAtMs = this.#runtime.monotonicMs();
    this.#run();
  }
}
