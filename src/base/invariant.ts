/** What must always hold is checked in production, too, where that costs next to nothing. */
import { RingcacheError } from "./errors.ts";

/**
 * Throws INTERNAL with `what` if it doesn't hold. Whoever serves a request, a link or a partition catches that, fails this one and goes on with the
 * others; the log has the first of each kind, and `ringcache_defects_total` counts them.
 */
export function invariant(holds: boolean, what: string): asserts holds {
  if (!holds) throw new RingcacheError("INTERNAL", `invariant violated: ${what}`);
}
