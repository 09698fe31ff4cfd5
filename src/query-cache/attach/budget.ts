/**
 * Limits the extra work that hits need, which is catch-ups ahead of the schedule, probes and storing results, to a third of the time
 * that hits have saved. Without credit, statements go to the database.
 */
import type { Runtime } from "../../base/runtime.ts";
import type { Changed } from "../freshness.ts";
import { FastTime } from "./fast-time.ts";

/** Also the initial credit. */
const creditMsMax = 300;
/** The first run of each kind of work can be far slower than the others. */
const costMsMax = 20;
/** Estimates of work that is too short to time, or happens in other threads: a new signal is invalidated and read again. */
const overheadMs = { miss: 0.1, signal: 1 };
const savedShare = 1 / 3;
/** Statements that are turned away earn this share of their time, so that caching resumes when it pays again. */
const refusedShare = 1 / 20;
/** A debt lasts no longer than this. */
const debtLifeMs = 5_000;
/** A statement that takes this many times as long as the extra work needs no credit. */
const slowFactor = 4;

export class Budget {
  readonly #runtime: Runtime;
  readonly #costs = { rows: new FastTime(), catalog: new FastTime(), probe: new FastTime() };
  #creditMs = creditMsMax;
  #last = { costMs: 0, atMs: 0 };

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Whether a statement that takes this long may cause extra work. */
  allows(statementMs: number): boolean {
    if (this.#creditMs > 0 || statementMs > slowFactor * this.#last.costMs) return true;
    this.#creditMs += refusedShare * statementMs;
    if (this.#runtime.monotonicMs() - this.#last.atMs > debtLifeMs) this.#creditMs = Number.MIN_VALUE;
    return this.#creditMs > 0;
  }

  recordHit(statementMs: number): void {
    this.#creditMs = Math.min(creditMsMax, this.#creditMs + savedShare * statementMs);
  }

  /** Doesn't run up a debt, which would outlast a scan. */
  recordMiss(): void {
    if (this.#creditMs > creditMsMax / 10) this.#creditMs -= overheadMs.miss;
  }

  /** Without `durationMs`, the work is assumed to take as long as before. */
  spend(work: Changed | "probe", durationMs?: number): void {
    const ownMs = durationMs === undefined ? this.#costs[work].ms : this.#costs[work].record(durationMs);
    const costMs = ownMs + (work === "probe" ? 0 : overheadMs.signal);
    this.#creditMs -= Math.min(costMs, costMsMax);
    this.#last = { costMs, atMs: this.#runtime.monotonicMs() };
  }
}
