/** Receives every write of a partition in LSN order. Replicas, the disk, watches and exports are followers. */
import type { OneWrite } from "../../protocol/write-wire.ts";

export interface Follower {
  /** Whether writes must wait for this follower before they are acknowledged. */
  readonly required: boolean;
  /** The follower has every write up to this LSN. */
  readonly acked: number;
  /** Whether the follower is so far behind that the partition must refuse requests. */
  readonly isCongested: boolean;
  /** Whether an entry's expiry must be a write of its own even if a request replaces the entry before it is swept. */
  readonly needsExpiries?: boolean;
  /** Delivers write `lsn`. `committedLsn` is the committed LSN at that time. The follower copies the bytes. */
  write(partition: number, lsn: number, committedLsn: number, write: OneWrite): void;
  /** The follower receives no more writes and is no longer required. */
  close(): void;
}
