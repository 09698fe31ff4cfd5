/**
 * This node's one lease for all the reads that it answers in place of an owner. Either of two other members, its
 * *sponsors*, can extend it, so it outlasts the pause of any one process. It is renewed only while it is in use.
 */
import { EventEmitter } from "node:events";
import { type Runtime, untilNext, wakeEveryMs } from "../../base/runtime.ts";
import {
  aboutOf,
  isLarge,
  livingMembers,
  type Member,
  memberOf,
} from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import { renewEveryMs } from "../protocol/leases.ts";
import { decodeGrant, encodeRenewal, type Note } from "./lease-wire.ts";

const sponsorsMax = 2;
/** A sponsor has at most one renewal to answer, so a slow one gets fewer. */
const renewalTimeoutMs = 1_000;
/** A failed renewal turns hits into requests to every owner. In a large cluster, those would sustain the overload that caused it. */
const largeRenewalTimeoutMs = 5_000;
/** Renewals follow the round of peer heartbeats, which would ping every member that has a call pending. */
const renewalOffsetMs = 2;
const never = Number.NEGATIVE_INFINITY;

interface ChosenSponsor {
  readonly member: Member;
  /** The end of the leases from this sponsor. */
  endsAtMs: number;
  appliedVersion: number;
  /** Rejects if the lease is refused. */
  renewal: Promise<void> | undefined;
}

export interface LeaseEvents {
  /** Emitted before the lease that has brought the note takes effect. */
  note: [note: Note];
  /** The lease has been extended, or the sponsors have changed. */
  changed: [];
}

export class ReaderLease extends EventEmitter<LeaseEvents> {
  /** On the monotonic clock. A lease counts from before it was requested. */
  endsAtMs = never;
  /** The sponsors' incarnations. A change replaces the array. */
  sponsors: readonly string[] = [];
  readonly #ring: Ring;
  readonly #runtime: Runtime;
  readonly #everyMs: number;
  #chosen: readonly ChosenSponsor[] = [];
  /** The map has changed, or a renewal has failed, since the sponsors were chosen. */
  #mustChoose = true;
  #askedAtMs = never;
  #hasFailed = false;

  /** `isThread`: the node runs on a thread of its own. */
  constructor(ring: Ring, runtime: Runtime, isThread: boolean) {
    super();
    this.#ring = ring;
    this.#runtime = runtime;
    this.#everyMs = isThread ? wakeEveryMs : renewEveryMs;
    ring.on("map", () => {
      this.#mustChoose = true;
    });
  }

  /** The delay until those that use the lease must call {@link keep} again. */
  get untilRenewalMs(): number {
    return untilNext(this.#runtime, this.#everyMs, renewalOffsetMs);
  }

  /** Like {@link endsAtMs}, but counts only the leases from these sponsors. */
  endAmong(sponsors: readonly string[]): number {
    let endsAtMs = never;
    for (const one of this.#chosen)
      if (one.endsAtMs > endsAtMs && sponsors.includes(one.member.incarnation)) endsAtMs = one.endsAtMs;
    return endsAtMs;
  }

  /** Renews the lease, unless that has just been done. */
  keep(): void {
    if (this.#runtime.monotonicMs() - this.#askedAtMs >= this.#everyMs / 2) void this.#renew();
  }

  /**
   * Resolves when the lease reaches beyond `atMs`, or its renewal has failed. However late a grant arrives, it is valid for
   * the reads that began before its end. While renewals fail, this doesn't wait for the next one.
   */
  async cover(atMs: number): Promise<void> {
    // A renewal in flight may have been requested long before.
    while (this.endsAtMs <= atMs && !this.#hasFailed) await this.#renew();
    if (this.#hasFailed) this.keep();
  }

  /** Ends the lease, because this incarnation was fenced. */
  reset(): void {
    this.endsAtMs = never;
    this.#chosen = [];
    this.sponsors = [];
    this.#mustChoose = true;
    this.emit("changed");
  }

  /** Resolves with the first grant, or when all sponsors have failed. */
  async #renew(): Promise<void> {
    this.#askedAtMs = this.#runtime.monotonicMs();
    if (this.#mustChoose) this.#choose();
    const sponsors = this.#ring.isLeased ? this.#chosen : [];
    try {
      await Promise.any(sponsors.map((sponsor) => (sponsor.renewal ??= this.#renewAt(sponsor))));
    } catch {
      this.#hasFailed = true;
    }
  }

  async #renewAt(sponsor: ChosenSponsor): Promise<void> {
    const [ring, runtime] = [this.#ring, this.#runtime];
    const askedAtMs = runtime.monotonicMs();
    const request = encodeRenewal(sponsor.appliedVersion);
    const timeoutMs = isLarge(ring.map) ? largeRenewalTimeoutMs : renewalTimeoutMs;
    const { leaseMs, notes } = await ring.peers
      .requestPromise(sponsor.member, PeerKind.renewal, request, timeoutMs)
      .then(decodeGrant, () => ({ leaseMs: 0, notes: undefined }));
    sponsor.renewal = undefined;
    if (leaseMs === 0 || !this.#chosen.includes(sponsor)) {
      this.#mustChoose = true;
      return Promise.reject();
    }
    if (notes !== undefined) {
      this.emit("note", notes);
      sponsor.appliedVersion = notes.version;
    }
    // Once its own lease has ended, this node may be declared dead, and writes no longer wait for it.
    const endsAtMs = Math.min(askedAtMs + leaseMs, runtime.monotonicMs() + ring.leaseLeftMs);
    sponsor.endsAtMs = Math.max(sponsor.endsAtMs, endsAtMs);
    this.endsAtMs = Math.max(this.endsAtMs, endsAtMs);
    this.#hasFailed = false;
    this.emit("changed");
  }

  /** Keeps the present sponsors unless there are better ones, because every owner must confirm a change. */
  #choose(): void {
    const { map, nodeId, relay, config } = this.#ring;
    const machineOf = (member: Member): string => aboutOf(member).machine ?? member.host;
    const self = memberOf(map, nodeId);
    const ownMachine = self === undefined ? config.machine : machineOf(self);
    // A sponsor that is suspended with this node may go on granting leases after both were declared dead. It is chosen
    // only for lack of others, because with a single sponsor, that member's pause would stop all hits.
    const rankOf = (member: Member): number =>
      (machineOf(member) === ownMachine ? 8 : 0) +
      (relay.reaches(member) ? 0 : 4) +
      (member.leaving ? 2 : 0) +
      (this.sponsors.includes(member.incarnation) ? 0 : 1) +
      this.#runtime.random();
    const best = livingMembers(map)
      .filter(({ id }) => id !== nodeId)
      .map((member) => ({ member, rank: rankOf(member) }))
      .sort((a, b) => a.rank - b.rank)
      .slice(0, sponsorsMax)
      .map(({ member }) => member);
    this.#mustChoose = false;
    const isSame = best.every((member) => this.sponsors.includes(member.incarnation));
    if (isSame && best.length === this.sponsors.length) return;
    this.#chosen = best.map(
      (member) =>
        this.#chosen.find((one) => one.member.incarnation === member.incarnation) ?? {
          member,
          endsAtMs: never,
          appliedVersion: 0,
          renewal: undefined,
        },
    );
    this.sponsors = best.map((member) => member.incarnation);
    this.emit("changed");
  }
}
