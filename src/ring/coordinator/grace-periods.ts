/**
 * How long the coordinator waits for newer data before it restarts a partition that has lost all its holders.
 */

import type { Runtime, Timer } from "../../base/runtime.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Log } from "../../telemetry/log.ts";
import type { DiskReport } from "../partition-map/disks.ts";
import { describeNewerMap, type NewerMap } from "../partition-map/newer-map.ts";
import { featureLevelOf, holdersOf, type Member, type PartitionMap } from "../partition-map/partition-map.ts";
import { recoveryLevel } from "../partition-map/position.ts";
import { memberStatesOf } from "../placement/member-states.ts";
import { lacksReports } from "../placement/resumption.ts";

const replanEveryMs = 200;

export interface GracePeriodsOptions {
  readonly platform: string;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly backups: number;
  /** How long a returned disk waits for the other disks. */
  readonly leaseMs: number;
  /** How long a partition waits for a silent holder. */
  readonly recoveryWaitMs: number;
  /** Whether the silent member may still be running, with data in its memory. */
  mayBePaused?(member: PeerIdentity): boolean;
  replan(): void;
}

type Reports = ReadonlyMap<string, DiskReport>;

export class GracePeriods {
  readonly #options: GracePeriodsOptions;
  #collectingSinceMs: number | undefined;
  /** By incarnation. */
  #pausedSinceMs = new Map<string, number>();
  #timer: Timer | undefined;
  #logged: NewerMap | undefined;

  constructor(options: GracePeriodsOptions) {
    this.#options = options;
  }

  /**
   * Whether planning must wait for a node whose data folder has a newer map. A cluster that is down doesn't
   * restart from a map that is known to be rolled back. A running one is never held up.
   */
  awaitsNewerMap(
    map: PartitionMap,
    members: readonly Member[],
    reports: Reports,
    newer: NewerMap | undefined,
  ): boolean {
    if (newer === undefined) return false;
    const { returned, survivors } = memberStatesOf(map, members, reports);
    if (survivors.size > 0 || [...returned.values()].some((node) => node.with === "memory")) return false;
    if (this.#logged !== newer) {
      this.#options.log.error(
        { event: "restore-waits", missing: newer.node },
        describeNewerMap(newer, this.#options.platform),
      );
    }
    this.#logged = newer;
    this.#replanLater();
    return true;
  }

  /**
   * `members` without the restarted nodes that must wait for other disks. The plan that admits a node also resumes its
   * partitions, so all of them wait together.
   */
  admissible(map: PartitionMap, members: readonly Member[], reports: Reports): readonly Member[] {
    const { leaseMs, runtime } = this.#options;
    const states = memberStatesOf(map, members, reports);
    if (featureLevelOf(map) < recoveryLevel || !lacksReports(map, states)) {
      this.#collectingSinceMs = undefined;
      return members;
    }
    this.#collectingSinceMs ??= runtime.monotonicMs();
    if (runtime.monotonicMs() - this.#collectingSinceMs >= leaseMs) return members;
    this.#replanLater();
    const isRestarted = (id: string): boolean =>
      states.folders.has(id) || states.returned.get(id)?.with === "disk";
    return members.filter(({ id, dead }) => dead !== "" || !isRestarted(id));
  }

  /** The incarnations of dead members that were the last to hold a partition and may come back with it. */
  paused(map: PartitionMap, members: readonly Member[], reports: Reports): Set<string> {
    const { backups, mayBePaused, recoveryWaitMs, runtime } = this.#options;
    const paused = new Set<string>();
    if (featureLevelOf(map) < recoveryLevel) return paused;
    const { dead, survivors } = memberStatesOf(map, members, reports);
    // This node's option doesn't decide for partitions that have replicas: it may be a stray node.
    const assignments = map.assignments.filter(
      (assignment) =>
        (backups > 0 || assignment.replicas.length > 0) &&
        !holdersOf(assignment).some((id) => survivors.has(id)),
    );
    const lastHolders = new Set(assignments.flatMap(holdersOf));
    const rejoining = new Set([...reports.values()].flatMap(({ incarnations = [] }) => incarnations));
    const known = this.#pausedSinceMs;
    this.#pausedSinceMs = new Map();
    for (const member of dead.values()) {
      const { id, incarnation } = member;
      const isSilent = member.dead === "silent" && mayBePaused?.(member) === true;
      if (!lastHolders.has(id) || !(isSilent || rejoining.has(incarnation))) continue;
      // An orphaned partition may already have waited beyond the limit, so a node that wakes up gets a new
      // period for its admission.
      const key = `${incarnation} ${rejoining.has(incarnation)}`;
      const sinceMs = known.get(key) ?? runtime.monotonicMs();
      this.#pausedSinceMs.set(key, sinceMs);
      if (runtime.monotonicMs() - sinceMs < recoveryWaitMs) paused.add(incarnation);
    }
    if (paused.size > 0) this.#replanLater();
    return paused;
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #replanLater(): void {
    this.#timer?.cancel();
    this.#timer = this.#options.runtime.after(replanEveryMs, this.#options.replan);
  }
}
