/** Times the coordinator's waits for members that may return with data, and turns them into the planner's input. */
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import { type Absence, allowsRestart, decideHolder, type Verdicts } from "../decisions/partitions.ts";
import { type DiskReport, hasDisk, retainedDataOf } from "../partition-map/disks.ts";
import { describeNewerMap, type NewerMap } from "../partition-map/newer-map.ts";
import { aboutOf, holds, isHeldBy, type Member, type PartitionMap } from "../partition-map/partition-map.ts";
import { isOnStandby } from "../partition-map/standby.ts";
import { type MemberStates, memberStatesOf } from "../placement/member-states.ts";
import { lacksDiskReports } from "../placement/resumption.ts";

const replanEveryMs = 200;

export interface GracePeriodsOptions {
  readonly platform: string;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly backups: number;
  /** The lease duration, which is also how long a restarted node waits for the other nodes to report their disks. */
  readonly leaseMs: number;
  /** How long the planner waits for a stopped node with a disk, or for a silent holder, before replacing it. */
  readonly recoveryWaitMs: number;
  /** The dead holders that the latest probes found missing, by incarnation. */
  missing(): ReadonlyMap<string, Absence>;
}

type Reports = ReadonlyMap<string, DiskReport>;
type PlanInput = Verdicts & { readonly members: readonly Member[]; readonly awaited: ReadonlySet<string> };

/** Whether a dead member announced its return, or was killed on standby while keeping partitions for its disk. */
function isExpectedBack(member: Member): boolean {
  return aboutOf(member).returns === true || (isOnStandby(member) && hasDisk(member) && !member.leaving);
}

export class GracePeriods {
  readonly #options: GracePeriodsOptions;
  readonly #replan: () => void;
  /** The grace periods of the current review, by condition. One ends when a review no longer notes its condition. */
  #waits = new Map<string, { isOver: boolean }>();
  #previousWaits = this.#waits;
  #timer: Timer | undefined;

  constructor(options: GracePeriodsOptions, replan: () => void) {
    this.#options = options;
    this.#replan = replan;
  }

  /** Updates the grace periods and returns the planner's input, or undefined while nothing may be planned. */
  review(
    map: PartitionMap,
    expected: readonly Member[],
    reports: Reports,
    newer?: NewerMap,
  ): PlanInput | undefined {
    const { leaseMs, log, platform, recoveryWaitMs } = this.#options;
    this.#previousWaits = this.#waits;
    this.#waits = new Map();
    const states = memberStatesOf(map, expected, reports);
    const { folders, returned, survivors } = states;
    // A stopped cluster doesn't restart from a map that is known to be rolled back.
    if (newer && survivors.size === 0 && ![...returned.values()].some((node) => node.with === "memory")) {
      const message = describeNewerMap(newer, platform);
      if (this.#noteCondition(message)) log.error({ event: "restore-waits", missing: newer.node }, message);
      return void this.#replanLater();
    }
    // The plan that admits a node also resumes its partitions, so restarted nodes wait together for the other disks.
    const isCollecting = lacksDiskReports(map, states) && this.#continueWait("disks", leaseMs);
    const isRestarted = (id: string): boolean => folders.has(id) || returned.get(id)?.with === "disk";
    const members = expected.filter(({ id, dead }) => !isCollecting || dead !== "" || !isRestarted(id));
    const stopped = expected.filter((member) => member.dead !== "" && isExpectedBack(member));
    const awaited = stopped
      .map((one) => one.incarnation)
      .filter((one) => this.#continueWait(one, recoveryWaitMs));
    const verdicts = this.#classifyHolders(map, memberStatesOf(map, members, reports), reports);
    if (isCollecting || verdicts.paused.size > 0) this.#replanLater();
    return { members, awaited: new Set(awaited), ...verdicts };
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #classifyHolders(
    map: PartitionMap,
    { dead, survivors }: MemberStates,
    reports: Reports,
  ): Required<Verdicts> {
    const { backups, log, recoveryWaitMs } = this.#options;
    const verdicts = { lost: new Set<string>(), paused: new Set<string>() };
    const missing = this.#options.missing();
    const living = new Set(survivors.keys());
    const unheld = map.assignments.filter((assignment) => !isHeldBy(assignment, living));
    for (const member of dead.values()) {
      const { id, incarnation } = member;
      const held = unheld.filter((assignment) => holds(assignment, id));
      if (held.length === 0) continue;
      const isRejoining = [...reports.values()].some(
        (report) => retainedDataOf(member, report) !== undefined,
      );
      const verdict = decideHolder({
        ...{ member, isRejoining, absence: missing.get(incarnation) },
        // Existing replicas count even if this node has `backups: 0`, because it may have joined by mistake.
        mayResume: backups > 0 || held.some(({ replicas }) => replicas.length > 0),
        isHandedBack: held.every(({ summary }) => summary !== undefined),
        // The key includes `isRejoining`, so a holder that starts to rejoin gets a new grace period for its admission.
        hasWaited: !this.#continueWait(`${incarnation} ${isRejoining}`, recoveryWaitMs),
        mayGiveUp: map.members.every(allowsRestart),
      });
      if (verdict !== "unknown") verdicts[verdict].add(incarnation);
      if (verdict === "lost" && this.#noteCondition(`${incarnation} lost`))
        log.error(
          { event: "members-lost", members: [id] },
          `no sign of ${id}: partitions no longer wait for it`,
        );
    }
    return verdicts;
  }

  /** Notes that a condition holds in this review. Returns true if it didn't in the previous one. */
  #noteCondition(condition: string): boolean {
    this.#waits.set(condition, this.#previousWaits.get(condition) ?? { isOver: false });
    return !this.#previousWaits.has(condition);
  }

  /** Starts or continues a condition's grace period, and returns whether it still runs. Its end triggers a plan. */
  #continueWait(condition: string, limitMs: number): boolean {
    const isNew = this.#noteCondition(condition);
    const wait = this.#waits.get(condition)!;
    const end = (): void => {
      wait.isOver = true;
      if (this.#waits.get(condition) === wait) this.#replan();
    };
    if (isNew) this.#options.runtime.after(limitMs, end);
    return limitMs > 0 && !wait.isOver;
  }

  #replanLater(): void {
    this.#timer?.cancel();
    this.#timer = this.#options.runtime.after(replanEveryMs, this.#replan);
  }
}
