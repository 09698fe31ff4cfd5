/** Checks a joining node's connections with the members, and keeps the evidence for {@link decideEligibility}. */
import { sleep } from "../../base/runtime.ts";
import type { About } from "../../config/release.ts";
import { isSlow, slowReason } from "../coordinator/connectivity.ts";
import { provisionalMarkOf } from "../decisions/claimants.ts";
import {
  countMachines,
  decideEligibility,
  type Eligibility,
  type EligibilityFacts,
} from "../decisions/eligibility.ts";
import { isSameProcess } from "../membership/incarnation.ts";
import type { RemovedMembers } from "../membership/removed-members.ts";
import { watchRenewals } from "../membership/renewals.ts";
import { aboutOf, holds, includes, livingMembers, type Member } from "../partition-map/partition-map.ts";
import { hasDataOfAny, unavailableIn } from "../partition-map/unavailable.ts";
import { askIfLeased } from "../recovery/last-map-wire.ts";
import type { Context } from "./context.ts";

/** The renewals that prove unreachable members to be running. A single one could be a crashed member's, seen late. */
const renewalsMin = 2;
const roundsPerHeartbeat = 4;
/** The number of random nodes that one round asks. */
const sampleSize = 3;
/** Slow checks count as failed after this many leases, because a proxy may accept connections that lead nowhere. */
const slowLeasesMax = 10;
/** Up to this age, a provisional cluster counts as recent. */
const recentMs = 300_000;

/** The running members that a node has failed to reach, and when one of them last renewed. */
interface Unreached extends Pick<EligibilityFacts, "memberMachines" | "provisional"> {
  readonly members: readonly Member[];
  readonly seenAtMs: number;
  /** The members seen to have left or crashed. Kept because a coordinator turns deleted records into death records. */
  readonly ended: Set<Member>;
}

/** The evidence about unreachable members that a node keeps across its attempts to join. */
export interface JoinHistory {
  unreached?: Unreached | undefined;
  outsider?: About["outsider"];
}

export class Candidacy {
  /** Whether this node has yielded the cluster to other nodes, and hasn't been admitted since. */
  hasYielded = false;
  isStopped = false;
  /** Why a coordinator has refused this node; empty if none has. */
  refusal = "";
  readonly #context: Context;
  readonly #removedMembers: RemovedMembers;
  readonly #history: JoinHistory;
  /** Whether a member has renewed since the last failed check. */
  #hasRenewed: (() => boolean) | undefined;
  #renewals = 0;
  /** The reason of the last check, and since when checks have been slow; undefined unless it was. */
  #slow: { readonly why: string; readonly sinceMs: number } | undefined;
  #wasMember = false;
  #isWatching = false;

  constructor(context: Context, removedMembers: RemovedMembers, history: JoinHistory = {}) {
    this.#context = context;
    this.#removedMembers = removedMembers;
    this.#history = history;
  }

