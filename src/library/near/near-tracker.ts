/** How the near cache learns which of its entries are valid. The node may be on this thread or on its own. */
import type { Found } from "../../engine/operations/types/entries.ts";

export const EntryState = {
  /** The entry equals the owner's value. */
  valid: 0,
  /** The entry may become valid again, but this process has an unfinished write of its key. */
  suspended: 1,
  /** The entry's key, or another key in its bucket, has been written. */
  overwritten: 2,
  /** The entry's partition has been invalidated, or its session has ended. */
  dropped: 3,
  /** The entry would be valid if its lease were renewed. */
  lapsed: 4,
} as const;
export type EntryState = (typeof EntryState)[keyof typeof EntryState];

/** Tracks whether one near-cache entry is still valid. Times are on the monotonic clock. */
export interface Validity {
  /** See `engine/keyspace/selectors.ts`. */
  readonly selectors: readonly number[];
  stateAt(nowMs: number): EntryState;
  /** Counts a hit and reports it to the owner, which would otherwise evict the most popular keys. */
  recordHit(nowMs: number): void;
  /** Resolves when an attempt has ended to renew the entry's lease. Never rejects. */
  whenLeased(): Promise<void>;
}

/** The state captured before a read is sent, so that invalidations during the read apply to its result. */
export interface PendingRead {
  readonly askedAtMs: number;
  /** The reader session to send with the request. Undefined if this node's replica tracks the key. */
  readonly session: number | undefined;
  /** Undefined if the entry may not be cached. */
  validityOf(found: Found): Validity | undefined;
}

export interface NearTracker {
  /** False while a node in another thread has not shared its validity table. */
  readonly isOn: boolean;
  /** The monotonic time for `peek`. May be a cached reading, if nothing can have been invalidated since. */
  readonly peekMs: number;
  /**
   * Call before sending a read. Returns undefined if nothing can be cached at the moment. `isRead` means that the
   * reply will be a stored, fresh value, which a replica can track.
   */
  beginRead(key: Buffer, isRead: boolean): PendingRead | undefined;
}
