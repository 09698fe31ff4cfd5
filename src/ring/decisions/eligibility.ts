/**
 * Decides whether a joining node may coordinate, declare members dead and found a cluster. It must be able to when all
 * members have died. But members that have lost the store look the same, so a laptop with production's database URL
 * could take the cluster. A node that has seen running members, and failed to reach them, therefore needs more
 * evidence.
 */

import { hasDisk } from "../partition-map/disks.ts";
import type { Member, PartitionMap } from "../partition-map/partition-map.ts";
import { allowsRestart, vanishedMs } from "./partitions.ts";

/** How long an outsider waits before it takes over, if the applicants run on as many machines as the members did. */
const vacancyMs = 15_000;

/**
 * - `candidate`: the node may take over.
 * - `majority`: it becomes a candidate once it passes the two-way check with an applicant on another machine.
 * - `provisional`: it may take over, but its cluster yields to later applicants.
 * - `outsider`: it may not take over.
 */
export type Eligibility = "candidate" | "majority" | "provisional" | "outsider";

export interface EligibilityFacts {
  /** The members that the node failed to reach. `ended`: left, or proven to have crashed. `silent`: not renewing. */
  readonly unreached: readonly ("running" | "silent" | "ended" | "removed")[];
  /** The time since any unreached member last renewed its record. */
  readonly quietMs: number;
  /** The highest number of machines on which the unreached members were seen running. */
  readonly memberMachines: number;
  /** The number of machines with a running outsider, including this node's machine. */
  readonly applicantMachines: number;
  /** Partitions are waiting for this node's disk or memory. */
  readonly hasAwaitedData: boolean;
  /** The node or its data folder has been a member, or it shares the members' coordination folder. */
  readonly isInsider: boolean;
  /**
   * Set if the unreached members' cluster was provisional. `recent`: the cluster was founded just before this node
   * started, most likely by a stray node during a deployment.
   */
  readonly provisional: "recent" | "older" | undefined;
}

export function decideEligibility(map: PartitionMap, self: Member, facts: EligibilityFacts): Eligibility {
  const { applicantMachines, memberMachines, provisional, quietMs } = facts;
  const unreached = facts.unreached.filter((state) => state !== "removed");
  if (unreached.length === 0 || facts.hasAwaitedData) return "candidate";
  const fallback = applicantMachines > memberMachines ? "majority" : "outsider";
  if (unreached.includes("running")) return "outsider";
  if (unreached.includes("silent")) return quietMs < vanishedMs ? "outsider" : fallback;
  if (facts.isInsider) return "candidate";
  // Yielding discards entries, which neither a disk nor `membersLost: "wait"` permits.
  const mayYield = [self, ...map.members].every((node) => allowsRestart(node) && !hasDisk(node));
  const isAsLarge = applicantMachines >= memberMachines;
  if (provisional && isAsLarge && !hasDisk(self))
    return provisional === "older" && mayYield ? "provisional" : "candidate";
  return mayYield && quietMs >= (isAsLarge ? vacancyMs : vanishedMs) ? "provisional" : fallback;
}

export function countMachines(nodes: readonly Member[]): number {
  return new Set(nodes.map(({ host }) => host)).size;
}
