/**
 * Limits the extra work that hits need, which is catch-ups ahead of the schedule and probes of sessions, to half of the time
 * that hits have saved. Without credit, statements go to the database.
 */
import type { Runtime } from "../../base/runtime.ts";
import type { ShapeStats } from "./shape-stats.ts";

/** Also the initial credit. */
const creditMsMax = 500;
/** A longer wait is more likely due to a busy machine than to the work. */
const costMsMax = 20;
const savedShare = 1 / 2;
/** Statements that are turned away earn this share of their time, so that caching resumes when it pays again. */
const refusedShare = 1 / 20;
/** A debt lasts no longer than this. */
const debtLifeMs = 1_000;
/** A statement that takes this many times as long as the extra work needs no credit. */
const slowFactor = 4;

export class Budget {
  readonly #runtime: Runtime;
  #creditMs = creditMsMax;
  #last = { costMs: 0, atMs: 0 };

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Whether a call of this shape may cause extra work. */
  allows({ fastMs, meanMs }: ShapeStats): boolean {
    if (this.#creditMs > 0 || fastMs > slowFactor * this.#last.costMs) return true;
    this.#creditMs += refusedShare * meanMs;
    if (this.#runtime.monotonicMs() - this.#last.atMs > debtLifeMs) this.#creditMs = Number.MIN_VALUE;
    return this.#creditMs > 0;
  }

  recordHit({ meanMs }: ShapeStats): void {
    this.#creditMs = Math.min(creditMsMax, this.#creditMs + savedShare * meanMs);
  }

  spend(costMs: number): void {
    this.#creditMs -= Math.min(costMs, costMsMax);
    this.#last = { costMs, atMs: this.#runtime.monotonicMs() };
  }
}
