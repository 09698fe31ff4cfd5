/**
 * The readers with near copies of what this node owns. An answer about an entry that has changed waits until none of them has an older copy, or the near lease of those
 * that are silent has run out. Who begins to own a partition otherwise than by a handover doesn't know its readers, so it has all who may be such drop the partition.
 * (Gray and Cheriton, "Leases", SOSP'89.)
 */
import { RingcacheError } from "../../base/errors.ts";
import { mutants } from "../../base/mutants.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { IncomingRequest, PeerAddress } from "../../peers/messages.ts";
import { aboutOf, livingMembers, memberOf } from "../../ring/partition-map/partition-map.ts";
import { PeerKind } from "../../ring/rpc/calls.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { NearReading } from "../../telemetry/metrics/snapshot.ts";
import { driftFactor, grantableMs, readLeaseMs } from "../protocol/leases.ts";
import { Introductions, type IntroductionsOptions } from "./introductions.ts";
import {
  decodeDrops,
  decodeIntroduction,
  decodeRenewRequest,
  encodeDrops,
  encodeRenewal,
  NearMessage,
  Renewal,
  type RenewRequest,
} from "./near-wire.ts";
import { PartitionReaders } from "./partition-readers.ts";
import { type ReaderSession, RemoteSession } from "./reader-session.ts";

/** Of partitions, whose places one reader has read: 512 bytes each. Past them a reader is told to drop a whole partition. */
const placesMax = 16_384;
const sessionsMax = 4_096;
const reviewEveryMs = 5_000;

/** The copies that this node itself keeps, of what it owns too. */
export interface LocalReader extends ReaderSession {
  /** By which it reads what this node owns. */
  readonly ownSession: number;
  /** See `placeOf`. */
  dropPlaces(places: readonly number[]): void;
  dropPartitions(partitions: readonly number[]): void;
}

export interface ReadersOptions {
  readonly ring: IntroductionsOptions & {
    readonly nodeId: string;
    /** For how long nobody else can be given what this node owns, by its own lease. */
    readonly leaseLeftMs: number;
  };
  readonly runtime: Runtime;
  /** A reader has answered for these keys: they count as used. */
  used(keys: readonly Buffer[]): void;
}

export class Readers {
  /** Undefined: this node keeps no copies. */
  local: LocalReader | undefined;
  readonly #options: ReadersOptions;
  readonly introductions: Introductions;
  readonly #sessions = new Map<number, { readonly of: PeerAddress; readonly session: RemoteSession }>();
  /** Partitions whose reign begins in this turn. */
  #begun: { readonly partitions: number[]; readonly told: Promise<void> } | undefined;
  #places = 0;
  #waits = 0;
  #lost = 0;
  #review: Timer | undefined;

  constructor(options: ReadersOptions) {
    this.#options = options;
    this.introductions = new Introductions(options.ring);
    options.ring.peers.handle(PeerKind.near, (request) => this.#serve(request));
  }

  of(partition: number, store: PartitionStore): PartitionReaders {
    return new PartitionReaders({
      partition,
      hash: (key) => store.hash(key),
      session: (id) => this.#sessionOf(id),
      takePlaces: () => this.#places < placesMax && ++this.#places > 0,
      freePlaces: () => this.#places--,
      waits: () => this.#waits++,
    });
  }

  /**
   * This node begins to own the partition, and doesn't know who has copies of it: resolves when nobody has. That takes a near lease at most, and one message for all
   * partitions of a turn.
   */
  begin(partition: number): Promise<void> {
    if (mutants.ignoreReaders) return Promise.resolve();
    if (this.#begun === undefined) {
      const partitions: number[] = [];
      const told = new Promise<void>((resolve) => {
        this.#options.runtime.soon(() => {
          this.#begun = undefined;
          void this.#dropEverywhere(partitions).then(resolve);
        });
      });
      this.#begun = { partitions, told };
    }
    this.#begun.partitions.push(partition);
    return this.#begun.told;
  }

  read(): Pick<NearReading, "readers" | "waits" | "lostReaders"> {
    return { readers: this.#sessions.size, waits: this.#waits, lostReaders: this.#lost };
  }

  /** This incarnation is dead: nothing that it has told anybody holds any more. */
  reset(): void {
    for (const { session } of [...this.#sessions.values()]) session.end();
  }

  close(): void {
    this.#review?.cancel();
    this.reset();
  }

  async #dropEverywhere(partitions: readonly number[]): Promise<void> {
    const { ring, runtime } = this.#options;
    const { peers, nodeId, table } = ring;
    this.local?.dropPartitions(partitions);
    const payload = encodeDrops(NearMessage.reign, partitions);
    const members = livingMembers(table).filter(({ id }) => id !== nodeId);
    const readers = members.filter((member) => aboutOf(member).near === "linearizable");
    const ask = (reader: PeerAddress): Promise<unknown> =>
      peers.requestPromise(reader, PeerKind.near, payload, readLeaseMs * driftFactor);
    for (const member of members) if (aboutOf(member).near === "eventual") ask(member).catch(ignored);
    const asked = [...readers, ...this.introductions.known()].map(ask);
    // Whoever can't be asked answers from its copies until its lease is over.
    const leaseMs = readLeaseMs * driftFactor;
    const isOver = new Promise<void>((resolve) => void runtime.after(leaseMs, resolve));
    await Promise.race([Promise.all(asked).catch(() => isOver), isOver]);
  }

  #sessionOf(id: number): ReaderSession | undefined {
    const { local } = this;
    if (id === local?.ownSession) return local;
    const found = this.#sessions.get(id);
    return found !== undefined && this.#isKnown(found.of) ? found.session : undefined;
  }

  #serve(request: IncomingRequest): void {
    const { payload } = request;
    const kind = payload[0];
    if (kind === NearMessage.renew) {
      request.reply(encodeRenewal(this.#renew(request, decodeRenewRequest(payload))));
      return;
    }
    const { local } = this;
    if (kind === NearMessage.drop) local?.dropPlaces(decodeDrops(payload));
    else if (kind === NearMessage.reign) local?.dropPartitions(decodeDrops(payload));
    else if (kind === NearMessage.introduce) this.introductions.met(decodeIntroduction(payload));
    else throw new RingcacheError("METHOD_UNKNOWN", `unknown near-cache message type ${kind}`);
    request.reply(nothing);
  }

  #renew({ from }: IncomingRequest, asked: RenewRequest): number {
    const { ring, used } = this.#options;
    if (!this.#sessions.has(asked.session)) {
      if (!asked.isNew) return Renewal.unknown;
      const member = memberOf(ring.table, from.id);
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
    if (asked.used.length > 0) used(asked.used);
    return leaseMs;
  }

  /** Whether whoever owns this node's partitions next will ask it: the table names members. */
  #isKnown(reader: PeerAddress): boolean {
    return reader.port !== 0 || this.introductions.isKnown(reader);
  }

  #open(member: PeerAddress, { session: id, isEventual }: RenewRequest): void {
    const { ring, runtime } = this.#options;
    const session = new RemoteSession({
      runtime,
      isEventual,
      tell: (places) =>
        ring.peers.requestPromise(
          member,
          PeerKind.near,
          encodeDrops(NearMessage.drop, places),
          2 * readLeaseMs,
        ),
      ended: (isLost) => {
        if (isLost) this.#lost++;
        this.#sessions.delete(id);
      },
    });
    this.#sessions.set(id, { of: member, session });
    this.#review ??= this.#scheduleReview();
  }

  /** Who has asked for no lease for long has no copies left. */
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
