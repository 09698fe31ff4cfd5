/** This process's unanswered invalidations. A near-cache hit must not overtake one that may affect its entry. */
import type { Request } from "../../engine/keyspace/operation.ts";
import { selectorsIn } from "../../engine/operations/invalidate.ts";

export class PendingInvalidations {
  /** The number of pending invalidations by selector. The key undefined stands for all entries. */
  readonly #counts = new Map<number | undefined, number>();

  /** Counts a write that has no key. Pass 1 before it is sent, and -1 when it has been answered. */
  count(request: Request, change: 1 | -1): void {
    for (const selector of selectorsIn(request)) {
      const count = (this.#counts.get(selector) ?? 0) + change;
      if (count === 0) this.#counts.delete(selector);
      else this.#counts.set(selector, count);
    }
  }

  mayAffect(selectors: readonly number[]): boolean {
    const counts = this.#counts;
    if (counts.size === 0) return false;
    for (const selector of selectors) if (counts.has(selector)) return true;
    return counts.has(undefined);
  }
}
