/** Journals the writes of an owned partition, by following it like a replica. */

import type { JournalWaiter } from "../../disk/journal.ts";
import type { Follower } from "../partition/followers/follower.ts";
import type { StreamOwner } from "../partition/followers/replica-stream.ts";
import type { OneWrite, WritePosition } from "../protocol/write-wire.ts";

/** The node's journal, as a follower uses it. */
export interface WriteJournal {
  /** True with `--fsync always`, where every write waits for the disk. */
  readonly syncsEveryWrite: boolean;
  readonly isCongested: boolean;
  /** Returns true if the write may be acknowledged at once. Otherwise `waiter` is confirmed later, with `lsn`. */
  write(position: WritePosition, write: OneWrite, waiter: JournalWaiter, lsn: number): boolean;
}

export class DiskFollower implements Follower {
  readonly #journal: WriteJournal;
  readonly #owner: StreamOwner;
  acked: number;
  #written: number;
  #isClosed = false;

  /** The disk has every write up to `lsn`. */
  constructor(journal: WriteJournal, owner: StreamOwner, lsn: number) {
    this.#journal = journal;
    this.#owner = owner;
    this.acked = lsn;
    this.#written = lsn;
  }

  /** A write is nearly always journaled within its own tick, so replies rarely have to wait for the disk. */
  get required(): boolean {
    return !this.#isClosed && (this.#journal.syncsEveryWrite || this.acked < this.#written);
  }

  get isCongested(): boolean {
    return this.#journal.isCongested;
  }

  write(partition: number, lsn: number, committedLsn: number, write: OneWrite): void {
    this.#written = lsn;
    if (this.#journal.write({ session: 0, partition, lsn, committedLsn }, write, this, lsn)) this.acked = lsn;
  }

  confirmed(lsn: number): void {
    if (this.#isClosed || lsn <= this.acked) return;
    this.acked = lsn;
    this.#owner.progressed();
  }

  close(): void {
    this.#isClosed = true;
  }
}
