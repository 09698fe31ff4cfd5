/** Makes the requests for the same triggers rarer while they don't help. A key includes the catalog's version, so DDL ends a pause. */
import type { Runtime } from "../../base/runtime.ts";
import { RecentMap } from "../recent-map.ts";

const pauseMs = { min: 1_000, max: 600_000 };

export class RequestPauses {
  readonly #runtime: Runtime;
  readonly #pauses = new RecentMap<{ readonly lengthMs: number; readonly untilMs: number }>(1_000);

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  has(key: string): boolean {
    return this.#runtime.monotonicMs() < (this.#pauses.get(key)?.untilMs ?? Number.NEGATIVE_INFINITY);
  }

  start(key: string): void {
    const lengthMs = Math.min(2 * (this.#pauses.get(key)?.lengthMs ?? pauseMs.min / 2), pauseMs.max);
    this.#pauses.set(key, { lengthMs, untilMs: this.#runtime.monotonicMs() + lengthMs });
  }
}
