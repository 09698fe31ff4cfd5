import type { StatementStatus } from "../../telemetry/metrics/query-metrics.ts";
import { FastTime } from "./fast-time.ts";
import type { Columns } from "./recorded-result.ts";

/** After this many calls without a hit, a shape stores only one result in `sampledCalls`, until its next hit. */
const callsWithoutHitMax = 256;
const sampledCalls = 16;

export class ShapeStats {
  calls = 0;
  tables: readonly string[] = [];
  /** Why the latest call couldn't use the cache. */
  reason: string | undefined;
  readonly time: FastTime = new FastTime();
  /** The columns of the latest stored result. */
  columns: Columns = [];
  readonly #statement: string;
  #callsWithoutHit = 0;
  #hits = 0;
  #hitsMs = 0;
  #executions = 0;
  #executionsMs = 0;

  constructor(statement: string) {
    this.#statement = statement;
  }

  /** Whether a miss should store its result. Call it once per cacheable call. */
  wantsResult(): boolean {
    // Multiplying by the golden ratio spreads the samples, so that they don't always fall on the same calls of a cycle.
    return (
      ++this.#callsWithoutHit <= callsWithoutHitMax ||
      Math.imul(this.#callsWithoutHit, 0x9e3779b1) >>> 0 < 2 ** 32 / sampledCalls
    );
  }

  recordExecution(durationMs: number): void {
    this.time.record(durationMs);
    this.#executions++;
    this.#executionsMs += durationMs;
  }

  recordHit(durationMs: number): void {
    this.#hits++;
    this.#callsWithoutHit = 0;
    this.reason = undefined;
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
