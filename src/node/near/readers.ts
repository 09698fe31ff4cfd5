/**
 * The owner's side of the near-cache protocol (Gray and Cheriton, "Leases", SOSP 1989). It prevents stale
 * reads: a reply that depends on a changed entry waits until each reader has dropped the old value or its
 * lease has expired.
 *
 * A node that becomes owner without a handover doesn't know the partition's readers, so it invalidates the
 * partition in every near cache.
 */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { IncomingRequest, PeerAddress } from "../../peers/messages.ts";
import { aboutOf, livingMembers, memberOf } from "../../ring/partition-map/partition-map.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { NearReading } from "../../telemetry/metrics/snapshot.ts";
import { driftFactor, grantableMs, readLeaseMs } from "../protocol/leases.ts";
import { Introductions, type IntroductionsOptions } from "./introductions.ts";
import {
  decodeDrops,
  decodeIntroduction,
  decodeRelease,
  decodeRenewRequest,
  encodeDrops,
  encodeRenewal,
  NearMessage,
  placeOf,
  Renewal,
  type RenewRequest,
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
const reviewEveryMs = 5_000;

/** This node's own near cache, which also holds entries of partitions that the node owns. */
export interface LocalReader extends ReaderSession {
  /** The session ID for reads of this node's own partitions. */
  readonly ownSession: number;
  /** Takes bucket IDs from `bucketIdOf`. */
  dropBuckets(buckets: readonly number[]): void;
  dropPartitions(partitions: readonly number[]): void;
}

export interface ReadersOptions {
  readonly ring: IntroductionsOptions & {
    readonly nodeId: string;
    /** The time left on this node's own lease, during which no other node can take over its partitions. */
    readonly leaseLeftMs: number;
  };
  readonly runtime: Runtime;
  /** Undefined if this node has no near cache. */
  readonly local?: LocalReader | undefined;
  /** For the eviction policy: see `RemoteReads`. */
  readonly usage: {
    cached(hash: number): void;
    used(partition: number, hash: number): void;
  };
}

export class Readers {
  readonly #options: ReadersOptions;
  readonly introductions: Introductions;
  readonly #sessions = new Map<number, { readonly of: PeerAddress; readonly session: RemoteSession }>();
  /** The partitions that this node began to own in this tick. */
  #begun: { readonly partitions: number[]; readonly invalidated: Promise<void> } | undefined;
  #bitmaps = 0;
  #waits = 0;
  #lost = 0;
  #review: Timer | undefined;

  constructor(options: ReadersOptions) {
    this.#options = options;
    this.introductions = new Introductions(options.ring);
    options.ring.peers.handle(PeerKind.near, (request) => this.#serve(request));
  }

  of(partition: number, store: PartitionStore): PartitionReaders {
    const { usage } = this.#options;
    return new PartitionReaders({
      partition,
      store,
      session: (id) => this.#sessionOf(id),
      reserveBitmap: () => this.#bitmaps < bitmapsMax && ++this.#bitmaps > 0,
      releaseBitmap: () => this.#bitmaps--,
      cached: (session, bucketId, hash) => {
        // This process's own hits are known at once, and are not sent.
        if (session !== this.#options.local) usage.cached(hash);
        return placeOf(bucketId, hash);
      },
      waits: () => this.#waits++,
    });
  }

  /**
   * Invalidates a newly owned partition in all near caches, because its readers are unknown. Resolves when
   * none can serve its entries, which takes at most one near-cache lease. All partitions of a tick share one
   * message.
   */
  begin(partition: number): Promise<void> {
    if (this.#begun === undefined) {
      const partitions: number[] = [];
      const invalidated = new Promise<void>((resolve) => {
        this.#options.runtime.soon(() => {
          this.#begun = undefined;
          void this.#dropEverywhere(partitions).then(resolve);
        });
      });
      this.#begun = { partitions, invalidated };
    }
    this.#begun.partitions.push(partition);
    return this.#begun.invalidated;
  }

  read(): Pick<NearReading, "readers" | "waits" | "lostReaders"> {
    return { readers: this.#sessions.size, waits: this.#waits, lostReaders: this.#lost };
  }

  /** Ends all sessions. Called when this incarnation is dead, which voids the leases that it granted. */
  reset(): void {
    for (const { session } of [...this.#sessions.values()]) session.end();
  }

  close(): void {
    this.#review?.cancel();
    this.reset();
  }

  async #dropEverywhere(partitions: readonly number[]): Promise<void> {
    const { ring, runtime } = this.#options;
    const { peers, nodeId, map } = ring;
    this.#options.local?.dropPartitions(partitions);
    const payload = encodeDrops(NearMessage.ownershipEpoch, partitions);
    const members = livingMembers(map).filter(({ id }) => id !== nodeId);
    const readers = members.filter((member) => aboutOf(member).near === "linearizable");
    const ask = (reader: PeerAddress): Promise<unknown> =>
      peers.requestPromise(reader, PeerKind.near, payload, readLeaseMs * driftFactor);
    for (const member of members) if (aboutOf(member).near === "eventual") ask(member).catch(ignored);
    const asked = [...readers, ...this.introductions.known()].map(ask);
    // An unreachable reader keeps serving its entries until its lease expires.
    const leaseMs = readLeaseMs * driftFactor;
    const isOver = new Promise<void>((resolve) => void runtime.after(leaseMs, resolve));
    await Promise.race([Promise.all(asked).catch(() => isOver), isOver]);
  }

  #sessionOf(id: number): ReaderSession | undefined {
    const { local } = this.#options;
    if (id === local?.ownSession) return local;
    const found = this.#sessions.get(id);
    return found !== undefined && this.#isKnown(found.of) ? found.session : undefined;
  }

  #serve(request: IncomingRequest): void {
    const { payload } = request;
    const kind = payload[0];
    if (kind === NearMessage.renew) {
      const asked = decodeRenewRequest(payload);
      request.reply(encodeRenewal(this.#renew(request, asked)));
      return;
    }
    const { local } = this.#options;
    if (kind === NearMessage.drop) local?.dropBuckets(decodeDrops(payload));
    else if (kind === NearMessage.ownershipEpoch) local?.dropPartitions(decodeDrops(payload));
    else if (kind === NearMessage.introduce) this.introductions.addIntroduced(decodeIntroduction(payload));
    else if (kind === NearMessage.release) this.#sessions.get(decodeRelease(payload))?.session.end();
    else throw new RingcacheError("METHOD_UNKNOWN", `unknown near-cache message type ${kind}`);
    request.reply(nothing);
  }

  #renew({ from }: IncomingRequest, asked: RenewRequest): number {
    const { ring, usage } = this.#options;
    for (const { partition, hash } of asked.hints) usage.used(partition, hash);
    if (!this.#sessions.has(asked.session)) {
      if (!asked.isNew) return Renewal.unknown;
      const member = memberOf(ring.map, from.id);
      const isMember = member?.incarnation === from.incarnation && aboutOf(member).near !== undefined;
      const reader = isMember ? member : this.introductions.find(from.incarnation);
      if (reader === undefined || !this.#isKnown(reader) || this.#sessions.size >= sessionsMax) {
        return Renewal.later;
      }
      this.#open(reader, asked);
    }
    const leaseMs = grantableMs(ring.leaseLeftMs);
    const { of, session } = this.#sessions.get(asked.session)!;
    if (leaseMs <= 0 || !this.#isKnown(of) || !session.grant(leaseMs)) return Renewal.later;
    return leaseMs;
  }

  /**
   * Whether the next owner would send this reader invalidations. Members are in the map, but clients must be
   * introduced.
   */
  #isKnown(reader: PeerAddress): boolean {
    return reader.port !== 0 || this.introductions.isKnown(reader);
  }

  #open(member: PeerAddress, { session: id, isEventual }: RenewRequest): void {
    const { ring, runtime } = this.#options;
    const session = new RemoteSession({
      runtime,
      isEventual,
      sendInvalidations: (buckets) =>
        ring.peers.requestPromise(
          member,
          PeerKind.near,
          encodeDrops(NearMessage.drop, buckets),
          acknowledgeMsMax,
        ),
      lapsed: () => this.#lost++,
      ended: () => {
        this.#sessions.delete(id);
      },
    });
    this.#sessions.set(id, { of: member, session });
    this.#review ??= this.#scheduleReview();
  }

  /** Periodically ends the sessions whose leases expired long ago, since their entries are unusable. */
  #scheduleReview(): Timer | undefined {
    if (this.#sessions.size === 0) return undefined;
    return this.#options.runtime.after(reviewEveryMs, () => {
      for (const { session } of [...this.#sessions.values()])
        if (session.isIdle(reviewEveryMs)) session.end();
      this.#review = this.#scheduleReview();
    });
  }
}

const nothing = Buffer.alloc(0);

function ignored(): void {}
