/**
 * Counts and logs loaded values that could not be stored. Otherwise the only symptom would be that the
 * factory runs again for every caller.
 */
import { messageOf } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import { type Log, silentLog } from "../../telemetry/log.ts";
import type { NamespaceCounts } from "../../telemetry/metrics/namespaces.ts";

const logEveryMs = 60_000;

export class Unstored {
  readonly #runtime: Runtime;
  readonly #log: Log;
  /** The count since the last log message. */
  #values = 0;
  #loggedAtMs = Number.NEGATIVE_INFINITY;

  constructor(runtime: Runtime, log: Log = silentLog) {
    this.#runtime = runtime;
    this.#log = log;
  }

  /** Records one value that was not stored. Logs at most once a minute. */
  add(counts: NamespaceCounts, why: unknown): void {
    counts.unstored++;
    this.#values++;
    const nowMs = this.#runtime.monotonicMs();
    if (nowMs - this.#loggedAtMs < logEveryMs) return;
    const [values, { namespace }, error] = [this.#values, counts, messageOf(why)];
    this.#log.warn(
      { event: "values-unstored", namespace, values, error },
      `loaded values were not stored: ${error}`,
    );
    this.#values = 0;
    this.#loggedAtMs = nowMs;
  }
}
