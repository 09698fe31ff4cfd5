/**
 * Tracks which nodes are alive, and maintains this node's lease. Every node renews its record in the members bucket by
 * compare-and-set at each heartbeat. A confirmed renewal is a lease, counted from before the request was sent.
 *
 * To declare a node dead, another node waits out its lease on its own monotonic clock, or has proof of its crash. It
 * then overwrites the record at exactly the revision that it last saw. Success proves, however late the watches are,
 * that the node hasn't renewed since and never can. If the node is still running, it finds its record overwritten and
 * rejoins as a new incarnation.
 */

import { EventEmitter } from "node:events";
import { messageOf } from "../../base/errors.ts";
import { type Runtime, sleep, type Timer, untilNext } from "../../base/runtime.ts";
import type { Bucket } from "../../coordination/coordination.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Member } from "../partition-map/partition-map.ts";
import { clockDriftMax } from "./clocks.ts";
import type { MembershipFacts } from "./facts.ts";
import { markDead } from "./mark-dead.ts";
import { encodeRecord, type MemberRecord } from "./member-record.ts";
import { type MemberReport, MembershipView } from "./membership-view.ts";
import { claimId } from "./registration.ts";
import type { SharedSettings } from "./shared-settings.ts";
import { SharedWatch, type SharedWatchOptions } from "./shared-watch.ts";

/** The maximum number of consecutive compare-and-set attempts, each on a newer revision. */
const renewalAttempts = 5;
/** Delay before retrying after a stale read. */
const staleReadDelayMs = 10;
/** After this many leases without a renewal, a record that can't be found counts as purged. */
const purgedAfterLeases = 10;
const spreadMsPerNode = 1;
/** A member counts as running for this many heartbeats after a renewal. */
const runningHeartbeats = 1.5;

export interface MembershipOptions {
  readonly bucket: Bucket;
  readonly peers: SharedWatchOptions["peers"];
  readonly runtime: Runtime;
  readonly log: Log;
  readonly heartbeatMs: number;
  readonly leaseMs: number;
  readonly self: Member;
  readonly isClient: boolean;
  /** This node's values of the options that should match on all nodes. A client publishes none. */
  readonly settings: SharedSettings | undefined;
  /** Reports the outcome of each heartbeat: an error, or none if the store answered. */
  stored(error?: unknown): void;
}

export interface MembershipEvents {
  /** A member's record was added, changed or deleted. Mere renewals don't count. */
  members: [];
  /** The same for the record of a client. */
  clients: [];
  /** The lease was first acquired, or renewed after having lapsed. */
  lease: [];
  /** This incarnation was declared dead or has fenced itself. Listeners must stop all serving before they return. */
  fenced: [];
  /** A renewal was attempted, whether or not the store answered. */
  beat: [];
}

export class Membership extends EventEmitter<MembershipEvents> {
  readonly #options: MembershipOptions;
  readonly view: MembershipView;
  readonly bucket: Bucket;
  #self: Member;
  /** Set by {@link start}, before which no record is written. */
  #facts!: MembershipFacts;
  #revision = 0;
  #beats = 0;
  /** Heartbeats since the lease was last renewed. A pause of this process counts as one, however long it is. */
  #missedBeats = 0;
  #leaseUntilMs = Number.NEGATIVE_INFINITY;
  /**
   * Since when all of this node's renewals have been on time. Silence observed before a gap says nothing
   * about other nodes.
   */
  #steadySinceMs = Number.POSITIVE_INFINITY;
  #timer: Timer | undefined;
  #watch: SharedWatch | undefined;
  #watchReady: Promise<void> | undefined;
  #renewing: Promise<void> | undefined;
  #registering: Promise<void> = Promise.resolve();
  #stopped = false;
  /** The store has this incarnation's record, as far as this node knows. */
  #registered = false;
  /** The last incarnation that was fenced. A late reply to one of its renewals must not give it a lease. */
  #fencedIncarnation = "";
  /** After the store lost the records: the progress of finding out whether this incarnation had been declared dead. */
  #doubt: "none" | "unresolved" | "asking" = "none";
  #removal: Promise<void> = Promise.resolve();

