/** Makes the requests for the same triggers rarer while they don't help. A key includes the catalog's version, so DDL ends a pause. */
import { backoff } from "../../base/backoff.ts";
import { RecentMap } from "../../base/recent-map.ts";
import type { Runtime } from "../../base/runtime.ts";

const pauseMs = backoff({ firstMs: 1_000, maxMs: 600_000 });

export class RequestPauses {
  readonly #runtime: Runtime;
  readonly #pauses = new RecentMap<{ readonly count: number; readonly untilMs: number }>(1_000);

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  has(key: string): boolean {
    return this.#runtime.monotonicMs() < (this.#pauses.get(key)?.untilMs ?? Number.NEGATIVE_INFINITY);
  }

  start(key: string): void {
    const count = this.#pauses.get(key)?.count ?? 0;
    this.#pauses.set(key, { count: count + 1, untilMs: this.#runtime.monotonicMs() + pauseMs(count) });
  }
}
