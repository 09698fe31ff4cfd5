/**
 * Pings between members. One ping renews a peer lease, tests reachability and measures clock offset. A
 * partner is pinged once per heartbeat. The other members share about one ping per heartbeat, but each gets one per
 * lease while a link seems cut, because the survivors of a network partition are chosen from all links. A member that
 * has calls pending and answers none gets the few extra pings that prove it unreachable. The same timer drives the
 * node's other periodic checks, and sleeps between heartbeats while everything is healthy.
 *
 * A peer lease is a promise not to serve as the requester's successor for the requested time. An owner with a
 * peer lease from each replica may serve without the coordination store. The holder counts the lease from
 * before it sent the ping, and the grantor from when the ping arrived.
 */

import { EventEmitter } from "node:events";
import { type Runtime, type Timer, untilNext } from "../../base/runtime.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Log } from "../../telemetry/log.ts";
import { Clocks, clockDriftMax } from "../membership/clocks.ts";
import type { Reach } from "../membership/member-record.ts";
import type { Member } from "../partition-map/partition-map.ts";
import { PeerKind } from "../rpc/peer-kinds.ts";
import { PingTimeout } from "./ping-timeout.ts";

/** The longest peer lease. A request for more is refused. */
const peerLeaseMsMax = 600_000;
/**
 * The maximum number of outstanding peer leases; further ones are refused. Only members get them, and each
 * has one incarnation.
 */
const peerLeasesMax = 4_096;
/** The maximum number of pings in flight to one member. */
const pingsMax = 8;
/** Consecutive failed pings before a member counts as unreachable. */
const failuresMin = 3;

/** Reply format: u8 whether the peer lease is granted, f64 the responder's wall clock. */
const answerBytes = 9;
const granted = 1;
const refused = 0;

/** The interval of pings and checks while something is pending or failing. It divides a heartbeat evenly. */
export function pingIntervalMs(heartbeatMs: number, leaseMs: number): number {
  return heartbeatMs / (2 * Math.ceil((4 * heartbeatMs) / leaseMs));
}

export interface PeerHeartbeatsOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly peers: Pick<Peers, "call" | "handle" | "silence" | "waitingFor" | "answersFrom">;
  readonly leaseMs: number;
  readonly heartbeatMs: number;
  /** Whether `from` may get a peer lease: it must be a live member in the latest map. */
  mayGrant(from: PeerIdentity): boolean;
  /** Whether one of the pending calls to `peer` is a long poll, which it isn't expected to answer yet. */
  isPolling?(peer: PeerIdentity): boolean;
  /** Whether another member reports a cut link. */
  isCutReported?(): boolean;
}

export interface PeerHeartbeatsEvents {
  /** {@link PeerHeartbeats.unreachable} has changed. */
  changed: [];
  /**
   * A round of pings has ended, so that other periodic checks need no timer. `ranMs` is this node's running time since the
   * previous round. A listener clears `mayRest` if its checks can't wait until the next heartbeat.
   */
  round: [round: { readonly ranMs: number; mayRest: boolean }];
}

interface Ping {
  readonly sentAtMs: number;
  readonly sentAtRunMs: number;
  /** Since when the member had left calls unanswered; at most `sentAtRunMs`. */
  readonly silentSinceRunMs: number;
  /** The ping has already been counted as failed, or is exempt from that. */
  isCounted: boolean;
}

/** The ping state of one other member. */
interface PeerState {
  member: Member;
  /** The member shares a partition with this node, which may therefore need its peer lease. */
  isPartner: boolean;
  pingedAtMs: number;
  /** Scales the interval of a non-partner's pings, to spread them over time. */
  readonly jitter: number;
  /** The last round or ping at which calls were pending, and the member's count of answers at that time. */
  waiting: { readonly atRunMs: number; readonly answers: number } | undefined;
  grantedUntilMs: number;
  readonly pings: Set<Ping>;
  /** Pings that failed since the last answer. */
  failures: number;
  /** When the silence before the first failed ping began, in this node's running time. */
  firstFailureRunMs: number;
  unreachableSinceRunMs: number;
  /** Whether the member has ever answered. */
  reached: boolean;
}

const never = Number.POSITIVE_INFINITY;

