/**
 * Limits the extra work that hits need, which is catch-ups ahead of the schedule, probes and storing results, to a third of the time
 * that hits have saved. Without credit, statements go to the database.
 */
import type { Runtime } from "../../base/runtime.ts";
import type { Changed } from "../freshness.ts";
import { FastTime } from "../statistics/fast-time.ts";

/** Also the initial credit. */
const creditMsMax = 300;
/** The first run of each kind of work can be far slower than the others. This also limits the debt. */
const costMsMax = 20;
/** Estimates of work that is too short to time, or happens in other threads: a new signal is invalidated and read again. */
const overheadMs = { miss: 0.1, signal: 1 };
const savedShare = 1 / 3;
/** Statements that are turned away earn this share of their time, so that caching resumes when it pays again. */
const refusedShare = 1 / 20;
/** Credit also accrues with time, so that an application with little traffic gets hits too. */
const timeShare = 0.003;
/** A statement that takes this many times as long as the extra work needs no credit. */
const slowFactor = 4;

export type Work = Changed | "probe";

export class Budget {
  readonly #runtime: Runtime;
  readonly #onSpent: (work: Work, costMs: number) => void;
  readonly #costs = { rows: new FastTime(), catalog: new FastTime(), probe: new FastTime() };
  #creditMs = creditMsMax;
  #lastCostMs = 0;
  #accruedAtMs: number;
  #isSignalled = false;

  constructor(runtime: Runtime, onSpent: (work: Work, costMs: number) => void = () => {}) {
    this.#onSpent = onSpent;
    this.#runtime = runtime;
    this.#accruedAtMs = runtime.monotonicMs();
  }

  /** Whether a statement that takes this long may cause extra work. */
  allows(statementMs: number): boolean {
    if (this.#creditMs > 0 || statementMs > slowFactor * this.#lastCostMs) return true;
    const nowMs = this.#runtime.monotonicMs();
    this.#add(refusedShare * statementMs + timeShare * (nowMs - this.#accruedAtMs));
    this.#accruedAtMs = nowMs;
    return this.#creditMs > 0;
  }

  recordHit(statementMs: number): void {
    this.#add(savedShare * statementMs);
  }

  /** Doesn't run up a debt, which would outlast a scan. */
  recordMiss(): void {
    if (this.#creditMs > creditMsMax / 10) this.#add(-overheadMs.miss);
  }

  /** Charges the next catch-up for a signal. */
  recordSignal(): void {
    this.#isSignalled = true;
  }

  /** Without `durationMs`, the work is assumed to take as long as before. */
  spend(work: Work, durationMs?: number): void {
    const ownMs = durationMs === undefined ? this.#costs[work].ms : this.#costs[work].record(durationMs);
    const isSignalled = this.#isSignalled && work !== "probe";
    if (isSignalled) this.#isSignalled = false;
    this.#lastCostMs = ownMs + (isSignalled ? overheadMs.signal : 0);
    const costMs = Math.min(this.#lastCostMs, costMsMax);
    this.#add(-costMs);
    this.#onSpent(work, costMs);
  }

  #add(creditMs: number): void {
    this.#creditMs = Math.max(-costMsMax, Math.min(creditMsMax, this.#creditMs + creditMs));
  }
}
