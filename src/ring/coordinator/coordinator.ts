/**
 * The coordinator detects dead members and plans partition maps. It is the member that wins the {@link LeaderElection}.
 * Maps are published by compare-and-set, and a member is declared dead only by a compare-and-set on its own record.
 */

import { messageOf } from "../../base/errors.ts";
import type { Timer } from "../../base/runtime.ts";
import type { Role } from "../../config/config.ts";
import type { Bucket } from "../../coordination/coordination.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import { separations } from "../health/components.ts";
import type { CrashDetector } from "../health/crash-detector.ts";
import type { Membership } from "../membership/membership.ts";
import { GatheredChanges } from "../ownership/gathered-changes.ts";
import { hasDisk, withoutDisk } from "../partition-map/disks.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import { type Member, memberOf, type PartitionMap } from "../partition-map/partition-map.ts";
import { plan } from "../placement/plan.ts";
import type { MemberAdmission } from "./admission.ts";
import { GracePeriods, type GracePeriodsOptions } from "./grace-periods.ts";
import { LeaderElection } from "./leader-election.ts";
import { purgeDepartedNodes } from "./leavers.ts";
import { logMap } from "./map-log.ts";
import { withRestartTokens } from "./restart.ts";
import { Roster } from "./roster.ts";
import { logRaisedLevel, Upgrade, withStartLevel } from "./upgrade.ts";

/**
 * Minimum interval after a plan that changed the map, so that nodes which join together are planned together,
 * except for the first.
 */
const planEveryMs = 100;
/** Delay before retrying to mark a crashed member dead, when its final renewal made the compare-and-set fail. */
const markDeadRetryMs = 20;

export interface CoordinatorOptions extends GracePeriodsOptions {
  readonly bucket: Bucket;
  readonly membership: Membership;
  readonly mapStore: MapStore;
  /** A client never coordinates. */
  readonly role: Role;
  /** Reports the outcome of each claim of the coordinator key: an error, or none if the store answered. */
  stored(error?: unknown): void;
  readonly admission: Pick<MemberAdmission, "admit">;
  /** Whether this node must neither coordinate nor declare deaths; see `decisions/eligibility.ts`. */
  readonly candidacy: { readonly isOutsider: boolean };
  readonly crashDetector: Pick<CrashDetector, "closedForMs">;
}

export class Coordinator {
  readonly upgrade: Upgrade;
  readonly gathered: GatheredChanges;
  readonly #options: CoordinatorOptions;
  readonly #roster: Roster;
  readonly #election: LeaderElection;
  #planTimer: Timer | undefined;
  /** When this node last published a planned map. */
  #plannedAtMs = Number.NEGATIVE_INFINITY;
  #planning = false;
  #planAgain = false;
  /** Whether the planner's input may have changed since the last plan. */
  #dirty = true;
  #stopped = false;
  readonly #grace: GracePeriods;

