/**
 * The owner's side of one replica's read lease. The replica answers reads by itself while the lease runs, so
 * no write may commit without it: it is dropped from the partition map only after the lease has ended.
 */
import { driftFactor, readLeaseMs } from "../../protocol/leases.ts";

export class GrantedReadLease {
  /** Set when the first lease is granted. Called when the replica has a key that only a watermark can clean. */
  onDirty: (() => void) | undefined;
  /** The last write that needs a watermark, and the last watermark that was sent. */
  dirtyLsn = 0;
  announcedLsn = -1;
  /** On the monotonic clock, as are the other times. */
  #endsAtMs = Number.NEGATIVE_INFINITY;
  /**
   * No lease is granted before this time, or until the map is newer than `#dropEpoch`, because a drop may be
   * in progress.
   */
  #suspendedUntilMs = Number.NEGATIVE_INFINITY;
  #dropEpoch = -1;

  /** Returns whether the lease is granted. */
  grant(leaseMs: number, nowMs: number, epoch: number): boolean {
    if (nowMs < this.#suspendedUntilMs || epoch <= this.#dropEpoch) return false;
    this.#endsAtMs = Math.max(this.#endsAtMs, nowMs + leaseMs * driftFactor);
    return true;
  }

  /** The previous owner may have granted a lease until now. */
  inherit(nowMs: number): void {
    this.#endsAtMs = nowMs + readLeaseMs * driftFactor;
  }

  /** The replica has answered its new owner, which ended any inherited lease. */
  resumed(): void {
    this.#endsAtMs = Number.NEGATIVE_INFINITY;
  }

  /**
   * Stops renewals so that the replica can be dropped from the map of this epoch. Returns how long the drop
   * must wait, or 0.
   */
  revoke(nowMs: number, epoch: number): number {
    const leftMs = Math.max(this.#endsAtMs - nowMs, 0);
    this.#suspendedUntilMs = nowMs + leftMs + readLeaseMs;
    if (leftMs === 0) this.#dropEpoch = epoch;
    return leftMs;
  }

  dirtied(lsn: number): void {
    this.dirtyLsn = lsn;
    this.onDirty?.();
  }
}
