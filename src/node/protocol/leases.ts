/** The terms of the leases under which other nodes answer reads: those of near caches and of replicas. */

/** How long a reader may serve reads locally without renewing its lease. */
export const readLeaseMs = 500;
/** A node on its own thread renews its near-cache leases less often, because no application delays its timers. */
export const renewEveryMs = 150;
/** A near-cache entry's hits are reported to its owner at most this often. */
export const hitReportEveryMs = 2_000;
/** The grantor assumes that a lease lasts longer by this factor, because clocks drift apart by less than 2%. */
export const driftFactor = 1.02;

/**
 * The longest lease that an owner may grant now. It must end before the owner's own lease, which has
 * `leaseLeftMs` left.
 */
export function grantableMs(leaseLeftMs: number): number {
  return Math.floor(Math.min(leaseLeftMs / driftFactor, readLeaseMs));
}