  constructor(options: CoordinatorOptions) {
    this.#options = options;
    this.#roster = new Roster(options.membership);
    this.#grace = new GracePeriods(options, () => this.planNow());
    this.gathered = new GatheredChanges(options);
    const { membership } = options;
    this.#election = new LeaderElection({
      ...options,
      isProvenDead: (holder) => this.#roster.isProvenDead(holder),
      markIfDead: (member) => this.#markIfDead(member),
      hasBetterCandidate: () => this.#hasBetterCandidate(),
      vacant: () => this.planNow(),
      taken: () => {
        this.#dirty = true;
      },
    });
    this.upgrade = new Upgrade({
      ...options,
      coordinates: () => this.isCoordinator,
      clients: () => membership.clients(),
    });
  }

  /** The coordinator's id as far as this node knows; empty if there is none. */
  get holder(): string {
    return this.#election.holder?.id ?? "";
  }

  get isCoordinator(): boolean {
    return !this.#stopped && this.#election.isHeld && !this.#isOutsider;
  }

  get #isOutsider(): boolean {
    return this.#options.candidacy.isOutsider;
  }

  async start(): Promise<void> {
    this.#options.mapStore.subscribe((map, previous) => {
      this.#dirty = true;
      this.#roster.mapChanged(map, previous);
      if (this.isCoordinator) this.#schedulePlan(planEveryMs);
    });
    await this.#election.startWatch();
    this.tick();
  }

  /** Releases the coordinator key, so that another member can take it immediately. */
  async resign(): Promise<void> {
    this.stop();
    await this.#election.resign();
  }

  stop(): void {
    this.#stopped = true;
    this.#election.stop();
    this.#planTimer?.cancel();
    this.#grace.stop();
    this.upgrade.stop();
  }

  /** Called when the crash detector has proven that this incarnation's process is dead. */
  processIsDead(peer: PeerIdentity): void {
    if (this.#stopped) return;
    const isChanged = this.#roster.prove(peer);
    const client = this.#options.membership.clients().find((one) => one.incarnation === peer.incarnation);
    // Any member marks a client dead: that needs no planning, and the others may not have seen the client exit.
    if (client !== undefined) {
      void this.#markIfDead(client);
      return;
    }
    // The crash detector repeats its report for every refused connection, which must not cause a new plan each time.
    if (isChanged) this.#dirty = true;
    if (this.isCoordinator) this.#schedulePlan(0, true);
    else this.tick();
  }

  /** Called when member records have changed, which may require a new map. */
  membersChanged(): void {
    this.#dirty = true;
    if (!this.isCoordinator) {
      this.tick();
      return;
    }
    const { membership, mapStore } = this.#options;
    // Start the newcomers' admission checks while the plan is delayed.
    if (!this.#isMapLost()) this.#admittedMembers(mapStore.map);
    const someoneDied = mapStore.map.members.some(
      (member) => member.dead === "" && membership.isGone(member),
    );
    const waitMs = this.#plannedAtMs + planEveryMs - this.#options.runtime.monotonicMs();
    this.#schedulePlan(someoneDied ? 0 : Math.max(waitMs, 0), someoneDied);
  }

  /** Replans the whole ring, as if everything had changed. */
  planNow(): void {
    this.#dirty = true;
    this.tick();
  }

  /** Like {@link planNow}, but resolves when planning is done, or immediately if another member is the coordinator. */
  async replan(): Promise<void> {
    this.#dirty = true;
    if (this.#stopped || !this.#options.membership.leaseHolds) return;
    await this.#claim();
    if (this.isCoordinator) await this.#plan();
  }

  /**
   * Records an operator's confirmation that this incarnation is permanently gone, so that the cluster stops
   * waiting for its disk. Ignored unless the member is dead. Resolves when the map reflects this, without
   * replanning if another member is the coordinator.
   */
  async forget({ incarnation }: PeerIdentity): Promise<void> {
    const { mapStore } = this.#options;
    const isTarget = (member: Member): boolean => member.incarnation === incarnation && member.dead !== "";
    const member = mapStore.map.members.find(isTarget);
    if (member === undefined) return;
    this.#roster.prove(member);
    await mapStore.publish((map) => {
      if (!map.members.some((each) => isTarget(each) && hasDisk(each))) return undefined;
      const members = map.members.map((each) => (isTarget(each) ? withoutDisk(each) : each));
      return { ...map, epoch: map.epoch + 1, members };
    });
    await this.replan();
  }

  /** Called at every heartbeat, and whenever something suggests that there is work. */
  tick(): void {
    if (this.#stopped || !this.#options.membership.leaseHolds) return;
    void purgeDepartedNodes(this.#options, this.isCoordinator);
    void this.#claim().then(() => {
      if (this.isCoordinator) this.#schedulePlan(0);
    });
  }

  async #claim(): Promise<void> {
    if (this.#isOutsider) await this.#election.resign();
    else if (this.#options.role !== "client") await this.#election.claim();
  }

  /**
   * A node that is leaving, or isn't admitted yet and may never be, becomes coordinator only if no other
   * member can. Members that are dead but not yet marked so don't count.
   */
  #hasBetterCandidate(): boolean {
    const { membership, mapStore } = this.#options;
    const { incarnation, leaving } = membership.self;
    const isMember = (member: PeerIdentity): boolean => {
      const known = memberOf(mapStore.map, member.id);
      return known?.incarnation === member.incarnation && known.dead === "";
    };
    const isNew = !isMember(membership.self);
    if (!leaving && !isNew) return false;
    return membership.living().some((member) => {
      if (member.incarnation === incarnation || !isMember(member)) return false;
      return (
        (isNew || !member.leaving) &&
        !this.#roster.isProvenDead(member) &&
        !membership.hasLeaseExpired(member)
      );
    });
  }

  #admittedMembers(map: PartitionMap): Member[] {
    return this.#options.admission.admit(this.#roster.expected(map), map);
  }

  /**
   * An urgent plan replaces the pending timer. A death is urgent because operations are blocked. A heartbeat
   * isn't, or nodes that join together would be planned one by one.
   */
  #schedulePlan(delayMs: number, isUrgent = false): void {
    if (this.#planTimer !== undefined && !isUrgent) return;
    this.#planTimer?.cancel();
    this.#planTimer = this.#options.runtime.after(delayMs, () => {
      this.#planTimer = undefined;
      void this.#plan();
    });
  }

  async #plan(): Promise<void> {
    if (this.#planning) {
      this.#planAgain = true;
      return;
    }
    this.#planning = true;
    try {
      do {
        this.#planAgain = false;
        await this.#markDeadMembers();
        if (!this.isCoordinator) return;
        if (!this.#dirty || this.#isMapLost()) continue;
        this.#dirty = false;
        const { mapStore } = this.#options;
        const previousMap = mapStore.map;
        await mapStore.publish((map) => this.#nextMap(map));
        if (mapStore.map === previousMap) continue;
        this.#plannedAtMs = this.#options.runtime.monotonicMs();
        logMap(this.#options.log, mapStore.map, previousMap);
        logRaisedLevel(this.#options.log, mapStore.map, previousMap);
      } while (this.#planAgain && !this.#stopped);
    } catch (error) {
      this.#dirty = true;
      if (!this.#stopped)
        this.#options.log.error({ event: "plan-failed", error: messageOf(error) }, "planning failed");
    } finally {
      this.#planning = false;
    }
  }

  #nextMap(map: PartitionMap): PartitionMap | undefined {
    const { backups: replicaCount, membership, runtime } = this.#options;
    const reports = membership.reports();
    const disks = new Map(reports.flatMap(({ incarnation, disk }) => (disk ? [[incarnation, disk]] : [])));
    // A holder that is about to be declared dead must not be promoted: the assignment would drop the disks
    // that have returned, or keep no disk at all.
    const isMixed = new Set(map.members.map(hasDisk)).size > 1;
    if ((disks.size > 0 || isMixed) && map.members.some((member) => this.#isAboutToBeMarkedDead(member))) {
      this.#dirty = true;
      this.#schedulePlan(markDeadRetryMs);
      return undefined;
    }
    const input = this.#grace.review(map, this.#admittedMembers(map), disks, this.#options.mapStore.newerMap);
    const next =
      input && plan(map, input.members, { ...input, replicaCount, disks, separated: separations(reports) });
    return next && withStartLevel(withRestartTokens(next, map, runtime.wallMs()), map, membership.clients());
  }

  #isAboutToBeMarkedDead(member: Member): boolean {
    const { crashDetector, leaseMs, membership } = this.#options;
    const isSelf = member.incarnation === membership.self.incarnation;
    if (isSelf || member.dead !== "" || membership.isGone(member)) return false;
    const hasJustClosed =
      !hasDisk(member) && (crashDetector.closedForMs(member) ?? Number.POSITIVE_INFINITY) < 1.5 * leaseMs;
    return hasJustClosed || membership.seemsGone(member) || membership.hasLeaseExpired(member);
  }

  /** The store has no map, but a live member knows one. The lost map must be restored, not replaced with a new one. */
  #isMapLost(): boolean {
    const { membership, mapStore } = this.#options;
    return mapStore.map.epoch === 0 && membership.reports().some(({ lastMap }) => lastMap !== undefined);
  }

  async #markDeadMembers(): Promise<void> {
    const { membership, mapStore } = this.#options;
    const living = membership.living();
    const candidates = new Map<string, Member>();
    for (const member of [...mapStore.map.members, ...living, ...membership.clients()]) {
      // A dead member is checked again only when another incarnation seems to have taken its id.
      const isTaken = living.some(
        ({ id, incarnation }) => id === member.id && incarnation !== member.incarnation,
      );
      if (member.dead === "" || isTaken) candidates.set(member.incarnation, member);
    }
    await Promise.all([...candidates.values()].map((member) => this.#markIfDead(member)));
  }

  async #markIfDead(member: Member): Promise<void> {
    const { log, membership } = this.#options;
    if (member.incarnation === membership.self.incarnation || membership.isGone(member)) return;
    if (this.#isOutsider) return;
    const isProvenDead = this.#roster.isProvenDead(member);
    const seemsGone = membership.seemsGone(member);
    if (!isProvenDead && !seemsGone && !membership.hasLeaseExpired(member)) return;
    const hasLeft = membership.view.seemsToHaveLeft(member);
    if (!(await membership.declareDead(member))) {
      if (isProvenDead && this.isCoordinator) this.#schedulePlan(markDeadRetryMs);
    } else if (hasLeft) {
      // The compare-and-set has confirmed that the member deleted its record, so its partitions needn't wait for it.
      this.processIsDead(member);
    } else if (!seemsGone) {
      log.warn(
        { event: "node-died", member: member.id, proof: isProvenDead ? "process" : "lease" },
        `${member.id} is dead: ${isProvenDead ? "its process is gone" : "its lease expired"}`,
      );
    }
  }
}
