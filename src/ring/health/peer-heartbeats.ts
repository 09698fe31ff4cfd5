/**
 * What this node and each other member are to one another: the grants that they give each other, whether they reach each other,
 * and how far their clocks are apart. All come from one ping. A member that answers gets one every heartbeat, or every lease if this node has no partition in common
 * with it; one that doesn't, or for which something else waits, several times as many. This is also the pulse of a node: while all is well, it rests from one heartbeat to the next.
 *
 * A grant is a promise: "I shall not serve as your successor for the time that you asked for." An owner whose backups have
 * all granted may serve without the coordination store. It counts from before the ping was sent, the promise from when the ping came.
 */

import { mutants } from "../../base/mutants.ts";
import { type Runtime, type Timer, untilNext } from "../../base/runtime.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Log } from "../../telemetry/log.ts";
import { Clocks, clockDriftMax } from "../membership/clocks.ts";
import type { Reach } from "../membership/member-record.ts";
import type { Member } from "../partition-map/partition-map.ts";
import { PeerKind } from "../rpc/calls.ts";

/** The longest time that is granted; a ping that asks for more gets nothing. */
const grantMsMax = 600_000;
/** Promises that are remembered; a new one past that is refused. Only members get any, and each has one incarnation. */
const grantsMax = 4_096;
/** Pings to one member that have not ended; while there are as many, no more are sent to it. */
const pingsMax = 8;
/** Pings in a row that must have failed before a member is unreachable. */
const strikesMin = 3;

/** An answer: u8 whether it is granted, f64 the wall clock of who answers. */
const answerBytes = 9;
const granted = 1;
const refused = 0;

/** How often members are pinged, and looked after, unless all is well. A whole fraction of a heartbeat. */
export function pingIntervalMs(heartbeatMs: number, leaseMs: number): number {
  return heartbeatMs / (2 * Math.ceil((4 * heartbeatMs) / leaseMs));
}

export interface PeerHeartbeatsOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly peers: Pick<Peers, "call" | "handle" | "silence" | "waitingFor">;
  readonly leaseMs: number;
  readonly heartbeatMs: number;
  /** Whether this node may promise `from` not to be its successor: it is a living member of the newest table. */
  mayGrant(from: PeerIdentity): boolean;
  /** {@link PeerHeartbeats.unreachable} changed. */
  changed(): void;
  /**
   * Called after each round of pings, with the time that this node has run since the one before: whatever else has to be looked at as often needs
   * no timer of its own. True: as far as that goes, it may rest until the next heartbeat.
   */
  beaten?(ranMs: number): boolean;
}

interface Ping {
  readonly sentAtMs: number;
  readonly sentAtRunMs: number;
  /** It has been counted as failed, or isn't to be. */
  judged: boolean;
}

/** One other member. */
interface Contact {
  member: Member;
  /** This node has a partition in common with it, so it may need its grant. */
  isPartner: boolean;
  /** When the last ping was sent. */
  pingedAtMs: number;
  grantedUntilMs: number;
  readonly pings: Set<Ping>;
  /** Pings that failed since the last answer. */
  strikes: number;
  /** When the first of them was sent, in this node's running time. */
  firstStrikeRunMs: number;
  unreachableSinceRunMs: number;
  /** It has answered once. */
  reached: boolean;
}

const never = Number.POSITIVE_INFINITY;

export class PeerHeartbeats {
  readonly clocks: Clocks;
  readonly #options: PeerHeartbeatsOptions;
  readonly #intervalMs: number;
  readonly #request = Buffer.alloc(4);
  readonly #askedMs: number;
  readonly #contacts = new Map<string, Contact>();
  /** Until when each incarnation was promised what it asked for, on this node's monotonic clock. */
  readonly #promises = new Map<string, number>();
  /** For how long this node has been running: while it stalls, that stands still. */
  #runMs = 0;
  #ranUntilMs: number;
  #beatenRunMs = 0;
  #heartbeatDueMs: number;
  #isResting = false;
  /** What else has to be looked at was well the last time. */
  #isCalm = false;
  #self = "";
  #unreachable: string[] = [];
  #timer: Timer | undefined;
  #timerDueMs = 0;
  #stopped = false;

