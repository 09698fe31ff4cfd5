/** The figures of one statement shape, and whether its hits pay for its misses. */
import type { StatementStatus } from "../../../telemetry/metrics/query-metrics.ts";

/** What a lookup and a store cost together. Credit is counted in such misses. */
const missMs = 0.5;
const creditMax = 64;
/** A hit relieves the database even if the statement is fast. */
const hitCreditMin = 0.5;
/** A miss costs its full price only when the key's next lookup misses too, so that filling a cold cache causes no pause. */
const firstMissCost = 0.05;
const probeCost = 2;
const trialCredit = 4;
/** Each pause is twice as long as the previous one. */
const pauseCallsMin = 128;
const pauseCallsMax = 4_096;
const pauseMsMax = 10_000;

export class ShapeStats {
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
  #credit = creditMax;
  #pauseCalls = pauseCallsMin;
  #pausedUntil = { calls: 0, ms: 0 };

  constructor(statement: string) {
    this.#statement = statement;
  }

  isPaused(nowMs: number): boolean {
    return this.calls < this.#pausedUntil.calls && nowMs < this.#pausedUntil.ms;
  }

  executed(durationMs: number): void {
    this.fastMs = this.#executions++ === 0 ? durationMs : Math.min(durationMs, this.fastMs * 1.05);
    this.#executionsMs += durationMs;
  }

  hit(durationMs: number): void {
    this.#hits++;
    this.#hitsMs += durationMs;
    this.#credit = Math.min(creditMax, this.#credit + Math.max(hitCreditMin, this.fastMs / missMs));
    if (this.#credit === creditMax) this.#pauseCalls = pauseCallsMin;
  }

  /** `isRepeated`: the key's previous lookup has missed too. */
  missed(isRepeated: boolean, nowMs: number): void {
    this.#charge(isRepeated ? 1 : firstMissCost, nowMs);
  }

  /** A call has had to read its session's context. */
  probed(nowMs: number): void {
    this.#charge(probeCost, nowMs);
  }

  #charge(cost: number, nowMs: number): void {
    if (this.isPaused(nowMs)) return;
    this.#credit -= cost;
    if (this.#credit > 0) return;
    this.#pausedUntil = { calls: this.calls + this.#pauseCalls, ms: nowMs + pauseMsMax };
    this.#pauseCalls = Math.min(pauseCallsMax, this.#pauseCalls * 2);
    this.#credit = trialCredit;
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
