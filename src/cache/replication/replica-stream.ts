/** One partition's writes to one backup: which of them it has, and whether they may be acknowledged without it. */
import type { PeerIdentity } from "../../peers/messages.ts";
import { hasDisk } from "../../ring/partition-map/disks.ts";
import type { Member } from "../../ring/partition-map/partition-map.ts";
import type { OneWrite } from "../protocol/write-wire.ts";
import type { Follower } from "./follower.ts";
import { GrantedReadLease } from "./granted-read-lease.ts";
import { type ReplicaLink, unconfirmedBytesMax, type WriteStream } from "./replica-link.ts";

/** What a stream tells the partition that it belongs to. */
export interface StreamOwner {
  /** The backup has more than before, or is needed or asked no more. */
  progressed(): void;
  refusedBy(stream: ReplicaStream): void;
}

export class ReplicaStream implements WriteStream, Follower {
  readonly session: number;
  readonly to: Member;
  readonly link: ReplicaLink;
  readonly readLease = new GrantedReadLease();
  readonly #owner: StreamOwner;
  /** No write is acknowledged without it. */
  required = false;
  /** The table has named it as a backup. */
  named = false;
  /** The copy there is at a known place, and writes are sent to it. */
  live = false;
  /** The backup has every write up to this one. */
  acked = -1;
  /** The backup says that it has no copy: it must leave the table. */
  broken = false;
  closed = false;

  constructor(owner: StreamOwner, session: number, to: Member, link: ReplicaLink) {
    this.#owner = owner;
    this.session = session;
    this.to = to;
    this.link = link;
  }

  get isCongested(): boolean {
    return this.required && this.link.unconfirmedBytes >= unconfirmedBytesMax;
  }

  /** The copy there has everything up to `lsn`; what is written from now on is sent. */
  startAt(lsn: number): void {
    this.acked = lsn;
    this.live = true;
  }

  write(partition: number, lsn: number, committedLsn: number, write: OneWrite): void {
    if (!this.live || this.closed) return;
    const isRead = this.readLease.onDirty !== undefined;
    // A replica with a disk may show a write only after journaling it.
    const isVisible = isRead && write.visibleAt === this && !hasDisk(this.to);
    if (isRead && !isVisible) this.readLease.dirtied(lsn);
    this.link.add(this, partition, lsn, committedLsn, write, isVisible);
  }

  confirmed(lsn: number): void {
    if (this.closed || lsn <= this.acked) return;
    this.acked = lsn;
    this.#owner.progressed();
  }

  refused(): void {
    if (this.closed) return;
    this.broken = true;
    this.#owner.refusedBy(this);
  }

  close(): void {
    this.closed = true;
    this.required = false;
    this.#owner.progressed();
  }

  leadsTo({ id, incarnation }: PeerIdentity): boolean {
    return this.to.id === id && this.to.incarnation === incarnation;
  }
}