  constructor(options: MembershipOptions) {
    super();
    this.#options = options;
    this.#self = options.self;
    this.bucket = options.bucket;
    this.view = new MembershipView({
      runtime: options.runtime,
      log: options.log,
      changed: () => this.emit("members"),
      clientsChanged: () => this.emit("clients"),
    });
  }

  get self(): Member {
    return this.#self;
  }

  /** Whether this node can rely on not having been declared dead. Check it in the tick that relies on it. */
  get leaseHolds(): boolean {
    return this.#options.runtime.monotonicMs() < this.#leaseUntilMs;
  }

  /** Milliseconds since the lease was last renewed; infinite before the first time. */
  get leaseAgeMs(): number {
    return this.#options.runtime.monotonicMs() - (this.#leaseUntilMs - this.#options.leaseMs);
  }

  /** Whether the lease has expired because the store doesn't renew it, rather than because this process was paused. */
  get isCutOff(): boolean {
    const { heartbeatMs, leaseMs } = this.#options;
    return !this.leaseHolds && this.#missedBeats * heartbeatMs >= leaseMs;
  }

  /** Starts watching all records, and resolves once the existing ones have been seen. */
  startWatch(facts: MembershipFacts): Promise<void> {
    const { bucket, heartbeatMs, log, peers, runtime } = this.#options;
    this.#watchReady ??= new Promise<void>((resolve, reject) => {
      this.#watch = new SharedWatch({
        bucket,
        runtime,
        heartbeatMs,
        peers,
        pollSources: () => facts.pollSources(),
        isUrgent: () => this.reports().some(({ unreachable }) => unreachable.length > 0),
        self: () => this.#self,
        change: (change) => this.view.observe(change),
        current: resolve,
        lost: () => this.#onStoreLoss(),
        ended: (error) => {
          log.error({ event: "members-watch-ended", error: error.message }, "the membership watch ended");
          reject(error);
        },
      });
    });
    return this.#watchReady;
  }

  /** Registers this node. Throws NODE_ID_IN_USE if a live node has the id. */
  async start(facts: MembershipFacts): Promise<void> {
    this.#facts = facts;
    await this.startWatch(facts);
    this.#registering = this.#register();
    await this.#registering;
  }

  /** Registers under a new incarnation, after this node was declared dead or fenced itself. */
  async rejoin(incarnation: string): Promise<void> {
    await this.#removal;
    this.#self = { ...this.#self, incarnation };
    this.#revision = 0;
    this.#doubt = "none";
    this.#registering = this.#register();
    await this.#registering;
  }

  /** Publishes a change to this node's record immediately. */
  async announce(change: Partial<Pick<Member, "leaving" | "about">>): Promise<void> {
    this.#self = { ...this.#self, ...change };
    await this.renew();
  }

  /**
   * Deletes the record, which ends this incarnation permanently. Best effort: if the store doesn't answer,
   * the lease expires.
   */
  async leave(): Promise<void> {
    this.stop();
    // A registration in progress may still store the record.
    await this.#registering.catch(() => {});
    await this.#renewing;
    this.#leaseUntilMs = Number.NEGATIVE_INFINITY;
    await this.#removeRecord();
  }

  /**
   * Fences this incarnation because the other members can't reach it. The order matters: the lease ends immediately;
   * the listeners of `fenced` stop all serving; only then is the record deleted, which tells the
   * others that they may take over. Resolves when the store has answered or timed out. {@link rejoin} waits for that.
   */
  async isolate(): Promise<void> {
    if (this.#stopped || !this.#registered) return;
    const renewing = this.#renewing;
    this.#removal = (async () => {
      await renewing;
      await this.#removeRecord();
    })();
    this.#fence();
    await this.#removal;
  }

  /** Deletes this node's record. Best effort: if the store doesn't answer, the lease expires instead. */
  async #removeRecord(): Promise<void> {
    try {
      for (let attempt = 0; attempt < renewalAttempts; attempt++) {
        const { bucket } = this.#options;
        if (this.#revision > 0 && (await bucket.remove(this.#self.id, this.#revision)).written) return;
        // The answer to the last renewal may have been lost.
        if ((await this.#checkRecordOwner()) !== "ours") return;
      }
    } catch (error) {
      this.#options.log.warn(
        { event: "leave-unanswered", error: messageOf(error) },
        "the coordination store did not confirm the removal of the member record",
      );
    }
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#watch?.stop();
  }

  /** The members that aren't known to be dead or gone, in the order in which their ids were first seen. */
  living(): Member[] {
    return this.view.living();
  }

  /** The clients that aren't known to be dead or gone. */
  clients(): Member[] {
    return this.view.clients();
  }

  /** The longest lease duration of any member seen so far, including departed ones. */
  get longestLeaseMs(): number {
    return Math.max(this.#options.leaseMs, this.view.longestLeaseMs);
  }

  /** The reports of the {@link living} members. */
  reports(): MemberReport[] {
    return this.view.reports();
  }

  /** Whether a member reports that it can't reach one that is running. A paused member doesn't renew its record. */
  isCutReported(): boolean {
    const { heartbeatMs, runtime } = this.#options;
    const sinceMs = runtime.monotonicMs() - runningHeartbeats * heartbeatMs;
    const isRunning = (id: string): boolean => (this.view.get(id)?.seenAtMs ?? sinceMs) > sinceMs;
    return this.reports().some(({ unreachable }) => unreachable.some(isRunning));
  }

  /** Whether this node awaits the reply to a poll for member records from that peer. */
  isPolling(peer: PeerIdentity): boolean {
    return this.#watch?.isPolling(peer) === true;
  }

  /**
   * Whether the incarnation is certainly no longer a member: its record was seen being replaced or deleted,
   * or marks it dead.
   */
  isGone(member: PeerIdentity): boolean {
    return this.view.isGone(member);
  }

  /**
   * Whether the incarnation has certainly stopped serving. For one that was declared dead, that is known only
   * once its node rejoins.
   */
  hasEnded(member: PeerIdentity): boolean {
    return this.view.hasEnded(member);
  }

  /**
   * Whether the last record seen isn't this incarnation's. That record may be stale; {@link declareDead}
   * resolves the doubt.
   */
  seemsGone(member: PeerIdentity): boolean {
    return this.view.seemsGone(member);
  }

  /**
   * Whether this node's renewal is overdue, even if its lease is still valid. The same cause may be delaying
   * the other nodes' renewals.
   */
  get #isLate(): boolean {
    return this.leaseAgeMs > this.#options.heartbeatMs + this.#options.leaseMs / 4;
  }

  /** Whether `member` has been silent for longer than its lease, while this node's own renewals were on time. */
  hasLeaseExpired(member: PeerIdentity): boolean {
    const nowMs = this.#options.runtime.monotonicMs();
    const observation = this.view.get(member.id);
    const waitMs = this.#waitMs(observation?.record);
    if (!this.leaseHolds || this.#isLate || nowMs - this.#steadySinceMs < waitMs) return false;
    return observation === undefined || nowMs - Math.max(observation.seenAtMs, this.#steadySinceMs) >= waitMs;
  }

  /**
   * Marks the incarnation dead by compare-and-set on the last seen revision. Returns true if it can never renew again.
   * Call this only if its lease has expired, its crash is proven, or it {@link seemsGone}.
   */
  async declareDead(member: Member): Promise<boolean> {
    const { bucket, log } = this.#options;
    if (this.isGone(member)) return true;
    try {
      const change = await markDead(bucket, member, this.view.get(member.id));
      // On a conflict, read the record directly, because the watch may be delivering renewals late.
      const latest = change ?? (await bucket.get(member.id));
      if (latest !== undefined) this.view.observe(latest);
      if (change === undefined) return false;
      if (!this.isGone(member)) this.view.markSuperseded(member);
      return this.isGone(member);
    } catch (error) {
      log.warn(
        { event: "declare-dead-unanswered", member: member.id, error: messageOf(error) },
        "the coordination store did not confirm marking a node dead",
      );
      return false;
    }
  }

  async #register(): Promise<void> {
    const { bucket, leaseMs, log, runtime } = this.#options;
    const isMine = await claimId(this.#self, {
      bucket,
      runtime,
      log,
      leaseMs,
      facts: this.#facts,
      isPast: (record) => record.incarnation === this.#fencedIncarnation,
      write: (revision) => this.#write(revision),
      waitMs: (record) => this.#waitMs(record),
      isStopped: () => this.#stopped,
    });
    if (!isMine) return this.#fence();
    this.#registered = true;
    this.#scheduleBeat();
  }

  /** How long a member must be silent before its lease has certainly run out on its own clock. */
  #waitMs(record: MemberRecord | undefined): number {
    return Math.max(this.#options.leaseMs, record?.leaseMs ?? 0) * (1 + clockDriftMax);
  }

  /**
   * One compare-and-set of this node's record. Returns whether it was stored, which extends the lease from
   * before the request was sent.
   */
  async #write(revision: number): Promise<boolean> {
    const { bucket, runtime, leaseMs } = this.#options;
    const sentAtMs = runtime.monotonicMs();
    const self = this.#self;
    const lastMap = this.#facts.lastMap();
    const disk = this.#facts.disk();
    const value = encodeRecord({
      ...self,
      dead: false,
      ...(this.#options.isClient && { role: "client" }),
      leaseMs,
      ...(this.#options.settings !== undefined && { settings: this.#options.settings }),
      ...this.#facts.reach(),
      ...(lastMap !== undefined && { lastTable: lastMap }),
      ...(disk !== undefined && { disk }),
      beat: ++this.#beats,
    });
    const { id } = self;
    const result = await (revision === 0 ? bucket.create(id, value) : bucket.update(id, value, revision));
    if (!result.written) return false;
    this.#revision = result.revision;
    this.#watch?.renewed(result.revision);
    if (self.incarnation === this.#fencedIncarnation) return true;
    const lapsed = !this.leaseHolds;
    if (this.#doubt !== "none" && lapsed) {
      void this.#resolveDoubt();
      return true;
    }
    // The lease hasn't lapsed since any loss of the records, so this node wasn't declared dead. From now on
    // that requires overwriting the new record.
    this.#doubt = "none";
    const late = this.#isLate;
    this.#leaseUntilMs = Math.max(this.#leaseUntilMs, sentAtMs + leaseMs);
    if (!this.leaseHolds) return true;
    this.#missedBeats = 0;
    if (late) this.#steadySinceMs = runtime.monotonicMs();
    if (lapsed) this.emit("lease");
    return true;
  }

  /** The store has lost the records. Every member rewrites its own, and gets a full lease to do so. */
  #onStoreLoss(): void {
    this.#revision = 0;
    this.view.lost();
    if (Number.isFinite(this.#steadySinceMs)) this.#steadySinceMs = this.#options.runtime.monotonicMs();
    if (this.#registered && this.#doubt === "none") this.#doubt = "unresolved";
    void this.renew();
  }

  async #resolveDoubt(): Promise<void> {
    if (this.#doubt === "asking") return;
    this.#doubt = "asking";
    const { incarnation } = this.#self;
    let isMember: boolean;
    try {
      isMember = await this.#facts.isStillMember();
    } catch {
      return;
    }
    if (this.#stopped || !this.#registered || incarnation !== this.#self.incarnation) return;
    this.#doubt = "none";
    if (isMember) await this.renew();
    else this.#fence();
  }

  #scheduleBeat(): void {
    if (this.#stopped) return;
    this.#timer?.cancel();
    const { heartbeatMs, runtime } = this.#options;
    // Aligned heartbeats wake their watchers together, but simultaneous ones would contend for the store.
    const earlyMs =
      runtime.originMs === undefined
        ? 0
        : runtime.random() * Math.min(this.view.size * spreadMsPerNode, heartbeatMs / 10);
    this.#timer = runtime.after(untilNext(runtime, heartbeatMs, -earlyMs), () => {
      this.#scheduleBeat();
      this.#missedBeats++;
      // Skip the heartbeat if a renewal is in flight, or renewals would pile up while the store doesn't answer.
      if (this.#renewing === undefined) void this.renew();
    });
  }

  /** Renews the record, after waiting for any renewal in flight so that they never overlap. */
  async renew(): Promise<void> {
    if (this.#stopped) return;
    const wanted = this.#self;
    while (this.#renewing !== undefined) await this.#renewing;
    if (this.#stopped || !this.#registered || wanted.incarnation !== this.#self.incarnation) return;
    this.#renewing = this.#renew().finally(() => {
      this.#renewing = undefined;
    });
    await this.#renewing;
    this.emit("beat");
  }

  async #renew(): Promise<void> {
    const { log, runtime } = this.#options;
    try {
      for (let attempt = 0; attempt < renewalAttempts && !this.#stopped; attempt++) {
        const isStored = await this.#write(this.#revision);
        this.#options.stored();
        if (isStored || !this.#registered) return;
        // The revision has changed, either by an earlier write of ours whose reply was lost, or because
        // another node marked us dead.
        const whose = await this.#checkRecordOwner();
        if (!this.#registered) return;
        if (whose === "others") {
          this.#fence();
          return;
        }
        if (whose === "unknown") await sleep(runtime, staleReadDelayMs);
      }
    } catch (error) {
      this.#options.stored(error);
      log.warn(
        { event: "heartbeat-unanswered", error: messageOf(error) },
        "the coordination store did not confirm a heartbeat",
      );
    }
  }

  /**
   * Reads whether the record under this node's ID is still its own, and if so adopts its revision. Considers only
   * revisions newer than this node's latest write, because a stale read may show a record from before this start.
   */
  async #checkRecordOwner(): Promise<"ours" | "others" | "unknown"> {
    const { bucket, leaseMs } = this.#options;
    const entry = await bucket.get(this.#self.id);
    const seen = this.view.get(this.#self.id);
    const readIsNewer = entry !== undefined && entry.revision > (seen?.revision ?? 0);
    const revision = readIsNewer ? entry.revision : (seen?.revision ?? 0);
    if (revision <= this.#revision) {
      // A purged record leaves no deletion marker, so a record that stays missing for long counts as taken away.
      return entry === undefined && this.#revision > 0 && this.leaseAgeMs > purgedAfterLeases * leaseMs
        ? "others"
        : "unknown";
    }
    if (readIsNewer) this.view.observe(entry);
    const { record, isUnreadable = false } = this.view.get(this.#self.id) ?? {};
    // While the lease is valid, the unreadable value can't have replaced a death record.
    const isOurs = isUnreadable ? this.leaseHolds : record?.incarnation === this.#self.incarnation;
    if (!isOurs || record?.dead === true) return "others";
    this.#revision = revision;
    return "ours";
  }

  #fence(): void {
    this.#registered = false;
    this.#missedBeats = 0;
    this.#fencedIncarnation = this.#self.incarnation;
    this.#timer?.cancel();
    this.#leaseUntilMs = Number.NEGATIVE_INFINITY;
    this.#steadySinceMs = Number.POSITIVE_INFINITY;
    if (!this.#stopped) this.emit("fenced");
  }
}
