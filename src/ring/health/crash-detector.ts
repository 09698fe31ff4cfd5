/**
 * Proves that a member's process has crashed before its lease expires. A refused connection alone proves
 * nothing, because the address may be wrong or a firewall may reject connections to a live node. All of the
 * following are required:
 *
 * - The member's machine has closed an established link cleanly, and the member hasn't answered since. A live
 *   process resets the links that it drops, and closes one cleanly only when it leaves.
 * - The member's address refuses connections, or another incarnation answers there.
 * - The incarnation used to answer through the coordination store, which now reports it absent twice,
 *   {@link absenceGapMs} apart.
 * - If the store has several servers, members on two of them see the absence. A server that is cut off
 *   reports all clients of the other servers as absent.
 *
 * Between processes on one machine, the kernel answers for both the address and the store, so those two
 * suffice, even for a node that never had a link to the member. See {@link CrashDetector.hasExited}.
 *
 * The same evidence appears if only the node's thread has died, while its application still reads the near cache. So the
 * proof waits for `About.lingersMs`.
 *
 * Otherwise the lease decides. A member that answers through the store is alive, whatever happens at its
 * address.
 *
 * A member whose lease has expired may still be serving while cut off from the store. If no surviving node
 * saw its links close, it counts as dead after {@link lostMs} of uninterrupted refused connections and
 * absence from the store.
 */

import { EventEmitter } from "node:events";
import { backoff } from "../../base/backoff.ts";
import { type Runtime, sleep, type Timer } from "../../base/runtime.ts";
import type { Coordination, Presence } from "../../coordination/coordination.ts";
import { type Address, formatAddress } from "../../net/addresses.ts";
import type { LinkEvent, PeerAddress, PeerIdentity } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import { hasNoAddress } from "../../peers/return-calls.ts";
import type { Log } from "../../telemetry/log.ts";
import { LogThrottle } from "../../telemetry/log-throttle.ts";
import type { Links } from "../decisions/partitions.ts";
import { aboutOf, type Member } from "../partition-map/partition-map.ts";
import { PeerKind } from "../rpc/peer-kinds.ts";

/** The minimum gap between two probes that prove absence. Lets a store client reconnect after a broken connection. */
const absenceGapMs = 50;
/** Probes are repeated quickly, because one that the server sent to a dying connection is never answered. */
const probeEveryMs = 10;
const probeTimeoutMs = 400;
/** An inquiry without a result ends after this time. The next refused connection starts a new one. */
const inquiryMsMax = 500;
/**
 * Interval of the initial presence probes to a new member. It starts doubling after {@link firstProbesMax} failures.
 */
const firstProbeDelayMs = backoff({ firstMs: 250, maxMs: 60_000 });
/** The number of unanswered initial probes after which a warning is logged. */
const firstProbesMax = 4;
const warnEveryMs = 60_000;
/** How long a silent member must refuse connections and be absent from the store before it counts as dead. */
const lostMs = 120_000;
/**
 * The most that one check counts towards {@link lostMs}, because this node may have been paused since the previous one.
 */
const checkMsMax = 5_000;
/** When a process exits, the kernel closes all its connections within this time. */
const closeWindowMs = 1_000;
/** Interval of the probes to a member that has left the map. It doubles after each one. */
const formerMemberProbeDelayMs = backoff({ firstMs: 25, maxMs: Number.POSITIVE_INFINITY });
const proofsMax = 1_024;
const never = Number.NEGATIVE_INFINITY;

export interface CrashDetectorOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly clusterName: string;
  readonly coordination: Pick<Coordination, "name" | "seek" | "endpoint" | "mayLackPresence">;
  readonly peers: Pick<Peers, "handle" | "probe" | "requestPromise">;
  /** The address of this node's peer port. */
  readonly address: Address;
  /** Whether partitions on this node wait for that incarnation's peer lease to expire, unless it is proven dead. */
  isAwaited(incarnation: string): boolean;
}

