/**
 * Decides whether a node that isn't a member may coordinate, declare deaths or found a cluster. It must be able to when
 * all members have died. But members that have lost the store look the same, so a laptop with production's database URL
 * could take the cluster during a short outage.
 *
 * A node that sees members renew while it fails the two-way check with all of them is therefore an *outsider*, and may do
 * none of this until it has passed the check.
 */
import { type Runtime, sleep } from "../../base/runtime.ts";
import type { NodeConfig } from "../../config/config.ts";
import type { Coordination } from "../../coordination/coordination.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Log } from "../../telemetry/log.ts";
import { isSameProcess } from "../membership/incarnation.ts";
import type { Membership } from "../membership/membership.ts";
import type { Removals } from "../membership/removals.ts";
import { watchRenewals } from "../membership/renewals.ts";
import type { DiskReport } from "../partition-map/disks.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import { holds, livingMembers, type Member, memberOf } from "../partition-map/partition-map.ts";
import { returnsAsOneOf, unavailableIn } from "../partition-map/unavailable.ts";
import { askForLease } from "../recovery/last-map-wire.ts";
import type { Connectivity } from "./connectivity.ts";

/** One renewal could be the last of a member that has just crashed, delivered late. */
const renewalsMin = 2;
const roundsPerHeartbeat = 4;
/** After this long without a renewal by the members, outsiders that outnumber them may check each other instead. */
const absenceMs = 120_000;

/** The running members that a node has failed to reach. */
interface Unreached {
  readonly members: readonly Member[];
  /** When it last saw one of them renew. */
  readonly seenAtMs: number;
  /** The most machines that they ran on. `members` shrinks while they stop one by one. */
  readonly machinesMax: number;
}

/** What a node remembers from one attempt to join to the next. */
export interface JoinHistory {
  /** Set while the node is an outsider. */
  unreached?: Unreached | undefined;
}

export interface CandidacyOptions {
  readonly config: Pick<NodeConfig, "role" | "heartbeatMs" | "leaseMs">;
  readonly coordination: Pick<Coordination, "endpoint">;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly peers: Pick<Peers, "self" | "requestPromise">;
  readonly membership: Membership;
  readonly mapStore: Pick<MapStore, "map">;
  readonly connectivity: Connectivity;
  readonly removals: Pick<Removals, "includes">;
  /** Absent if the node makes only one attempt. */
  readonly joinHistory?: JoinHistory | undefined;
  offer(): DiskReport | undefined;
  /** The process is known to be dead. */
  isDead(member: Member): boolean;
}

type Outcome = "passed" | "failed" | "undecided";

export class Candidacy {
  /** This node has left the cluster to others, and hasn't been admitted since. */
  hasYielded = false;
  readonly #options: CandidacyOptions;
  readonly #history: JoinHistory;
  /** Whether a member has renewed since the last failed check. */
  #hasRenewed: (() => boolean) | undefined;
  #renewals = 0;
  #wasMember = false;
  #isRunning = false;
  #isStopped = false;

  constructor(options: CandidacyOptions) {
    this.#options = options;
    this.#history = options.joinHistory ?? {};
  }

