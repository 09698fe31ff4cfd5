/** The terms of the leases under which other nodes answer reads: those of near caches and of replicas. */

/** For so long a reader may answer by itself without asking the owner anew. */
export const readLeaseMs = 500;
export const renewEveryMs = 150;
/** For the grantor a lease is over later: clocks differ by less than 2 %. */
export const driftFactor = 1.02;

/** How long a lease may be that an owner grants now: it must end before the owner's own, of which `leaseLeftMs` are left. */
export function grantableMs(leaseLeftMs: number): number {
  return Math.floor(Math.min(leaseLeftMs / driftFactor, readLeaseMs));
}