export interface CrashDetectorEvents {
  /** A crash is proven. Repeated for every later refused connection. */
  dead: [peer: PeerIdentity];
}

/** The evidence collected about one peer. */
interface TrackedPeer {
  member: Member;
  /** Whether the peer has ever answered a presence probe through the store. */
  hasAnswered: boolean;
  /** When the peer's machine closed a connection cleanly. Reset when a link opens. */
  closedAtMs: number;
  /** When the link ended, and whether with a clean close. Undefined while a link is open. */
  linkEnd: { readonly atMs: number; isClean: boolean } | undefined;
  /** How the peer's address last rejected a connection; undefined while a link is open. */
  refusal: "refused" | "replaced" | undefined;
  isProbing: boolean;
  /** How long the peer has been missing from both its address and the store, and when that was last checked. */
  missedMs: number;
  checkedAtMs: number;
  /** The peer answered through the store although its address refused connections. */
  isSuspected: boolean;
  isDead: boolean;
  readonly logThrottle: LogThrottle;
}

export function presenceNameOf(clusterName: string, { incarnation }: PeerIdentity): string {
  return `${clusterName}-${incarnation}`;
}

export class CrashDetector extends EventEmitter<CrashDetectorEvents> {
  readonly #options: CrashDetectorOptions;
  /** The tracked peers, by incarnation. */
  readonly #known = new Map<string, TrackedPeer>();
  /** Incarnations whose processes are known to be dead. */
  readonly #proofs = new Set<string>();
  #stopped = false;

