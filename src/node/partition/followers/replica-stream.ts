/**
 * The owner's view of one replica of one partition: which writes the replica has, and whether commits wait for it.
 *
 * A stream has a {@link StreamState} and a {@link StreamRole}. Both only move forward; a replica that needs another
 * sync gets a new stream. There are two ways to become a working replica, both in `replication/transfer.ts`:
 *
 *     a new replica:     probing learner → streaming learner → streaming candidate → streaming assigned
 *     after a takeover:  probing assigned → streaming assigned
 */
import { invariant } from "../../../base/invariant.ts";
import type { PeerIdentity } from "../../../peers/messages.ts";
import { hasDisk } from "../../../ring/partition-map/disks.ts";
import type { Member } from "../../../ring/partition-map/partition-map.ts";
import type { OneWrite } from "../../protocol/write-wire.ts";
import type { Follower } from "./follower.ts";

export type StreamState =
  /** The replica's position is unknown, so no writes are sent. */
  | "probing"
  /** Every write is sent, in LSN order and without gaps. */
  | "streaming"
  /** The node reports that it has no such replica. If the stream is required, commits wait until it is closed. */
  | "refused"
  /** The owner has dropped the stream. Nothing is sent, and commits don't wait for it. */
  | "closed";

export type StreamRole =
  /** The replica is still receiving its snapshot or delta. Commits don't wait for it. */
  | "learner"
  /**
   * Commits wait for it, although the partition map doesn't list it yet. This must come first: once it is listed,
   * it can be promoted, and must then have every acknowledged write.
   */
  | "candidate"
  /** The partition map lists it. Commits wait for it until a later map removes it. */
  | "assigned";

const unknownLsn = -1;

/** The partition that a stream belongs to. */
export interface StreamOwner {
  /** A follower has confirmed more writes or is no longer required, so the committed LSN may advance. */
  progressed(): void;
  refusedBy(stream: ReplicaStream): void;
}

/** The stream of one partition's writes to one replica. */
export interface WriteStream {
  readonly session: number;
  /** The replica has acknowledged every write up to `lsn`. */
  confirmed(lsn: number): void;
  /** The receiving node has no replica that belongs to this stream. */
  refused(): void;
}

/** Carries the writes of all streams to one node: see `node/replication/replica-link.ts`. */
export interface StreamLink {
  readonly unconfirmedBytes: number;
  readonly congestedBytes: number;
  add(
    stream: WriteStream,
    partition: number,
    lsn: number,
    committedLsn: number,
    write: OneWrite,
    isVisible: boolean,
  ): void;
}

export class ReplicaStream implements WriteStream, Follower {
  readonly session: number;
  readonly to: Member;
  readonly link: StreamLink;
  /** This owner or an earlier one may have given the replica the right to answer reads. No write then commits without it. */
  mayAnswerReads = false;
  /** Set when this owner grants that right. Called for a write that the replica may show only after a watermark. */
  onDirty: ((lsn: number) => void) | undefined;
  readonly #owner: StreamOwner;
  /** The replica has confirmed every write up to this LSN. */
  acked = unknownLsn;
  #sentLsn = unknownLsn;
  #state: StreamState = "probing";
  #role: StreamRole = "learner";

  constructor(owner: StreamOwner, session: number, to: Member, link: StreamLink) {
    this.#owner = owner;
    this.session = session;
    this.to = to;
    this.link = link;
  }

  get state(): StreamState {
    return this.#state;
  }

  get role(): StreamRole {
    return this.#role;
  }

  get required(): boolean {
    return this.#role !== "learner" && this.#state !== "closed";
  }

  /** The replica will confirm no more writes on this stream. */
  get hasEnded(): boolean {
    return this.#state === "refused" || this.#state === "closed";
  }

  get isCongested(): boolean {
    return this.required && this.link.unconfirmedBytes >= this.link.congestedBytes;
  }

  /** Starts sending the writes after `lsn`. The caller transfers the state up to it. */
  startAt(lsn: number): void {
    invariant(this.#sentLsn === unknownLsn, "a replica stream was started twice");
    this.acked = lsn;
    this.#sentLsn = lsn;
    if (this.#state === "probing") this.#state = "streaming";
  }

  /** Called when the replica has its whole snapshot or delta. */
  becomeCandidate(): void {
    invariant(this.#state !== "probing", "a replica finished its sync without receiving writes");
    if (this.#role === "learner") this.#role = "candidate";
  }

  becomeAssigned(): void {
    this.#role = "assigned";
  }

  write(partition: number, lsn: number, committedLsn: number, write: OneWrite): void {
    if (this.#sentLsn === unknownLsn || this.#state === "closed") return;
    invariant(lsn === this.#sentLsn + 1, "a replica stream skipped or repeated a write");
    this.#sentLsn = lsn;
    // A replica with a disk may show a write only after journaling it.
    const isVisible = this.onDirty !== undefined && write.visibleAt === this && !hasDisk(this.to);
    if (!isVisible) this.onDirty?.(lsn);
    this.link.add(this, partition, lsn, committedLsn, write, isVisible);
  }

  confirmed(lsn: number): void {
    if (this.#state === "closed" || lsn <= this.acked) return;
    invariant(lsn <= this.#sentLsn, "a replica confirmed a write that was never sent");
    this.acked = lsn;
    this.#owner.progressed();
  }

  refused(): void {
    if (this.#state === "closed") return;
    this.#state = "refused";
    this.#owner.refusedBy(this);
  }

  close(): void {
    this.#state = "closed";
    this.#owner.progressed();
  }

  leadsTo({ id, incarnation }: PeerIdentity): boolean {
    return this.to.id === id && this.to.incarnation === incarnation;
  }
}
