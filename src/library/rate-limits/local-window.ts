/**
 * One process's view of a rate-limit window, and the calls that it has answered without the owner.
 *
 * The excess is bounded however late reports are. Each acknowledgement carries the count, and a process that has seen
 * the limit allows nothing more. So only unacknowledged calls can exceed the limit, and the allowance caps those.
 */
import type { Runtime } from "../../base/runtime.ts";

/** The maximum age of a count by which calls are denied locally. A reset therefore takes this long to apply. */
const denialMsMax = 1_000;
/** The age at which one call refreshes the count, early enough that concurrent calls can still be denied locally. */
const renewAfterMs = 900;
/** How much faster or slower the owner's clock may run. */
export const drift = 0.02;
/** The owner rounds its clock down to whole milliseconds. */
const roundingMs = 1;
/** After a failover, a partition's clock may lag by this much. */
const clockLagMsMax = 1_000;

export interface Rule {
  readonly limit: number;
  readonly tolerance: number;
  /** What the call adds if it is allowed. Without it, the call adds 1 even if it is denied, as the frameworks' stores must. */
  readonly cost?: number | undefined;
}

/** A reading of both clocks. Expiry follows the wall clock, which can go back; the monotonic clock stops in sleep. */
export interface Instant {
  readonly monotonicMs: number;
  readonly wallMs: number;
}

export function instantOf(runtime: Runtime): Instant {
  return { monotonicMs: runtime.monotonicMs(), wallMs: runtime.wallMs() };
}

/** The state of a counter at some time between `sent` and `received`. */
export interface Reading {
  /** The counter's expiry on its partition's clock, which moves and failovers preserve. */
  readonly windowId: number;
  readonly count: number;
  readonly ttlMs: number;
  readonly sent: Instant;
  readonly received: Instant;
  /** The members and clients that share the tolerance. */
  readonly nodeCount: number;
}

export class LocalWindow {
  reading: Reading;
  /** Calls that the owner certainly hasn't counted. */
  unsent = 0;
  /** Calls in reports that are in flight, or whose outcome is unknown. They are never sent again. */
  unconfirmed = 0;
  /** The owner has answered that it no longer has this window. */
  isGone = false;

  constructor(reading: Reading) {
    this.reading = reading;
  }

  /**
   * Counts a call and returns the estimated count, or undefined if the owner must decide. `inFlight`
   * counts the calls in this process's unanswered requests for the counter, and `early` the calls in its `EarlyCalls`.
   */
  take(
    { limit, tolerance, cost }: Rule,
    inFlight: number,
    early: number,
    now: Instant,
  ): { readonly sum: number; readonly isDenied: boolean } | undefined {
    if (!this.isOpen(now)) return undefined;
    const { count, nodeCount } = this.reading;
    const held = this.unsent + this.unconfirmed;
    const calls = cost ?? 1;
    const isOver = count + calls > limit;
    // The allowance shrinks near the limit, where it is a share of what remains.
    const isLocal = isOver
      ? this.ageMs(now) < (inFlight === 0 ? renewAfterMs : denialMsMax)
      : held + early + calls <= Math.floor(Math.min(limit * tolerance, limit - count - inFlight) / nodeCount);
    if (!isLocal) return undefined;
    if (isOver && cost !== undefined) return { sum: count + held, isDenied: true };
    this.unsent += calls;
    return { sum: count + held + calls, isDenied: false };
  }

  /** An upper bound of the reading's age. */
  ageMs(now: Instant): number {
    const { sent } = this.reading;
    return Math.max(now.monotonicMs - sent.monotonicMs, now.wallMs - sent.wallMs);
  }

  /** Whether the window certainly hasn't expired. Around its end, it is neither open nor {@link isOver}. */
  isOpen(now: Instant): boolean {
    return !this.isGone && this.ageMs(now) < this.reading.ttlMs * (1 - drift) - roundingMs;
  }

  isOver(now: Instant): boolean {
    const { received, ttlMs } = this.reading;
    return this.isGone || now.monotonicMs - received.monotonicMs > ttlMs * (1 + drift) + clockLagMsMax;
  }
}
