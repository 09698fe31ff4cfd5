/** What partitions need of whoever keeps them beyond the life of this process: its disk (`cache/persistence/`). */
import type { JournalWaiter } from "../../disk/journal.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import type { Partition } from "../partition/partition.ts";
import type { OneWrite, WritePlace } from "../protocol/write-wire.ts";
import type { Replica } from "./replica.ts";

/** A partition that a node has, and up to which write all copies of it have everything. */
export interface Found {
  readonly data: Partition;
  readonly settled: number;
}

export interface Saver {
  /** The disk is full: nothing may be added. */
  readonly isFull: boolean;
  /** Finds the partitions that this node has whole, its own and others'. */
  serve(find: (partition: number) => Found | undefined): void;
  /** The partition is this node's from now on: its writes are kept. `isNew`: it begins empty. */
  follow(owned: OwnedPartition, isNew: boolean): void;
  /** Keeps a write to a copy. True: it is safe once {@link flush} was called. Else `waiter` is told `number` when it is. */
  write(place: WritePlace, write: OneWrite, waiter: JournalWaiter, number: number): boolean;
  /**
   * To be called before answers leave that rest on writes of this turn: then no death of this process takes them back. False: the disk hasn't taken
   * them, so they may not leave.
   */
  flush(): boolean;
  /** Whether the disk has taken all that was written, or nobody counts on it any more. */
  isKept(): boolean;
  /** Resolves when the partition is kept, whose writes are already; with false if it was dropped before. */
  request(partition: number): Promise<boolean>;
  /** Records the copy's epoch and ancestry, ahead of its next write. */
  note(partition: number, found: Found): void;
  /** Takes the copy over, moves it to the attic, then drops it. */
  archive(partition: number, copy: Replica): void;
  /** Resolves when the disk may take another copy of the partition; undefined if it may now. */
  archiving(partition: number): Promise<void> | undefined;
  /** What is kept of the partition is void, unless it is on its way to the attic. */
  drop(partition: number): void;
}
