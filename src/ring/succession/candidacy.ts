/** Checks a joining node's connections with the members, and keeps the evidence for {@link decideEligibility}. */
import { sleep } from "../../base/runtime.ts";
import type { About } from "../../config/release.ts";
import { provisionalOf } from "../decisions/claimants.ts";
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
import { returnsAsOneOf, unavailableIn } from "../partition-map/unavailable.ts";
import { askForLease } from "../recovery/last-map-wire.ts";
import type { Context } from "./context.ts";

/** One renewal could be the last of a member that has just crashed, delivered late. */
const renewalsMin = 2;
const roundsPerHeartbeat = 4;
/** Up to this age, a provisional cluster counts as recent. */
const recentMs = 300_000;

/** The running members that a node has failed to reach, and when one of them last renewed. */
interface Unreached extends Pick<EligibilityFacts, "memberMachines" | "provisional"> {
  readonly members: readonly Member[];
  readonly seenAtMs: number;
  /** Remembered, because the next coordinator overwrites a deleted record with a death record. */
  readonly ended: Set<Member>;
}

/** What a node remembers from one attempt to join to the next. */
export interface JoinHistory {
  unreached?: Unreached | undefined;
  outsider?: About["outsider"];
}

export class Candidacy {
  /** This node has left the cluster to others, and hasn't been admitted since. */
  hasYielded = false;
  isStopped = false;
  /** Why a coordinator has refused this node; empty if none has. */
  refusal = "";
  readonly #context: Context;
  readonly #removals: RemovedMembers;
  readonly #history: JoinHistory;
  /** Whether a member has renewed since the last failed check. */
  #hasRenewed: (() => boolean) | undefined;
  #renewals = 0;
  #wasMember = false;
  #isWatching = false;

  constructor(context: Context, removals: RemovedMembers, history: JoinHistory = {}) {
    this.#context = context;
    this.#removals = removals;
    this.#history = history;
  }