  get isOutsider(): boolean {
    return ["outsider", "majority"].includes(this.#eligibility());
  }

  /** Why this node is an outsider, and what an operator can do; empty if it isn't one. */
  get problem(): string {
    if (!this.isOutsider) return "";
    const member = this.#history.unreached!.members.find((one) => !this.#removedMembers.includes(one))!;
    const { self } = this.#context.membership;
    const advice = this.#slow?.why.replace(/^t/, "T") ?? this.#context.connectivity.advice(self, member);
    return (
      `${self.id} has seen running members that it has no two-way connection with, so it can't join them. ` +
      `${advice}. If this persists after the members have stopped, restart ${self.id}.`
    );
  }

  /** Repeats the two-way check until this node is admitted. Call it after registering, and when the node is fenced. */
  async watch(): Promise<void> {
    if (this.#isWatching || this.#context.config.role === "client") return;
    this.#isWatching = true;
    // Wait before the first check, so that an ordinary join finishes without one.
    while (await this.#waitForRound()) await this.#check();
    this.#isWatching = false;
  }

  /** Collects evidence of unreachable members for the next join attempt, when this one fails before registering. */
  async assess(): Promise<void> {
    const { config, runtime } = this.#context;
    const untilMs = runtime.monotonicMs() + 2 * config.leaseMs;
    while (!this.isOutsider && runtime.monotonicMs() < untilMs) {
      const members = this.#members();
      if (members.length === 0 || (await this.#answering(members)).length > 0) return;
      this.#noteFailedCheck();
      if (!(await this.#waitForRound())) return;
    }
  }

  /**
   * Updates {@link refusal}. Must be called when member records have changed. Refusals are ignored once this node is
   * admitted, because a former coordinator's record may have an outdated one.
   */
  reviewRefusals(): void {
    const { log, mapStore, membership } = this.#context;
    const reports = includes(mapStore.map, membership.self) ? [] : membership.reports();
    const refusals = reports.flatMap((report) => report.refusals);
    const why = refusals.find((one) => one.incarnation === membership.self.incarnation)?.why ?? "";
    if (why !== "" && why !== this.refusal) log.error({ event: "join-refused" }, why);
    this.refusal = why;
  }

  admitted(): void {
    const { mapStore, membership, runtime } = this.#context;
    const { outsider, unreached } = this.#history;
    const { id, host } = livingMembers(mapStore.map)[0] ?? {};
    // Processes on a provisional founder's machine copy its `about.outsider`, in case they outlive the founder.
    if (id !== membership.self.id)
      this.#announceOutsider(host === membership.self.host ? provisionalMarkOf(mapStore.map) : undefined);
    else if (this.#eligibility() === "provisional")
      this.#announceOutsider({ ...outsider!, foundedAtMs: runtime.wallMs() });
    else if (unreached !== undefined) this.#announceOutsider(undefined);
    this.#wasMember = true;
    this.hasYielded = false;
    this.#forgetUnreached();
  }

  /** Makes this node an outsider, because these members are running and out of reach. */
  becomeOutsider(members: readonly Member[]): void {
    const { log, mapStore, runtime } = this.#context;
    const wasOutsider = this.isOutsider;
    const { outsider, unreached } = this.#history;
    const sinceMs = outsider?.sinceMs ?? runtime.wallMs();
    const foundedAtMs = this.hasYielded ? undefined : provisionalMarkOf(mapStore.map)?.foundedAtMs;
    const isRecent =
      (unreached === undefined || unreached.provisional === "recent") &&
      sinceMs - (foundedAtMs ?? 0) < recentMs;
    const isNewCluster = foundedAtMs !== undefined && unreached?.provisional === undefined;
    this.#history.unreached = {
      ...{ members, seenAtMs: runtime.monotonicMs(), ended: new Set() },
      memberMachines: Math.max(countMachines(members), isNewCluster ? 0 : (unreached?.memberMachines ?? 0)),
      provisional: foundedAtMs === undefined ? undefined : isRecent ? "recent" : "older",
    };
    this.#announceOutsider({ sinceMs });
    if (!wasOutsider && this.isOutsider)
      log.error({ event: "outsider", members: members.map(({ id }) => id) }, this.problem);
  }

  #eligibility(): Eligibility {
    const { unreached } = this.#history;
    if (unreached === undefined) return "candidate";
    const { coordination, crashDetector, mapStore, membership, offer, runtime } = this.#context;
    const report = offer.report(this.hasYielded);
    return decideEligibility(mapStore.map, membership.self, {
      ...unreached,
      unreached: unreached.members.map((member) => {
        if (this.#removedMembers.includes(member)) return "removed";
        if (membership.seemsGone(member) || crashDetector.isDead(member)) unreached.ended.add(member);
        if (unreached.ended.has(member)) return "ended";
        return membership.isGone(member) || membership.hasLeaseExpired(member) ? "silent" : "running";
      }),
      quietMs: runtime.monotonicMs() - unreached.seenAtMs,
      // Other applicants found the cluster themselves, and this node must not race them on their strength.
      applicantMachines: countMachines([
        membership.self,
        ...this.#running().filter((node) => aboutOf(node).outsider),
      ]),
      hasAwaitedData: hasDataOfAny(unavailableIn(mapStore.map).holders, report),
      isInsider:
        (this.#wasMember && !this.hasYielded) ||
        report?.folder !== undefined ||
        coordination.endpoint.isLocal === true,
    });
  }

  #announceOutsider(outsider: About["outsider"]): void {
    const { membership } = this.#context;
    if (JSON.stringify(outsider) === JSON.stringify(this.#history.outsider)) return;
    this.#history.outsider = outsider;
    void membership.announce({ about: { ...aboutOf(membership.self), outsider } });
  }

  get #isJoining(): boolean {
    return !this.isStopped && !includes(this.#context.mapStore.map, this.#context.peers.self);
  }

  /** Sleeps until the next round of checks, and returns whether this node is still joining. */
  async #waitForRound(): Promise<boolean> {
    const { config, runtime } = this.#context;
    const isUrgent = !this.isOutsider && this.#slow === undefined;
    await sleep(runtime, config.heartbeatMs / (isUrgent ? roundsPerHeartbeat : 1));
    return this.#isJoining;
  }

  /** Asks a sample of the nodes, and has one that answers run the two-way check on this one. */
  async #check(): Promise<void> {
    const { config, connectivity, membership, peers, runtime } = this.#context;
    const self = { ...membership.self, ...peers.self };
    const others = this.#eligibility() === "majority" ? this.#running() : [];
    const asked = [this.#members(), others.filter((one) => one.host !== self.host)].flatMap((nodes) =>
      this.#sample(nodes, sampleSize),
    );
    const [observer] = this.#sample(await this.#answering(asked), 1);
    const connected = asked.find((node) => peers.isConnected(node));
    const silence = connected === undefined ? "no answer" : slowReason(connected);
    const why = observer ? await connectivity.checkFrom(observer, self).catch(() => undefined) : silence;
    if (!this.#isJoining || why === undefined) return;
    const nowMs = runtime.monotonicMs();
    this.#slow = isSlow(why) ? { why, sinceMs: this.#slow?.sinceMs ?? nowMs } : undefined;
    if (this.#slow !== undefined && nowMs - this.#slow.sinceMs < slowLeasesMax * config.leaseMs) return;
    if (why !== "") return this.#noteFailedCheck();
    this.#announceOutsider(undefined);
    this.#forgetUnreached();
  }

  /** Removes up to `count` random elements from `nodes`, and returns them. */
  #sample(nodes: Member[], count: number): Member[] {
    const take = (): Member => nodes.splice(Math.floor(this.#context.runtime.random() * nodes.length), 1)[0]!;
    return Array.from({ length: Math.min(count, nodes.length) }, take);
  }

  #noteFailedCheck(): void {
    const members = this.#members();
    if (members.length > 0 && this.#hasRenewed?.() && ++this.#renewals >= renewalsMin)
      this.becomeOutsider(members);
    this.#hasRenewed = watchRenewals(this.#context.membership.view, members);
  }

  #forgetUnreached(): void {
    this.#history.unreached = undefined;
    this.#slow = undefined;
    this.#hasRenewed = undefined;
    this.#renewals = 0;
  }

  /** The other live members. After this node has yielded, those that are about to yield too don't count. */
  #members(): Member[] {
    const { mapStore, membership } = this.#context;
    const { map } = mapStore;
    return livingMembers(map).filter(
      (member) =>
        !isSameProcess(member.incarnation, membership.self.incarnation) &&
        !membership.isGone(member) &&
        (!this.hasYielded ||
          (!provisionalMarkOf(map) && map.assignments.some((one) => holds(one, member.id)))),
    );
  }

  #running(): Member[] {
    const { membership } = this.#context;
    return membership.living().filter((node) => !membership.hasLeaseExpired(node));
  }

  async #answering(nodes: readonly Member[]): Promise<Member[]> {
    const { config, peers } = this.#context;
    const answers = await Promise.all(nodes.map((node) => askIfLeased(peers, node, config.leaseMs / 4)));
    return nodes.filter((_, i) => answers[i] !== undefined);
  }
}
