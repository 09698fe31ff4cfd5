/**
 * The owner's side of the near-cache protocol (Gray and Cheriton, "Leases", SOSP 1989). It prevents stale
 * reads: a reply that depends on a changed entry waits until each reader has dropped the old value or can't
 * use it without hearing of the change.
 *
 * A node that becomes owner without a handover doesn't know the partition's readers, so it invalidates the
 * partition in every near cache.
 */
import { EventEmitter } from "node:events";
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { IncomingRequest, PeerAddress, PeerIdentity } from "../../peers/messages.ts";
import { hasNoAddress } from "../../peers/return-calls.ts";
import { livingMembers, type Member } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { NearReading } from "../../telemetry/metrics/snapshot.ts";
import type { Revocations } from "../leases/revocations.ts";
import { Deadlines } from "../protocol/deadlines.ts";
import { Introductions } from "./introductions.ts";
import {
  decodeDrops,
  decodeIntroduction,
  decodeOpenRequest,
  decodeRelease,
  encodeDrops,
  NearMessage,
  Opened,
  type OpenRequest,
  placeOf,
} from "./near-wire.ts";
import { PartitionReaders } from "./partition-readers.ts";
import { type ReaderSession, RemoteSession } from "./reader-session.ts";

/**
 * The limit on bucket bitmaps: one per reader and partition, 512 bytes each. For a reader without one, any
 * write to a cached bucket invalidates the whole partition.
 */
const bitmapsMax = 16_384;
const sessionsMax = 4_096;
/** A reader that takes longer loses its session, and all its entries from this owner. Writes wait only for its lease. */
const acknowledgeMsMax = 5_000;

/** This node's own near cache, which also holds entries of partitions that the node owns. */
export interface LocalReader extends ReaderSession {
  /** The session ID for reads of this node's own partitions. */
  readonly ownSession: number;
  /** Takes bucket IDs from `bucketIdOf`. */
  dropBuckets(buckets: readonly number[]): void;
  dropPartitions(partitions: readonly number[]): void;
}

export interface ReadersOptions {
  readonly ring: Ring;
  readonly runtime: Runtime;
  readonly revocations: Revocations;
  /** Undefined if this node has no near cache. */
  readonly local?: LocalReader | undefined;
  /** For the eviction policy: see `RemoteReads.cached`. */
  cached(hash: number): void;
}

export interface ReadersEvents {
  /** An owner has revoked this node's reads of these partitions. */
  revoked: [partitions: readonly number[]];
}

interface OpenSession {
  readonly reader: Member;
  readonly session: RemoteSession;
  /** The number and the sponsors of the last confirmed {@link OpenRequest}. */
  number: number;
  sponsors: readonly Member[];
}

export class Readers extends EventEmitter<ReadersEvents> {
  readonly #options: ReadersOptions;
  readonly introductions: Introductions;
  readonly #deadlines: Deadlines;
  readonly #sessions = new Map<number, OpenSession>();
  /** The revocations of this tick, by the reader's incarnation. */
  readonly #revoked = new Map<string, { readonly partitions: number[]; readonly ended: Promise<void> }>();
  #bitmaps = 0;
  #waits = 0;
  #lost = 0;

