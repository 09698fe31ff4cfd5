/** The interface through which partitions are persisted. `node/persistence/` implements it. */

import type { JournalWaiter } from "../../disk/journal.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import type { Partition } from "../partition/partition.ts";
import type { OneWrite, WritePosition } from "../protocol/write-wire.ts";
import type { Replica } from "./replica.ts";

/** A partition's local data and its committed LSN. */
export interface LocalPartition {
  readonly data: Partition;
  readonly committedLsn: number;
}

export interface Saver {
  /** Whether the disk is full, so that writes that add data must be refused. */
  readonly isFull: boolean;
  /** Sets the function that finds a partition's complete local data, whether owned or a replica. */
  serve(find: (partition: number) => LocalPartition | undefined): void;
  /** Starts journaling a partition that this node now owns. `isNew` means that it starts empty. */
  follow(owned: OwnedPartition, isNew: boolean): void;
  /**
   * Journals a write to a replica. Returns true if the write is safe after the next {@link flush}. Otherwise
   * `waiter` is confirmed with `number` once it is safe.
   */
  write(place: WritePosition, write: OneWrite, waiter: JournalWaiter, number: number): boolean;
  /**
   * Must be called before sending replies that depend on this tick's writes, so that a crash of this process
   * can't undo them. If it returns false, the disk hasn't accepted the writes and the replies must not be
   * sent.
   */
  flush(): boolean;
  /** Whether the disk has accepted all writes, or the cluster no longer relies on it. */
  isPersisted(): boolean;
  /**
   * Requests a checkpoint of a partition whose writes are already being journaled. Resolves to true when it
   * is saved, or to false if the partition is dropped first.
   */
  request(partition: number): Promise<boolean>;
  /** Records the replica's epoch and ancestry, ahead of its next write. */
  note(partition: number, found: LocalPartition): void;
  /** Takes ownership of the replica, moves it to the attic, then drops it. */
  archive(partition: number, replica: Replica): void;
  /**
   * Resolves when archiving has finished, so that the partition may be saved again. Undefined if it may be
   * saved now.
   */
  archiving(partition: number): Promise<void> | undefined;
  /** Discards the partition's saved data, unless it is being moved to the attic. */
  drop(partition: number): void;
}
