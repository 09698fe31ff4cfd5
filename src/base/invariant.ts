/** Assertions that are cheap enough to stay enabled in production. */
import { RingcacheError } from "./errors.ts";

/**
 * Throws INTERNAL with the message `what` unless the condition holds. The code that serves a request, link or
 * partition catches the error and fails only that request, link or partition. The first failure of each kind
 * is logged, and `ringcache_defects_total` counts them all.
 */
export function invariant(holds: boolean, what: string): asserts holds {
  if (!holds) throw new RingcacheError("INTERNAL", `invariant violated: ${what}`);
}
