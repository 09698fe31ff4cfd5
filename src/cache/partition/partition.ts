/** What a partition consists of, with its owner and in every copy. */

import type { PartitionStore } from "../../storage/partition-store.ts";
import { type Ancestry, ancestryOfSeed, type CopyPosition } from "./ancestry.ts";
import type { DedupRecords } from "./deduplication.ts";
import type { History } from "./history.ts";

/** All that a partition is, and that a copy of it has. */
export interface Partition {
  readonly store: PartitionStore;
  readonly receipts: DedupRecords;
  /** The number of the last write that was applied. */
  lsn: number;
  /** See `Position.epoch`; absent: unknown. */
  epoch?: number;
  /** The epoch since which nothing that was acknowledged was lost; absent: since the present reign. */
  born?: number | undefined;
  /** What is added to this node's wall clock to judge its entries: they came from a node with another clock. */
  clockOffsetMs: number;
  /** Undefined: no copy of before will ever be brought up to date. */
  history?: History | undefined;
}

/** Gives up the memory of a partition, or of a copy, that nobody needs any more. */
export function discard(partition: Pick<Partition, "store" | "receipts"> | undefined): void {
  partition?.store.clear();
  partition?.receipts.clear();
}

export function ancestryOf({ history, store }: Partition): Ancestry {
  return history ?? ancestryOfSeed(store.seed);
}

export function positionOf(data: Partition): CopyPosition {
  return { lineage: ancestryOf(data).lineage, epoch: data.epoch ?? 0, lsn: data.lsn };
}