  get isOutsider(): boolean {
    const members = this.#history.unreached?.members;
    if (members === undefined) return false;
    const { coordination, mapStore, offer, removals } = this.#options;
    // A node with the data that the cluster waits for has a better claim than any member without it.
    if (returnsAsOneOf(unavailableIn(mapStore.map).holders, offer())) return false;
    const mayInherit = (this.#wasMember && !this.hasYielded) || coordination.endpoint.isLocal === true;
    return !members.every((member) => removals.includes(member) || (mayInherit && this.#hasEnded(member)));
  }

  /** Why this node is an outsider, and what an operator can do; empty if it isn't one. */
  get problem(): string {
    if (!this.isOutsider) return "";
    const { connectivity, membership, removals } = this.#options;
    const member = this.#history.unreached!.members.find((one) => !removals.includes(one))!;
    const { self } = membership;
    return (
      `${self.id} has seen running members that it has no two-way connection with, so it won't take over the cluster. ` +
      `${connectivity.advice(self, member)}. If the members have stopped for good, restart ${self.id}.`
    );
  }

  /** Checks the members until this node is one. Call it when the node has registered, and when it is fenced. */
  async watch(): Promise<void> {
    if (this.#isRunning || this.#options.config.role === "client") return;
    this.#isRunning = true;
    // An ordinary join is over before the first round.
    while (await this.#waitForRound()) await this.#round();
    this.#isRunning = false;
  }

  /** For an attempt that fails before it has registered: finds out what the next attempt must know. */
  async assess(): Promise<void> {
    const { config, joinHistory, runtime } = this.#options;
    if (joinHistory === undefined) return;
    const untilMs = runtime.monotonicMs() + 2 * config.leaseMs;
    while (!this.isOutsider && runtime.monotonicMs() < untilMs) {
      const members = this.#members();
      if (members.length === 0 || (await this.#answering(members)).length > 0) return;
      this.#record("failed");
      if (!(await this.#waitForRound())) return;
    }
  }

  admitted(): void {
    this.#wasMember = true;
    this.hasYielded = false;
    this.#record("passed");
  }

  yieldTo(members: readonly Member[]): void {
    this.hasYielded = true;
    this.exclude(members);
  }

  /** Makes this node an outsider, because these members are running and out of reach. */
  exclude(members: readonly Member[]): void {
    const { log, runtime } = this.#options;
    const wasOutsider = this.isOutsider;
    const machinesMax = Math.max(countMachines(members), this.#history.unreached?.machinesMax ?? 0);
    this.#history.unreached = { members, seenAtMs: runtime.monotonicMs(), machinesMax };
    if (!wasOutsider && this.isOutsider)
      log.error({ event: "outsider", members: members.map(({ id }) => id) }, this.problem);
  }

  stop(): void {
    this.#isStopped = true;
  }

  get #isJoining(): boolean {
    const { mapStore, peers } = this.#options;
    return !this.#isStopped && memberOf(mapStore.map, peers.self.id)?.incarnation !== peers.self.incarnation;
  }

  /** Returns false if no more rounds are needed. */
  async #waitForRound(): Promise<boolean> {
    const { config, runtime } = this.#options;
    await sleep(runtime, config.heartbeatMs / (this.isOutsider ? 1 : roundsPerHeartbeat));
    return this.#isJoining;
  }

  async #round(): Promise<void> {
    const outcome = await this.#check([...this.#members(), ...this.#substitutes()]);
    if (this.#isJoining) this.#record(outcome);
  }

  #record(outcome: Outcome): void {
    if (outcome === "passed") {
      this.#history.unreached = undefined;
      this.#hasRenewed = undefined;
      this.#renewals = 0;
    } else if (outcome === "failed") {
      const members = this.#members();
      if (members.length > 0 && this.#hasRenewed?.() === true && ++this.#renewals >= renewalsMin)
        this.exclude(members);
      this.#hasRenewed = watchRenewals(this.#options.membership.view, members);
    }
  }

  /** The other live members. After yielding, those without data don't count, because they are about to yield too. */
  #members(): Member[] {
    const { mapStore, membership } = this.#options;
    const { map } = mapStore;
    return livingMembers(map).filter(
      (member) =>
        !isSameProcess(member.incarnation, membership.self.incarnation) &&
        !membership.isGone(member) &&
        (!this.hasYielded || map.assignments.some((assignment) => holds(assignment, member.id))),
    );
  }

  /**
   * Joining nodes on other machines, once the members are gone, if they run on more machines than the members did. So a
   * fleet can succeed a laptop, but two laptops can't succeed a fleet.
   */
  #substitutes(): Member[] {
    const { membership, runtime } = this.#options;
    const { unreached } = this.#history;
    if (unreached === undefined) return [];
    const isLongAgo = runtime.monotonicMs() - unreached.seenAtMs >= absenceMs;
    const isGone = (member: Member): boolean =>
      this.#hasEnded(member) || (isLongAgo && membership.leaseRanOut(member));
    if (!unreached.members.every(isGone)) return [];
    const joining = membership.living().filter((node) => !membership.leaseRanOut(node));
    if (countMachines(joining) <= unreached.machinesMax) return [];
    return joining.filter(({ host }) => host !== membership.self.host);
  }

  #hasEnded(member: Member): boolean {
    const { isDead, membership } = this.#options;
    return membership.seemsGone(member) || isDead(member);
  }

  /** Asks one of the nodes that answer to check this one. */
  async #check(nodes: readonly Member[]): Promise<Outcome> {
    const { connectivity, membership, peers, runtime } = this.#options;
    const answering = await this.#answering(nodes);
    if (answering.length === 0) return "failed";
    const witness = answering[Math.floor(runtime.random() * answering.length)]!;
    return await connectivity.checkFrom(witness, { ...membership.self, ...peers.self }).then(
      (why) => (why === "" ? "passed" : "failed"),
      () => "undecided",
    );
  }

  async #answering(nodes: readonly Member[]): Promise<Member[]> {
    const { config, peers } = this.#options;
    const answers = await Promise.all(nodes.map((node) => askForLease(peers, node, config.leaseMs / 4)));
    return nodes.filter((_, i) => answers[i] !== undefined);
  }
}

function countMachines(nodes: readonly Member[]): number {
  return new Set(nodes.map(({ host }) => host)).size;
}
