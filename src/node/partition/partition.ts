/** The data of a partition, which has the same form on its owner and on every replica. */

import type { PartitionStore } from "../../storage/partition-store.ts";
import { type Ancestry, ancestryOfSeed, type ReplicaPosition } from "./ancestry.ts";
import type { DedupRecords } from "./deduplication.ts";
import type { History } from "./history.ts";

export interface Partition {
  readonly store: PartitionStore;
  readonly dedupRecords: DedupRecords;
  /** The LSN of the last applied write. */
  lsn: number;
  /** See `Position.epoch`; absent: unknown. */
  epoch?: number;
  /** The epoch since which no acknowledged write has been lost. Default: the current ownership epoch. */
  dataEpoch?: number | undefined;
  /**
   * Added to this node's wall clock to check expiry, because the entries may come from a node with a
   * different clock.
   */
  clockOffsetMs: number;
  /** The data comes from a disk or an earlier incarnation, and not from a live owner. */
  readonly isRetained?: boolean;
  /** Undefined if delta syncs are never needed. */
  history?: History | undefined;
}

/** Frees the memory of a partition or replica that is no longer needed. */
export function discard(partition: Pick<Partition, "store" | "dedupRecords"> | undefined): void {
  partition?.store.clear();
  partition?.dedupRecords.clear();
}

export function ancestryOf({ history, store }: Partition): Ancestry {
  return history ?? ancestryOfSeed(store.seed);
}

export function positionOf(data: Partition): ReplicaPosition {
  return { replicationId: ancestryOf(data).replicationId, epoch: data.epoch ?? 0, lsn: data.lsn };
}
