import type { StatementStatus } from "../../telemetry/metrics/query-metrics.ts";
import { Payoff } from "./payoff.ts";

export class ShapeStats {
  readonly payoff: Payoff = new Payoff();
  calls = 0;
  tables: readonly string[] = [];
  /** Why the latest call didn't look in the cache. */
  reason: string | undefined;
  /** The time of a recent fast execution. Unlike the mean, it excludes waits for a busy event loop. */
  fastMs = 0;
  readonly #statement: string;
  #hits = 0;
  #hitsMs = 0;
  #executions = 0;
  #executionsMs = 0;

  constructor(statement: string) {
    this.#statement = statement;
  }

  recordExecution(durationMs: number): void {
    this.fastMs = this.#executions++ === 0 ? durationMs : Math.min(durationMs, this.fastMs * 1.05);
    this.#executionsMs += durationMs;
  }

  recordHit(durationMs: number): void {
    this.#hits++;
    this.#hitsMs += durationMs;
  }

  status(): StatementStatus {
    const meanMs = this.#executionsMs / (this.#executions || 1);
    return {
      statement: this.#statement,
      calls: this.calls,
      hits: this.#hits,
      hit_rate: this.#hits / this.calls,
      saved_ms: Math.max(0, Math.round((this.#hits * meanMs - this.#hitsMs) * 10) / 10),
      tables: this.tables,
      ...(this.reason !== undefined && { reason: this.reason }),
    };
  }
}