  constructor(options: CrashDetectorOptions) {
    super();
    this.#options = options;
    // A member on another server of the store asks whether an incarnation is present from here.
    options.peers.handle(PeerKind.presence, (request) => {
      const incarnation = request.payload.toString("utf8");
      const { server } = options.coordination.endpoint;
      if (!/^[\w-]{1,64}$/.test(incarnation)) {
        request.reply(Buffer.from(JSON.stringify({ presence: "unknown", server } satisfies PresenceReport)));
        return;
      }
      void this.#probePresence({ id: "", incarnation }).then((presence) => {
        request.reply(Buffer.from(JSON.stringify({ presence, server } satisfies PresenceReport)));
      });
    });
  }

  /** Must be called with every new map. `members` are the clients and the other members that may be alive. */
  setMembers(members: readonly Member[]): void {
    const incarnations = new Set(members.map(({ incarnation }) => incarnation));
    for (const [incarnation, known] of this.#known) {
      if (incarnations.has(incarnation)) continue;
      this.#known.delete(incarnation);
      void this.#probeFormerMember(known);
    }
    for (const member of members) {
      const known = this.#known.get(member.incarnation);
      if (known !== undefined) {
        known.member = member;
        continue;
      }
      const added = newTrackedPeer(member);
      this.#known.set(member.incarnation, added);
      void this.#awaitFirstPresence(added);
    }
  }

  linkEvent(peer: PeerAddress, event: LinkEvent): void {
    const known = this.#known.get(peer.incarnation);
    if (known === undefined) return;
    const nowMs = this.#options.runtime.monotonicMs();
    if (event === "down" || event === "up") known.missedMs = 0;
    if (event === "up") known.linkEnd = undefined;
    else if (event !== "closed")
      known.linkEnd ??= { atMs: nowMs, isClean: nowMs - known.closedAtMs <= closeWindowMs };
    else if (known.linkEnd !== undefined) known.linkEnd.isClean = true;
    if (event === "down") {
      // An older clean close belongs to another connection, which the link outlived.
      if (nowMs - known.closedAtMs > closeWindowMs) known.closedAtMs = never;
      return;
    }
    if (event === "up") {
      known.closedAtMs = never;
      known.refusal = undefined;
      known.isSuspected = false;
      return;
    }
    if (event === "closed") known.closedAtMs = nowMs;
    else known.refusal = event;
    if (known.refusal === undefined) return;
    if (known.isDead) this.#prove(peer);
    else if (!known.isProbing) void this.#checkForCrash(known);
  }

  /** One warning for each live member whose address refuses connections or leads to another node. */
  suspicions(): string[] {
    return [...this.#known.values()].filter(({ isSuspected }) => isSuspected).map(describe);
  }

  /**
   * Whether the silent member's address refuses connections and it is absent from the store. That is no proof
   * of death, but a paused process shows neither.
   */
  isMissing({ incarnation }: PeerIdentity): boolean {
    const known = this.#known.get(incarnation);
    // Another incarnation at its address may be the same process, fenced and about to rejoin.
    return known?.refusal === "refused" && known.missedMs > 0;
  }

  /**
   * How long ago the member's machine closed its links. Undefined if it hasn't, if one has opened since, or if the
   * member has never answered through the store.
   */
  closedForMs({ incarnation }: PeerIdentity): number | undefined {
    const { hasAnswered, linkEnd } = this.#known.get(incarnation) ?? {};
    return hasAnswered && linkEnd?.isClean ? this.#options.runtime.monotonicMs() - linkEnd.atMs : undefined;
  }

  linksOf(member: PeerIdentity): Links {
    if (this.closedForMs(member) !== undefined) return "closed";
    if (this.isMissing(member)) return "refused";
    return this.#known.get(member.incarnation)?.hasAnswered ? "silent" : undefined;
  }

  isDead({ incarnation }: Pick<PeerIdentity, "incarnation">): boolean {
    return this.#proofs.has(incarnation);
  }

  /**
   * Whether the kernel of this machine proves that the process has ended: the store reports it absent, and
   * its port, if it has one, refuses connections or now belongs to this node. Another incarnation on the port
   * is no proof, because it may be the same process, fenced and about to offer its data.
   */
  async hasExited(peer: PeerAddress & Pick<Member, "about">): Promise<boolean> {
    const { address, coordination, peers, clusterName } = this.#options;
    if (coordination.endpoint.isLocal !== true) return false;
    if ((await coordination.seek(presenceNameOf(clusterName, peer), probeTimeoutMs)) !== "absent")
      return false;
    const isReplaced = peer.host === address.host && peer.port === address.port;
    const hasPort = !hasNoAddress(peer);
    if (hasPort && !isReplaced && (await peers.probe(peer, probeTimeoutMs)) !== "refused") return false;
    await this.#awaitNearCacheExpiry(peer);
    if (!hasPort) return true;
    if (!this.#stopped && !this.isDead(peer)) this.#reportCrash(peer, isReplaced ? "replaced" : "refused");
    return true;
  }

  /** Once there are too many crash proofs, drops all but those of `members`, the partition map's members. */
  pruneProofs(members: readonly Member[]): void {
    if (this.#proofs.size > proofsMax) {
      const known = new Set(members.map((member) => member.incarnation));
      for (const incarnation of this.#proofs) if (!known.has(incarnation)) this.#proofs.delete(incarnation);
    }
  }

  /**
   * Whether to try {@link hasExited} on this peer. Excludes clients, which have no port at which to confirm
   * their absence from the store.
   */
  #isLocal(member: Member): boolean {
    return this.#options.coordination.endpoint.isLocal === true && !hasNoAddress(member);
  }

  /** Waits until the peer's application can no longer read its near cache. Call it once the evidence is complete. */
  async #awaitNearCacheExpiry(peer: Pick<Member, "about">): Promise<void> {
    const { lingersMs = 0 } = aboutOf(peer);
    if (lingersMs > 0) await sleep(this.#options.runtime, lingersMs);
  }

  #reportCrash(peer: PeerIdentity, proof: "refused" | "replaced"): void {
    const { id, incarnation } = peer;
    const known = this.#known.get(incarnation);
    if (known !== undefined) {
      known.isDead = true;
      known.isSuspected = false;
    }
    this.#options.log.warn(
      { event: "peer-process-gone", peer: id, incarnation, proof },
      `the process of ${id} is gone`,
    );
    this.#prove(peer);
  }

  #prove(peer: PeerIdentity): void {
    this.#proofs.add(peer.incarnation);
    this.emit("dead", peer);
  }

  stop(): void {
    this.#stopped = true;
    this.#known.clear();
  }

  /**
   * Probes a new member until it answers once. Absence is evidence only after that, because a node
   * without permission to subscribe never answers.
   */
  async #awaitFirstPresence(known: TrackedPeer): Promise<void> {
    const { coordination, log, clusterName, runtime } = this.#options;
    const { id, incarnation } = known.member;
    const isCurrent = (): boolean => !this.#stopped && this.#known.get(incarnation) === known;
    for (let attempts = 1; isCurrent(); attempts++) {
      const presence = await coordination.seek(presenceNameOf(clusterName, known.member), probeTimeoutMs);
      if (presence === "present") {
        known.hasAnswered = true;
        return;
      }
      if (presence === "absent" && this.#isLocal(known.member) && (await this.hasExited(known.member)))
        return;
      if (attempts === firstProbesMax && isCurrent() && known.member.dead === "") {
        const message = `${id} can't be probed through ${coordination.name}: a crash will be detected only when its lease expires`;
        log.warn({ event: "presence-unknown", member: id }, message);
      }
      // Retry quickly at first: the member may just be busy starting, and until it answers, only its lease
      // would reveal a crash.
      await sleep(runtime, firstProbeDelayMs(Math.max(attempts - firstProbesMax, 0)));
    }
  }

  /**
   * Keeps probing a member that another node has declared dead before this one had its own proof. It has left the map,
   * so no link reports on its address any more.
   */
  async #probeFormerMember(known: TrackedPeer): Promise<void> {
    const { peers, runtime } = this.#options;
    const { member } = known;
    for (let probes = 0; !this.#stopped && this.#isAwaited(member); probes++) {
      const found = await peers.probe(member, probeTimeoutMs);
      known.refusal = found === "refused" || found === "replaced" ? found : undefined;
      if (found === "alive") known.closedAtMs = never;
      if (known.refusal !== undefined && !known.isProbing) await this.#checkForCrash(known);
      await sleep(runtime, formerMemberProbeDelayMs(probes));
    }
  }

  async #checkForCrash(known: TrackedPeer): Promise<void> {
    const { member } = known;
    known.isProbing = true;
    if (this.#isLocal(member) && (await this.hasExited(member))) {
      known.isProbing = false;
      return;
    }
    const askedAtMs = this.#options.runtime.monotonicMs();
    const presence = await this.#probePresence(member);
    // A member that answers after closing a link simply no longer needed that link.
    if (presence === "present" && known.closedAtMs <= askedAtMs) known.closedAtMs = never;
    this.#countMissed(known, presence);
    const isProvenDead = (): boolean =>
      known.refusal !== undefined &&
      ((known.hasAnswered && known.closedAtMs !== never) || known.missedMs >= lostMs);
    const isMissed = presence === "absent" || known.missedMs >= lostMs;
    const isDead = isMissed && isProvenDead() && (await this.#isAbsentElsewhere(member));
    if (isDead) await this.#awaitNearCacheExpiry(member);
    known.isProbing = false;
    // A link may have been opened meanwhile.
    if (this.#stopped || known.refusal === undefined) return;
    if (presence === "present") this.#suspect(known, known.refusal);
    const isTracked = this.#known.get(member.incarnation) === known || this.#isAwaited(member);
    if (isDead && isProvenDead() && isTracked) this.#reportCrash(member, known.refusal);
  }

  #isAwaited(peer: PeerIdentity): boolean {
    return !this.isDead(peer) && this.#options.isAwaited(peer.incarnation);
  }

  #countMissed(known: TrackedPeer, presence: Presence): void {
    const nowMs = this.#options.runtime.monotonicMs();
    const sinceMs = Math.min(nowMs - known.checkedAtMs, checkMsMax);
    // A silent member that could reach the store would find its record marked dead, and rejoin.
    const isUnknowable = presence === "unknown" && this.#options.coordination.mayLackPresence === true;
    const isMissed =
      (presence === "absent" || isUnknowable) &&
      known.refusal !== undefined &&
      known.member.dead === "silent";
    known.missedMs = isMissed ? known.missedMs + sinceMs : 0;
    known.checkedAtMs = nowMs;
  }

  /** Probes the peer through the store. `absent` requires two such results, {@link absenceGapMs} apart. */
  #probePresence(peer: PeerIdentity): Promise<Presence> {
    const { coordination, clusterName, runtime } = this.#options;
    const name = presenceNameOf(clusterName, peer);
    const startedAtMs = runtime.monotonicMs();
    return new Promise((resolve) => {
      let timer: Timer | undefined;
      let missedSinceMs = Number.POSITIVE_INFINITY;
      const end = (presence: Presence): void => {
        timer?.cancel();
        timer = undefined;
        resolve(presence);
      };
      const ask = (): void => {
        const sentAtMs = runtime.monotonicMs();
        if (this.#stopped || sentAtMs - startedAtMs > inquiryMsMax) {
          end("unknown");
          return;
        }
        timer = runtime.after(probeEveryMs, ask);
        void coordination.seek(name, probeTimeoutMs).then((presence) => {
          if (presence === "present") end("present");
          if (presence !== "absent") return;
          missedSinceMs = Math.min(missedSinceMs, sentAtMs);
          if (sentAtMs - missedSinceMs >= absenceGapMs) end("absent");
        });
      };
      ask();
    });
  }

  /** Whether a member on another server of the store confirms the absence, and no member sees the process. */
  async #isAbsentElsewhere({ incarnation }: PeerIdentity): Promise<boolean> {
    const { coordination, peers } = this.#options;
    const { isOnly, server } = coordination.endpoint;
    if (isOnly) return true;
    const others = [...this.#known.values()].filter((known) => known.refusal === undefined && !known.isDead);
    const question = Buffer.from(incarnation);
    const reports = await Promise.all(
      others.map(async ({ member }): Promise<PresenceReport> => {
        try {
          const answer = await peers.requestPromise(member, PeerKind.presence, question, probeTimeoutMs);
          return JSON.parse(answer.toString("utf8")) as PresenceReport;
        } catch {
          // An unreachable observer is no evidence either way.
          return { presence: "unknown", server };
        }
      }),
    );
    if (reports.some(({ presence }) => presence === "present")) return false;
    return reports.some((report) => report.presence === "absent" && report.server !== server);
  }

  #suspect(known: TrackedPeer, refusal: "refused" | "replaced"): void {
    if (hasNoAddress(known.member)) return;
    const { log, runtime } = this.#options;
    known.isSuspected = true;
    if (known.logThrottle.admit(runtime.monotonicMs()) === 0) return;
    const { id } = known.member;
    const address = formatAddress(known.member);
    log.warn({ event: "address-suspected", member: id, address, found: refusal }, describe(known));
  }
}

interface PresenceReport {
  readonly presence: Presence;
  /** The store server through which the probe was made. */
  readonly server: string;
}

function describe({ member, refusal }: TrackedPeer): string {
  const found = refusal === "replaced" ? "another node answers" : "nothing is listening";
  return `${member.id} is alive, but ${found} at its advertised address ${formatAddress(member)}: check its --advertise and any firewalls between the nodes`;
}

function newTrackedPeer(member: Member): TrackedPeer {
  return {
    member,
    hasAnswered: false,
    closedAtMs: never,
    linkEnd: undefined,
    // A client has no address to refuse connections, so its closed connections have to suffice.
    refusal: hasNoAddress(member) ? "refused" : undefined,
    isProbing: false,
    missedMs: 0,
    checkedAtMs: never,
    isSuspected: false,
    isDead: false,
    logThrottle: new LogThrottle(warnEveryMs),
  };
}