  constructor(options: ReadersOptions) {
    super();
    const { ring } = options;
    this.#options = options;
    this.#deadlines = new Deadlines(options.runtime);
    this.introductions = new Introductions(ring);
    ring.relay.handle(PeerKind.near, (request) => this.#serve(request));
    ring.on("map", () => this.#endDeparted());
    ring.on("clients", () => this.#endDeparted());
  }

  of(partition: number, store: PartitionStore): PartitionReaders {
    return new PartitionReaders({
      partition,
      store,
      deadlines: this.#deadlines,
      session: (id) => this.#sessionOf(id),
      reserveBitmap: () => this.#bitmaps < bitmapsMax && ++this.#bitmaps > 0,
      releaseBitmap: () => this.#bitmaps--,
      cached: (session, bucketId, hash) => {
        // This process's own hits are known at once, and are not sent.
        if (session !== this.#options.local) this.#options.cached(hash);
        return placeOf(bucketId, hash);
      },
      waits: () => this.#waits++,
    });
  }

  /**
   * Revokes the reads of a newly owned partition on all nodes, because its readers are unknown. Resolves when none can
   * answer one. That takes one lease if a single node is silent.
   */
  async begin(partition: number): Promise<void> {
    const { local, ring } = this.#options;
    local?.dropPartitions([partition]);
    // Any member may have been a replica until a moment ago.
    const members = livingMembers(ring.map).filter(({ id }) => id !== ring.nodeId);
    const revoked = [...members, ...this.introductions.known()].map((one) => this.revoke(one, partition));
    await Promise.all(revoked);
  }

  /** Resolves when the node answers no reads of the partition. All partitions of a tick share one message. */
  revoke(reader: PeerAddress, partition: number): Promise<void> {
    const { revocations, runtime } = this.#options;
    let revoked = this.#revoked.get(reader.incarnation);
    if (revoked === undefined) {
      const partitions: number[] = [];
      const ended = new Promise<void>((resolve) =>
        runtime.soon(() => {
          this.#revoked.delete(reader.incarnation);
          resolve(revocations.revoke(reader, partitions, encodeDrops(NearMessage.revoke, partitions)));
        }),
      );
      revoked = { partitions, ended };
      this.#revoked.set(reader.incarnation, revoked);
    }
    revoked.partitions.push(partition);
    return revoked.ended;
  }

  read(): Pick<NearReading, "readers" | "waits" | "lostReaders"> {
    return { readers: this.#sessions.size, waits: this.#waits, lostReaders: this.#lost };
  }

  /** Ends all sessions, because this incarnation is dead. The next owners revoke the readers' entries. */
  reset(): void {
    for (const { session } of [...this.#sessions.values()]) session.end(true);
  }

  /** Undefined if the session's reader may not cache an entry now. */
  #sessionOf(id: number): ReaderSession | undefined {
    const { local, ring } = this.#options;
    if (id === local?.ownSession) return local;
    const found = this.#sessions.get(id);
    // Without the store lease, the next owner may have sent its revocation already.
    return found !== undefined && ring.isLeased && this.#isKnown(found.reader) ? found.session : undefined;
  }

  #serve(request: IncomingRequest): void {
    const { payload } = request;
    const kind = payload[0];
    if (kind === NearMessage.open) {
      request.reply(Uint8Array.of(this.#confirm(request.from, decodeOpenRequest(payload))));
      return;
    }
    if (kind === NearMessage.drop) this.#options.local?.dropBuckets(decodeDrops(payload));
    else if (kind === NearMessage.revoke) this.emit("revoked", decodeDrops(payload));
    else if (kind === NearMessage.introduce) this.introductions.addIntroduced(decodeIntroduction(payload));
    else if (kind === NearMessage.release) this.#sessions.get(decodeRelease(payload))?.session.end();
    else throw new RingcacheError("METHOD_UNKNOWN", `unknown near-cache message type ${kind}`);
    request.reply(nothing);
  }

  #confirm(from: PeerIdentity, asked: OpenRequest): number {
    const members = livingMembers(this.#options.ring.map);
    let open = this.#sessions.get(asked.session);
    if (open === undefined && !asked.isNew) return Opened.unknown;
    // A sponsor that is missing from the map later has then certainly departed.
    const sponsors = members.filter(({ incarnation }) => asked.sponsors.includes(incarnation));
    if (sponsors.length < asked.sponsors.length) return Opened.later;
    if (open === undefined) {
      const reader =
        members.find(({ incarnation }) => incarnation === from.incarnation) ??
        this.introductions.find(from.incarnation);
      if (reader === undefined || this.#sessions.size >= sessionsMax) return Opened.later;
      // This also starts the introduction of a client.
      this.#isKnown(reader);
      open = this.#open(reader, asked);
    }
    if (asked.number <= open.number || !open.session.confirm()) return Opened.later;
    open.number = asked.number;
    open.sponsors = sponsors;
    return Opened.confirmed;
  }

  /**
   * Whether the next owner would send this reader invalidations. Members are in the map, but clients must be
   * introduced.
   */
  #isKnown(reader: PeerAddress): boolean {
    return !hasNoAddress(reader) || this.introductions.isKnown(reader);
  }

  #open(reader: Member, { session: id, isEventual }: OpenRequest): OpenSession {
    const { revocations, ring, runtime } = this.#options;
    const session = new RemoteSession({
      runtime,
      isEventual,
      sendInvalidations: (buckets) =>
        ring.peers.requestPromise(
          reader,
          PeerKind.near,
          encodeDrops(NearMessage.drop, buckets),
          acknowledgeMsMax,
        ),
      suspend: (isWanted) =>
        revocations.note(
          { reader: reader.incarnation, sessions: [[id, open.number]], partitions: [] },
          open.sponsors,
          isWanted,
        ),
      lapsed: () => this.#lost++,
      ended: () => void this.#sessions.delete(id),
    });
    const open: OpenSession = { reader, session, number: 0, sponsors: [] };
    this.#sessions.set(id, open);
    return open;
  }

  #endDeparted(): void {
    this.introductions.forgetDeparted();
    for (const { reader, session } of [...this.#sessions.values()])
      if (this.#options.revocations.hasDeparted(reader)) session.end();
  }
}

const nothing = Buffer.alloc(0);