export class PeerHeartbeats extends EventEmitter<PeerHeartbeatsEvents> {
  readonly clocks: Clocks;
  readonly #options: PeerHeartbeatsOptions;
  readonly #intervalMs: number;
  /**
   * The check interval while all earlier calls were answered. By default, the node wakes this often (`wakeEveryMs`).
   */
  readonly #calmIntervalMs: number;
  readonly #request = Buffer.alloc(4);
  readonly #requestedMs: number;
  readonly #timeout: PingTimeout;
  readonly #states = new Map<string, PeerState>();
  /** Expiry of the peer leases that this node has granted, by incarnation, on its monotonic clock. */
  readonly #grantedLeases = new Map<string, number>();
  /** This node's running time, which excludes stalls. */
  #runMs = 0;
  #ranUntilMs: number;
  #lastRoundRunMs = 0;
  #heartbeatDueMs: number;
  #isResting = false;
  /** Whether the listeners of the last round can wait until the next heartbeat. */
  #mayRest = false;
  #nonPartners = 0;
  /** Whether a link of this node or of another seems cut. */
  #suspectsCut = false;
  #sweptAtMs = Number.NEGATIVE_INFINITY;
  #self = "";
  #unreachable: string[] = [];
  #timer: Timer | undefined;
  #timerDueMs = 0;
  #stopped = false;

