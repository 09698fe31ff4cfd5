/**
 * A node is on *standby* from its process's shutdown signal until that process ends. Its application still uses the
 * cache, and so may others that had the same signal. A leaving member on standby therefore holds what no other member
 * can.
 */
import { standbyPhases } from "../../config/release.ts";
import { hasDisk } from "./disks.ts";
import { aboutOf, type Member, type PartitionMap } from "./partition-map.ts";

export function isOnStandby(member: Member): boolean {
  const { standby } = aboutOf(member);
  return standby === "running" || standby === "waiting";
}

/** Whether `record` describes an earlier phase than `member`, and is therefore stale. */
export function hasEarlierPhase(record: Member, member: Member): boolean {
  const rankOf = (one: Member): number => standbyPhases.indexOf(aboutOf(one).standby!);
  return rankOf(record) < rankOf(member);
}

/**
 * Whether the member may be assigned partitions: it isn't leaving, or is on standby. A leaving member without a disk is
 * excluded while the map lists disks, because those would be outdated when its process ends.
 */
export function acceptsPartitions(member: Member, map: PartitionMap): boolean {
  return !member.leaving || (isOnStandby(member) && (hasDisk(member) || !map.members.some(hasDisk)));
}

/** For the planner: unless `needed` members are staying, those on standby count as staying too. */
export function withStandbys(
  members: readonly Member[],
  needed: number,
  map: PartitionMap,
): readonly Member[] {
  if (members.filter(({ leaving }) => !leaving).length >= needed) return members;
  return members.map((member) => ({ ...member, leaving: !acceptsPartitions(member, map) }));
}