  get isOutsider(): boolean {
    return ["outsider", "majority"].includes(this.#eligibility());
  }

  /** Why this node is an outsider, and what an operator can do; empty if it isn't one. */
  get problem(): string {
    if (!this.isOutsider) return "";
    const member = this.#history.unreached!.members.find((one) => !this.#removals.includes(one))!;
    const { self } = this.#context.membership;
    return (
      `${self.id} has seen running members that it has no two-way connection with, so it can't join them. ` +
      `${this.#context.connectivity.advice(self, member)}. If this persists after the members have stopped, restart ${self.id}.`
    );
  }

  /** Checks the members until this node is one. Call it when the node has registered, and when it is fenced. */
  async watch(): Promise<void> {
    if (this.#isWatching || this.#context.config.role === "client") return;
    this.#isWatching = true;
    // An ordinary join is over before the first round.
    while (await this.#waitForRound()) await this.#check();
    this.#isWatching = false;
  }

  /** Collects the evidence for the next attempt, when this one fails before the node has registered. */
  async assess(): Promise<void> {
    const { config, runtime } = this.#context;
    const untilMs = runtime.monotonicMs() + 2 * config.leaseMs;
    while (!this.isOutsider && runtime.monotonicMs() < untilMs) {
      const members = this.#members();
      if (members.length === 0 || (await this.#answering(members)).length > 0) return;
      this.#failed();
      if (!(await this.#waitForRound())) return;
    }
  }

  /** Must be called when member records have changed. A former coordinator's may have an outdated refusal. */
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
    // Processes on a provisional founder's machine inherit its mark, in case they outlive it.
    if (id !== membership.self.id)
      this.#mark(host === membership.self.host ? provisionalOf(mapStore.map) : undefined);
    else if (this.#eligibility() === "provisional")
      this.#mark({ ...outsider!, foundedAtMs: runtime.wallMs() });
    else if (unreached !== undefined) this.#mark(undefined);
    this.#wasMember = true;
    this.hasYielded = false;
    this.#forget();
  }

  /** Makes this node an outsider, because these members are running and out of reach. */
  exclude(members: readonly Member[]): void {
    const { log, mapStore, runtime } = this.#context;
    const wasOutsider = this.isOutsider;
    const { outsider, unreached } = this.#history;
    const sinceMs = outsider?.sinceMs ?? runtime.wallMs();
    const foundedAtMs = this.hasYielded ? undefined : provisionalOf(mapStore.map)?.foundedAtMs;
    const isRecent =
      (unreached === undefined || unreached.provisional === "recent") &&
      sinceMs - (foundedAtMs ?? 0) < recentMs;
    const isNewCluster = foundedAtMs !== undefined && unreached?.provisional === undefined;
    this.#history.unreached = {
      ...{ members, seenAtMs: runtime.monotonicMs(), ended: new Set() },
      memberMachines: Math.max(countMachines(members), isNewCluster ? 0 : (unreached?.memberMachines ?? 0)),
      provisional: foundedAtMs === undefined ? undefined : isRecent ? "recent" : "older",
    };
    this.#mark({ sinceMs });
    if (!wasOutsider && this.isOutsider)
      log.error({ event: "outsider", members: members.map(({ id }) => id) }, this.problem);
  }

  #eligibility(): Eligibility {
    const { unreached } = this.#history;
    if (unreached === undefined) return "candidate";
    const { coordination, crashDetector, mapStore, membership, offer, runtime } = this.#context;
    const report = offer();
    return decideEligibility(mapStore.map, membership.self, {
      ...unreached,
      unreached: unreached.members.map((member) => {
        if (this.#removals.includes(member)) return "removed";
        if (membership.seemsGone(member) || crashDetector.isDead(member)) unreached.ended.add(member);
        if (unreached.ended.has(member)) return "ended";
        return membership.isGone(member) || membership.leaseRanOut(member) ? "silent" : "running";
      }),
      quietMs: runtime.monotonicMs() - unreached.seenAtMs,
      applicantMachines: countMachines(this.#running()),
      hasAwaitedData: returnsAsOneOf(unavailableIn(mapStore.map).holders, report),
      isInsider:
        (this.#wasMember && !this.hasYielded) ||
        report?.folder !== undefined ||
        coordination.endpoint.isLocal === true,
    });
  }

  #mark(outsider: About["outsider"]): void {
    const { membership } = this.#context;
    if (JSON.stringify(outsider) === JSON.stringify(this.#history.outsider)) return;
    this.#history.outsider = outsider;
    void membership.announce({ about: { ...aboutOf(membership.self), outsider } });
  }

  get #isJoining(): boolean {
    return !this.isStopped && !includes(this.#context.mapStore.map, this.#context.peers.self);
  }

  /** Returns false if no more rounds are needed. */
  async #waitForRound(): Promise<boolean> {
    const { config, runtime } = this.#context;
    await sleep(runtime, config.heartbeatMs / (this.isOutsider ? 1 : roundsPerHeartbeat));
    return this.#isJoining;
  }

  /** Asks one of the nodes that answer to run the two-way check on this one. */
  async #check(): Promise<void> {
    const { connectivity, membership, peers, runtime } = this.#context;
    const self = { ...membership.self, ...peers.self };
    const others = this.#eligibility() === "majority" ? this.#running() : [];
    const nodes = await this.#answering([
      ...this.#members(),
      ...others.filter((one) => one.host !== self.host),
    ]);
    const witness = nodes.length === 0 ? undefined : nodes[Math.floor(runtime.random() * nodes.length)];
    const why = witness ? await connectivity.checkFrom(witness, self).catch(() => undefined) : "no answer";
    if (!this.#isJoining || why === undefined) return;
    if (why !== "") return this.#failed();
    this.#mark(undefined);
    this.#forget();
  }

  #failed(): void {
    const members = this.#members();
    if (members.length > 0 && this.#hasRenewed?.() && ++this.#renewals >= renewalsMin) this.exclude(members);
    this.#hasRenewed = watchRenewals(this.#context.membership.view, members);
  }

  #forget(): void {
    this.#history.unreached = undefined;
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
        (!this.hasYielded || (!provisionalOf(map) && map.assignments.some((one) => holds(one, member.id)))),
    );
  }

  #running(): Member[] {
    const { membership } = this.#context;
    return membership.living().filter((node) => !membership.leaseRanOut(node));
  }

  async #answering(nodes: readonly Member[]): Promise<Member[]> {
    const { config, peers } = this.#context;
    const answers = await Promise.all(nodes.map((node) => askForLease(peers, node, config.leaseMs / 4)));
    return nodes.filter((_, i) => answers[i] !== undefined);
  }
}
