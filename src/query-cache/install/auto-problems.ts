/** What keeps `tables: "auto"` from installing or removing triggers. The status has the current problems, and each is logged once. */
import type { QueryWarnings } from "../query-warnings.ts";

const problemsMax = 100;

export class AutoProblems {
  /** By table name. */
  readonly advice = new Map<string, string>();
  readonly #log: QueryWarnings;
  readonly #warnings = new Map<string, string>();
  readonly #logged = new Set<string>();

  constructor(log: QueryWarnings) {
    this.#log = log;
  }

  get warnings(): string[] {
    return [...this.#warnings.values()];
  }

  /** `key` is a table's name, or names the kind of problem. */
  warn(key: string, problem: string): void {
    if (!this.#logged.has(key)) {
      if (this.#logged.size === problemsMax) return;
      this.#logged.add(key);
      this.#log.degraded(problem);
    }
    this.#warnings.set(key, problem);
  }

  clear(key: string): void {
    this.#warnings.delete(key);
    this.advice.delete(key);
  }
}