  constructor(options: PeerHeartbeatsOptions) {
    super();
    this.#options = options;
    this.clocks = new Clocks(options.runtime, options.log);
    const { heartbeatMs, leaseMs, peers, runtime } = options;
    this.#intervalMs = pingIntervalMs(heartbeatMs, leaseMs);
    this.#calmIntervalMs = Math.max(this.#intervalMs, heartbeatMs / 3);
    this.#requestedMs = Math.min(Math.floor(leaseMs), peerLeaseMsMax);
    this.#timeout = new PingTimeout(leaseMs);
    this.#request.writeUInt32BE(this.#requestedMs);
    peers.handle(PeerKind.peerLease, (request) => {
      const answer = Buffer.alloc(answerBytes);
      answer[0] = this.#grant(request.from, request.payload);
      answer.writeDoubleBE(runtime.wallMs(), 1);
      request.reply(answer);
      // Ping back now if a ping is due: both nodes are awake, and it shares a socket write with the reply.
      const state = this.#states.get(request.from.id);
      if (state !== undefined && this.#isDue(state)) this.#ping(state);
    });
    peers.silence.beforeCalls = () => this.#wake();
    this.#ranUntilMs = runtime.monotonicMs();
    this.#heartbeatDueMs = this.#ranUntilMs + untilNext(runtime, heartbeatMs);
    this.#schedule(this.#intervalMs);
  }

  /**
   * Must be called with every new map. Pings the live members in `others`, except this node, and new ones
   * immediately. `partners` are the ids of the members whose peer leases this node may need; by default all.
   */
  setMembers(self: PeerIdentity, others: readonly Member[], partners?: ReadonlySet<string>): void {
    if (this.#stopped) return;
    if (self.incarnation !== this.#self) this.revoke();
    this.#self = self.incarnation;
    const wanted = others.filter(({ id, dead }) => id !== self.id && dead === "");
    const incarnations = new Set(wanted.map(({ incarnation }) => incarnation));
    for (const [id, { member }] of this.#states) {
      if (!incarnations.has(member.incarnation)) this.#states.delete(id);
    }
    for (const member of wanted) {
      const known = this.#states.get(member.id);
      const state = known ?? newPeerState(member, 0.5 + this.#options.runtime.random());
      const isPartner = partners?.has(member.id) ?? true;
      const isNewPartner = isPartner && !state.isPartner;
      state.member = member;
      state.isPartner = isPartner;
      if (known === undefined) this.#states.set(member.id, state);
      if (known === undefined || isNewPartner) this.#ping(state);
    }
    this.#nonPartners = [...this.#states.values()].filter(({ isPartner }) => !isPartner).length;
    this.clocks.retain(new Set(this.#states.keys()));
    this.#updateUnreachable();
  }

  /** Whether this incarnation holds a valid peer lease from `peer`. Check it in the tick that relies on it. */
  holdsPeerLease(peer: PeerIdentity): boolean {
    const state = this.#states.get(peer.id);
    return (
      state !== undefined &&
      state.member.incarnation === peer.incarnation &&
      this.#options.runtime.monotonicMs() < state.grantedUntilMs
    );
  }

  /** When the peer lease granted to that incarnation expires; -Infinity if there is none or it has been pruned. */
  grantedUntilMs(incarnation: string): number {
    return this.#grantedLeases.get(incarnation) ?? Number.NEGATIVE_INFINITY;
  }

  /**
   * The latest expiry of the peer leases granted to incarnations that don't match `except`; -Infinity if there is none.
   */
  latestPeerLeaseMs(except: (incarnation: string) => boolean): number {
    let latestMs = Number.NEGATIVE_INFINITY;
    for (const [incarnation, untilMs] of this.#grantedLeases) {
      if (untilMs > latestMs && !except(incarnation)) latestMs = untilMs;
    }
    return latestMs;
  }

  /**
   * Voids the peer leases that this node holds, because its incarnation has ended. Those that it granted stay valid.
   */
  revoke(): void {
    this.#wake();
    for (const state of this.#states.values()) {
      state.grantedUntilMs = Number.NEGATIVE_INFINITY;
      // A reply to the previous incarnation's ping must not give the new one a peer lease.
      for (const ping of state.pings) ping.isCounted = true;
      state.pings.clear();
    }
  }

  /** Ids of the members that this node can't reach, sorted. */
  unreachable(): readonly string[] {
    return this.#unreachable;
  }

  /**
   * Ids of the members that aren't {@link unreachable} yet, but have never answered, or are silent while another one is
   * unreachable. Sorted.
   */
  unknown(): readonly string[] {
    const isSilent = ({ failures, pings }: PeerState): boolean =>
      failures > 0 || [...pings].some(({ sentAtRunMs }) => this.#hasElapsed(sentAtRunMs, this.#intervalMs));
    const isUnknown = (state: PeerState): boolean =>
      state.unreachableSinceRunMs === never &&
      (!state.reached || (this.#unreachable.length > 0 && isSilent(state)));
    return [...this.#states]
      .filter(([, state]) => isUnknown(state))
      .map(([id]) => id)
      .sort();
  }

  reach(): Reach {
    return { unreachable: this.unreachable(), unknown: this.unknown() };
  }

  /** Whether this incarnation has been {@link unreachable} for `ms` of this node's running time. */
  isUnreachableFor(peer: PeerIdentity, ms: number): boolean {
    const state = this.#states.get(peer.id);
    if (state === undefined || state.member.incarnation !== peer.incarnation) return false;
    return this.#hasElapsed(state.unreachableSinceRunMs, ms);
  }

  stop(): void {
    this.#stopped = true;
    this.#isResting = false;
    this.#timer?.cancel();
    this.#states.clear();
  }

  /** Schedules the next round for the next multiple of `everyMs`. */
  #schedule(everyMs: number): void {
    const { runtime } = this.#options;
    const delayMs = untilNext(runtime, everyMs);
    this.#timer?.cancel();
    this.#timerDueMs = runtime.monotonicMs() + delayMs;
    this.#timer = runtime.after(delayMs, () => this.#runRound());
  }

  #runRound(): void {
    const { heartbeatMs, leaseMs, peers, runtime } = this.#options;
    const nowMs = runtime.monotonicMs();
    // This node has stalled, so replies that arrived meanwhile haven't been read yet.
    if (nowMs - this.#timerDueMs > leaseMs / 8) this.#discardFailures();
    this.#advanceRunTime();
    this.#isResting = false;
    this.#schedule(this.#isCalm ? this.#calmIntervalMs : this.#intervalMs);
    const isHeartbeat = nowMs > this.#heartbeatDueMs - this.#intervalMs / 2;
    if (isHeartbeat) this.#heartbeatDueMs = nowMs + untilNext(runtime, heartbeatMs);
    for (const [incarnation, untilMs] of this.#grantedLeases) {
      if (untilMs <= nowMs) this.#grantedLeases.delete(incarnation);
    }
    this.#timeout.update(this.#runMs);
    for (const state of this.#states.values()) {
      for (const ping of state.pings) {
        if (this.#hasElapsed(ping.sentAtRunMs, this.#timeout.ms)) this.#countFailure(state, ping);
      }
      this.#markIfUnreachable(state);
    }
    this.#pingMembers(isHeartbeat);
    this.#updateUnreachable();
    peers.silence.check();
    const round = { ranMs: this.#runMs - this.#lastRoundRunMs, mayRest: true };
    this.emit("round", round);
    this.#mayRest = round.mayRest;
    this.#lastRoundRunMs = this.#runMs;
    this.#rest();
  }

  #pingMembers(isHeartbeat: boolean): void {
    const { isCutReported, leaseMs, runtime } = this.#options;
    const states = [...this.#states.values()];
    const suspectedCut = this.#suspectsCut;
    this.#suspectsCut =
      states.some(({ failures, reached }) => reached && failures > 0) || isCutReported?.() === true;
    // The first sign of a cut tests all links together, so that their verdicts arrive together.
    const isSweep =
      this.#suspectsCut &&
      !suspectedCut &&
      !this.#timeout.isRaised &&
      runtime.monotonicMs() - this.#sweptAtMs >= leaseMs;
    if (isSweep) this.#sweptAtMs = runtime.monotonicMs();
    for (const state of states) {
      const isDue = (isHeartbeat && this.#isDue(state)) || (isSweep && state.pings.size === 0);
      if (isDue || this.#needsExtraPing(state)) this.#ping(state);
      state.waiting = this.#hasPendingCalls(state)
        ? { atRunMs: this.#runMs, answers: this.#answersOf(state) }
        : undefined;
    }
  }

  /** A ping may be sent up to half a heartbeat early, because the next opportunity is a whole heartbeat later. */
  #isDue({ isPartner, jitter, pingedAtMs }: PeerState): boolean {
    const { heartbeatMs, leaseMs, runtime } = this.#options;
    const cycleMs = this.#suspectsCut ? 4 * this.#timeout.ms : this.#nonPartners * heartbeatMs * jitter;
    const restMs = isPartner ? heartbeatMs : Math.max(leaseMs, cycleMs);
    return runtime.monotonicMs() - pingedAtMs >= restMs - heartbeatMs / 2;
  }

  #needsExtraPing(state: PeerState): boolean {
    const { failures, pingedAtMs, pings } = state;
    if (this.#timeout.isRaised && this.#options.runtime.monotonicMs() - pingedAtMs < this.#timeout.ms)
      return false;
    // Further pings would queue behind these, which suffice for a verdict.
    if (pings.size > 0 && failures + [...pings].filter(({ isCounted }) => !isCounted).length >= failuresMin)
      return false;
    return !this.#isHealthy(state) || this.#silentSinceRunMs(state) !== undefined;
  }

  /** The time of the previous round, if calls have been pending since then and none was answered. */
  #silentSinceRunMs(state: PeerState): number | undefined {
    const { waiting } = state;
    const isSilent = waiting?.answers === this.#answersOf(state) && this.#hasPendingCalls(state);
    return isSilent ? waiting.atRunMs : undefined;
  }

  #answersOf({ member }: PeerState): number {
    return this.#options.peers.answersFrom(member);
  }

  #hasPendingCalls({ member, pings }: PeerState): boolean {
    const { isPolling, peers } = this.#options;
    return pings.size > 0 || peers.waitingFor(member) > (isPolling?.(member) ? 1 : 0);
  }

  #isHealthy({ failures, grantedUntilMs, isPartner, reached }: PeerState): boolean {
    return reached && failures === 0 && (!isPartner || grantedUntilMs > this.#options.runtime.monotonicMs());
  }

  get #isCalm(): boolean {
    if (!this.#mayRest) return false;
    for (const state of this.#states.values())
      if (!this.#isHealthy(state) || this.#hasPendingCalls(state)) return false;
    return true;
  }

  /** Sleeps until the next heartbeat if everything is healthy and idle. */
  #rest(): void {
    if (this.#isResting || this.#stopped || !this.#isCalm) return;
    this.#schedule(this.#options.heartbeatMs);
    this.#isResting = true;
  }

  /** Returns to the short check interval, because a call to another member is pending. */
  #wake(): void {
    if (!this.#isResting) return;
    this.#isResting = false;
    this.#advanceRunTime();
    this.#schedule(this.#calmIntervalMs);
  }

  #advanceRunTime(): void {
    const nowMs = this.#options.runtime.monotonicMs();
    this.#runMs += Math.max(Math.min(nowMs, this.#timerDueMs) - this.#ranUntilMs, 0);
    this.#ranUntilMs = nowMs;
  }

  /** Whether `ms` of running time have passed, with a tolerance for timers that fire slightly early or late. */
  #hasElapsed(fromRunMs: number, ms: number): boolean {
    return this.#runMs - fromRunMs > ms - this.#intervalMs / 2;
  }

  /** Forgets the failed pings after this node has stalled, because they say nothing about the other members. */
  #discardFailures(): void {
    for (const state of this.#states.values()) {
      for (const ping of state.pings) ping.isCounted = true;
      state.failures = 0;
      state.waiting = undefined;
    }
  }

  #ping(state: PeerState): void {
    if (state.pings.size >= pingsMax) return;
    const { peers, runtime, leaseMs } = this.#options;
    this.#wake();
    const ping: Ping = {
      sentAtMs: runtime.monotonicMs(),
      sentAtRunMs: this.#runMs,
      silentSinceRunMs: this.#silentSinceRunMs(state) ?? this.#runMs,
      isCounted: false,
    };
    state.waiting = { atRunMs: this.#runMs, answers: this.#answersOf(state) };
    state.pings.add(ping);
    state.pingedAtMs = ping.sentAtMs;
    peers.call(state.member, PeerKind.peerLease, this.#request, Math.max(leaseMs, this.#timeout.ms), {
      reply: (payload) => {
        if (payload.length === answerBytes && state.pings.has(ping))
          this.clocks.record(state.member.id, payload.readDoubleBE(1), ping.sentAtMs);
        this.#answered(state, ping, payload[0] === granted);
      },
      failed: ({ code }) => {
        if (!state.pings.delete(ping)) return;
        // These errors are local, and say nothing about the peer.
        if (code === "OVERLOADED" || code === "CLOSED") return;
        this.#countFailure(state, ping);
        this.#markIfUnreachable(state);
        this.#updateUnreachable();
      },
    });
  }

  #answered(state: PeerState, ping: Ping, isGranted: boolean): void {
    // Ignore the reply to a ping that a previous incarnation sent.
    if (!state.pings.delete(ping)) return;
    this.#timeout.answered(state.member.id, ping.sentAtRunMs, this.#runMs);
    if (isGranted) state.grantedUntilMs = Math.max(state.grantedUntilMs, ping.sentAtMs + this.#requestedMs);
    state.failures = 0;
    state.reached = true;
    state.waiting = undefined;
    if (state.unreachableSinceRunMs === never) {
      this.#rest();
      return;
    }
    state.unreachableSinceRunMs = never;
    this.#updateUnreachable();
  }

  #countFailure(state: PeerState, ping: Ping): void {
    if (ping.isCounted) return;
    ping.isCounted = true;
    if (state.failures++ > 0) return;
    state.firstFailureRunMs = ping.silentSinceRunMs;
    // The calls that went unanswered before the ping count as one, so waiting for them doesn't delay the verdict.
    if (ping.silentSinceRunMs < ping.sentAtRunMs) state.failures++;
  }

  #markIfUnreachable(state: PeerState): void {
    if (state.failures < failuresMin || state.unreachableSinceRunMs !== never) return;
    if (this.#hasElapsed(state.firstFailureRunMs, 2 * this.#timeout.ms))
      state.unreachableSinceRunMs = this.#runMs;
  }

  /** Recomputes the list of unreachable members, and reports it if it has changed. */
  #updateUnreachable(): void {
    if (this.#stopped) return;
    const before = this.#unreachable;
    const now = [...this.#states]
      .filter(([, { unreachableSinceRunMs }]) => unreachableSinceRunMs !== never)
      .map(([id]) => id)
      .sort();
    if (now.length === before.length && now.every((id, i) => id === before[i])) return;
    this.#unreachable = now;
    this.#options.log.warn({ event: "unreachable", members: now, before }, describe(now));
    this.emit("changed");
  }

  #grant(from: PeerIdentity, payload: Buffer): number {
    if (this.#stopped || payload.length !== 4 || !this.#options.mayGrant(from)) return refused;
    const askedMs = payload.readUInt32BE();
    const known = this.#grantedLeases.get(from.incarnation);
    if (askedMs > peerLeaseMsMax || (known === undefined && this.#grantedLeases.size >= peerLeasesMax))
      return refused;
    const untilMs = this.#options.runtime.monotonicMs() + askedMs * (1 + clockDriftMax);
    this.#grantedLeases.set(from.incarnation, Math.max(known ?? untilMs, untilMs));
    return granted;
  }
}

function newPeerState(member: Member, jitter: number): PeerState {
  return {
    member,
    isPartner: false,
    jitter,
    waiting: undefined,
    pingedAtMs: Number.NEGATIVE_INFINITY,
    grantedUntilMs: Number.NEGATIVE_INFINITY,
    pings: new Set(),
    failures: 0,
    firstFailureRunMs: 0,
    unreachableSinceRunMs: never,
    reached: false,
  };
}

function describe(unreachable: readonly string[]): string {
  return unreachable.length === 0 ? "all members are reachable" : `can't reach ${unreachable.join(", ")}`;
}
