/** The terms of the lease under which a node answers reads from its near cache and its replicas. */

/** How long a reader may serve reads locally without renewing its lease. */
export const readLeaseMs = 500;
/** A node on its own thread renews its lease less often, because no application delays its timers. */
export const renewEveryMs = 150;
/** A reader that hasn't acknowledged a message within this time is sent a note. A CPU limit freezes it for less. */
export const noteAfterMs = 150;
/** The reads that begin within this time wait for the same renewal. */
export const sharedRenewalMs = 50;
/** A near-cache entry's hits are reported to its owner at most this often. */
export const hitReportEveryMs = 2_000;
/** Other nodes assume that a lease lasts longer by this factor, because clocks drift apart by less than 2%. */
export const driftFactor = 1.02;
/** After this time, every lease that has been granted so far has ended. */
export const leaseExpiryMs: number = readLeaseMs * driftFactor;