  constructor(options: PeerHeartbeatsOptions) {
    this.#options = options;
    this.clocks = new Clocks(options.runtime, options.log);
    const { heartbeatMs, leaseMs, peers, runtime } = options;
    this.#intervalMs = pingIntervalMs(heartbeatMs, leaseMs);
    this.#askedMs = Math.min(Math.floor(leaseMs), grantMsMax);
    this.#request.writeUInt32BE(this.#askedMs);
    peers.handle(PeerKind.grant, (request) => {
      const answer = Buffer.alloc(answerBytes);
      answer[0] = this.#grant(request.from, request.payload);
      answer.writeDoubleBE(runtime.wallMs(), 1);
      request.reply(answer);
      // Both are awake now, and this goes out with the answer.
      const contact = this.#contacts.get(request.from.id);
      if (contact !== undefined && this.#isDue(contact)) this.#ping(contact);
    });
    peers.silence.beforeCalls = () => this.#wake();
    this.#ranUntilMs = runtime.monotonicMs();
    this.#heartbeatDueMs = this.#ranUntilMs + untilNext(runtime, heartbeatMs);
    this.#schedule(this.#intervalMs);
  }

  /**
   * From each table on: pings those of `others` that live and aren't this node. A new one is pinged at once. `partners`: ids of those whose grants
   * this node may need; absent: it may need all.
   */
  setMembers(self: PeerIdentity, others: readonly Member[], partners?: ReadonlySet<string>): void {
    if (this.#stopped) return;
    if (self.incarnation !== this.#self) this.revoke();
    this.#self = self.incarnation;
    const wanted = others.filter(({ id, dead }) => id !== self.id && dead === "");
    const incarnations = new Set(wanted.map(({ incarnation }) => incarnation));
    for (const [id, { member }] of this.#contacts) {
      if (!incarnations.has(member.incarnation)) this.#contacts.delete(id);
    }
    for (const member of wanted) {
      const known = this.#contacts.get(member.id);
      const contact = known ?? newContact(member);
      const isPartner = partners?.has(member.id) ?? true;
      const isNewPartner = isPartner && !contact.isPartner;
      contact.member = member;
      contact.isPartner = isPartner;
      if (known === undefined) this.#contacts.set(member.id, contact);
      if (known === undefined || isNewPartner) this.#ping(contact);
    }
    this.clocks.retain(new Set(this.#contacts.keys()));
    this.#tell();
  }

  /** Whether the peer has promised this incarnation of this node not to succeed it yet. Ask in the turn that relies on it. */
  holdsGrant(peer: PeerIdentity): boolean {
    const contact = this.#contacts.get(peer.id);
    return (
      contact !== undefined &&
      contact.member.incarnation === peer.incarnation &&
      this.#options.runtime.monotonicMs() < contact.grantedUntilMs
    );
  }

  /** Until when this node has promised the incarnation not to succeed it; -Infinity if it hasn't or that is long over. */
  grantedUntilMs(incarnation: string): number {
    return this.#promises.get(incarnation) ?? Number.NEGATIVE_INFINITY;
  }

  /** The latest of the promises given to incarnations that aren't excepted; -Infinity if there is none. */
  latestGrantMs(except: (incarnation: string) => boolean): number {
    let latestMs = Number.NEGATIVE_INFINITY;
    for (const [incarnation, untilMs] of this.#promises) {
      if (untilMs > latestMs && !except(incarnation)) latestMs = untilMs;
    }
    return latestMs;
  }

  /** This node is no longer the incarnation that it was: what was granted to that one is void. What it gave stands. */
  revoke(): void {
    this.#wake();
    for (const contact of this.#contacts.values()) {
      contact.grantedUntilMs = Number.NEGATIVE_INFINITY;
      // What is answered to the incarnation before is no grant for this one.
      for (const ping of contact.pings) ping.judged = true;
      contact.pings.clear();
    }
  }

  /** Ids of the members that this node can't reach, sorted. */
  unreachable(): readonly string[] {
    return this.#unreachable;
  }

  /** Ids of the members that have not answered once and aren't {@link unreachable} yet, sorted. */
  unknown(): readonly string[] {
    return [...this.#contacts]
      .filter(([, { reached, unreachableSinceRunMs }]) => !reached && unreachableSinceRunMs === never)
      .map(([id]) => id)
      .sort();
  }

  reach(): Reach {
    return { unreachable: this.unreachable(), unknown: this.unknown() };
  }

  /** Whether this incarnation has been {@link unreachable} for `ms` of this node's running time. */
  isUnreachableFor(peer: PeerIdentity, ms: number): boolean {
    const contact = this.#contacts.get(peer.id);
    if (contact === undefined || contact.member.incarnation !== peer.incarnation) return false;
    return this.#hasRun(contact.unreachableSinceRunMs, ms);
  }

  stop(): void {
    this.#stopped = true;
    this.#isResting = false;
    this.#timer?.cancel();
    this.#contacts.clear();
  }

  /** Until the next multiple of `everyMs`. */
  #schedule(everyMs: number): void {
    const { runtime } = this.#options;
    const delayMs = untilNext(runtime, everyMs);
    this.#timer?.cancel();
    this.#timerDueMs = runtime.monotonicMs() + delayMs;
    this.#timer = runtime.after(delayMs, () => this.#beat());
  }

  #beat(): void {
    const { heartbeatMs, leaseMs, peers, runtime } = this.#options;
    const nowMs = runtime.monotonicMs();
    // Nobody could answer a node that doesn't run: what has come in meanwhile is read after this.
    if (nowMs - this.#timerDueMs > leaseMs / 8) this.#excuse();
    this.#runOn();
    this.#isResting = false;
    this.#schedule(this.#intervalMs);
    const isHeartbeat = nowMs > this.#heartbeatDueMs - this.#intervalMs / 2;
    if (isHeartbeat) this.#heartbeatDueMs = nowMs + untilNext(runtime, heartbeatMs);
    for (const [incarnation, untilMs] of this.#promises) {
      if (untilMs <= nowMs) this.#promises.delete(incarnation);
    }
    for (const contact of this.#contacts.values()) {
      for (const ping of contact.pings) {
        if (this.#hasRun(ping.sentAtRunMs, leaseMs / 4)) this.#strike(contact, ping);
      }
      this.#judge(contact);
      if ((isHeartbeat && this.#isDue(contact)) || !this.#isAtEase(contact)) this.#ping(contact);
    }
    this.#tell();
    peers.silence.look();
    this.#isCalm = this.#options.beaten?.(this.#runMs - this.#beatenRunMs) ?? true;
    this.#beatenRunMs = this.#runMs;
    this.#rest();
  }

  /** By half a heartbeat at most it is early: the next chance comes a heartbeat later. */
  #isDue({ isPartner, pingedAtMs }: Contact): boolean {
    const { heartbeatMs, leaseMs, runtime } = this.#options;
    const restMs = isPartner ? heartbeatMs : leaseMs;
    return runtime.monotonicMs() - pingedAtMs >= restMs - heartbeatMs / 2;
  }

  /** There is no need to ask it before it is due. */
  #isAtEase({ grantedUntilMs, isPartner, member, pings, reached, strikes }: Contact): boolean {
    if (!reached || strikes > 0 || pings.size > 0) return false;
    const { peers, runtime } = this.#options;
    return (!isPartner || grantedUntilMs > runtime.monotonicMs()) && peers.waitingFor(member) === 0;
  }

  /** Until the next heartbeat, if all is well. */
  #rest(): void {
    if (this.#isResting || !this.#isCalm || this.#stopped) return;
    for (const contact of this.#contacts.values()) if (!this.#isAtEase(contact)) return;
    this.#schedule(this.#options.heartbeatMs);
    this.#isResting = true;
  }

  /** Something is asked of another member: whether that answers is looked at as often as it takes. */
  #wake(): void {
    if (!this.#isResting) return;
    this.#isResting = false;
    this.#runOn();
    this.#schedule(this.#intervalMs);
  }

  #runOn(): void {
    const nowMs = this.#options.runtime.monotonicMs();
    this.#runMs += Math.max(Math.min(nowMs, this.#timerDueMs) - this.#ranUntilMs, 0);
    this.#ranUntilMs = nowMs;
  }

  /** Timers come a little early or late. */
  #hasRun(fromRunMs: number, ms: number): boolean {
    return this.#runMs - fromRunMs > ms - this.#intervalMs / 2;
  }

  /** This node itself has stalled: silence up to now says nothing about the others. */
  #excuse(): void {
    for (const contact of this.#contacts.values()) {
      for (const ping of contact.pings) ping.judged = true;
      contact.strikes = 0;
    }
  }

  #ping(contact: Contact): void {
    if (contact.pings.size >= pingsMax) return;
    const { peers, runtime, leaseMs } = this.#options;
    this.#wake();
    const ping: Ping = { sentAtMs: runtime.monotonicMs(), sentAtRunMs: this.#runMs, judged: false };
    contact.pings.add(ping);
    contact.pingedAtMs = ping.sentAtMs;
    peers.call(contact.member, PeerKind.grant, this.#request, leaseMs, {
      reply: (payload) => {
        if (payload.length === answerBytes && contact.pings.has(ping))
          this.clocks.told(contact.member.id, payload.readDoubleBE(1), ping.sentAtMs);
        this.#answered(contact, ping, payload[0] === granted);
      },
      failed: ({ code }) => {
        if (!contact.pings.delete(ping)) return;
        // These say something about this node, not about the other.
        if (code === "OVERLOADED" || code === "CLOSED") return;
        this.#strike(contact, ping);
        this.#judge(contact);
        this.#tell();
      },
    });
  }

  #answered(contact: Contact, ping: Ping, isGranted: boolean): void {
    // Not there any more: it was sent by another incarnation.
    if (!contact.pings.delete(ping)) return;
    if (isGranted) {
      const fromMs = mutants.leaseFromAnswer ? this.#options.runtime.monotonicMs() : ping.sentAtMs;
      contact.grantedUntilMs = Math.max(contact.grantedUntilMs, fromMs + this.#askedMs);
    }
    contact.strikes = 0;
    contact.reached = true;
    if (contact.unreachableSinceRunMs === never) {
      this.#rest();
      return;
    }
    contact.unreachableSinceRunMs = never;
    this.#tell();
  }

  #strike(contact: Contact, ping: Ping): void {
    if (ping.judged) return;
    ping.judged = true;
    if (contact.strikes++ === 0) contact.firstStrikeRunMs = ping.sentAtRunMs;
  }

  #judge(contact: Contact): void {
    if (contact.strikes < strikesMin || contact.unreachableSinceRunMs !== never) return;
    if (this.#hasRun(contact.firstStrikeRunMs, this.#options.leaseMs / 2))
      contact.unreachableSinceRunMs = this.#runMs;
  }

  /** Tells if the list has become another. */
  #tell(): void {
    if (this.#stopped) return;
    const { changed, log } = this.#options;
    const before = this.#unreachable;
    const now = [...this.#contacts]
      .filter(([, { unreachableSinceRunMs }]) => unreachableSinceRunMs !== never)
      .map(([id]) => id)
      .sort();
    if (now.length === before.length && now.every((id, i) => id === before[i])) return;
    this.#unreachable = now;
    log.warn({ event: "unreachable", members: now, before }, describe(now));
    changed();
  }

  #grant(from: PeerIdentity, payload: Buffer): number {
    if (this.#stopped || payload.length !== 4 || !this.#options.mayGrant(from)) return refused;
    const askedMs = payload.readUInt32BE();
    const known = this.#promises.get(from.incarnation);
    if (askedMs > grantMsMax || (known === undefined && this.#promises.size >= grantsMax)) return refused;
    const untilMs = this.#options.runtime.monotonicMs() + askedMs * (1 + clockDriftMax);
    this.#promises.set(from.incarnation, Math.max(known ?? untilMs, untilMs));
    return granted;
  }
}

function newContact(member: Member): Contact {
  return {
    member,
    isPartner: false,
    pingedAtMs: Number.NEGATIVE_INFINITY,
    grantedUntilMs: Number.NEGATIVE_INFINITY,
    pings: new Set(),
    strikes: 0,
    firstStrikeRunMs: 0,
    unreachableSinceRunMs: never,
    reached: false,
  };
}

function describe(unreachable: readonly string[]): string {
  return unreachable.length === 0 ? "all members are reachable" : `can't reach ${unreachable.join(", ")}`;
}
