/** Journals the writes of an owned partition, by following it like a replica. */

import type { OneWrite } from "../protocol/write-wire.ts";
import type { Follower } from "../replication/follower.ts";
import type { StreamOwner } from "../replication/replica-stream.ts";
import type { Persistence } from "./persistence.ts";

export class DiskFollower implements Follower {
  readonly #persistence: Persistence;
  readonly #owner: StreamOwner;
  acked: number;
  #written: number;
  #isClosed = false;

  /** The disk has every write up to `lsn`. */
  constructor(persistence: Persistence, owner: StreamOwner, lsn: number) {
    this.#persistence = persistence;
    this.#owner = owner;
    this.acked = lsn;
    this.#written = lsn;
  }

  /** A write is nearly always journaled within its own tick, so replies rarely have to wait for the disk. */
  get required(): boolean {
    return !this.#isClosed && (this.#persistence.syncsEveryWrite || this.acked < this.#written);
  }

  get isCongested(): boolean {
    return this.#persistence.isCongested;
  }

  write(partition: number, lsn: number, committedLsn: number, write: OneWrite): void {
    this.#written = lsn;
    if (this.#persistence.write({ session: 0, partition, lsn, committedLsn }, write, this, lsn))
      this.acked = lsn;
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
