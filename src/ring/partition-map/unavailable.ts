/** Partitions whose owner and replicas are all dead, and which therefore wait for one of them. */
import { type DiskReport, retainedDataOf } from "./disks.ts";
import { holdersOf, isHeldBy, livingMembers, type Member, type PartitionMap } from "./partition-map.ts";

export interface Unavailable {
  readonly partitions: readonly number[];
  /** The dead owners and replicas of the unavailable partitions. */
  readonly holders: readonly Member[];
}

export function unavailableIn(map: PartitionMap): Unavailable {
  const living = new Set(livingMembers(map).map(({ id }) => id));
  if (living.size === map.members.length) return { partitions: [], holders: [] };
  const partitions = map.assignments.flatMap((assignment, partition) =>
    assignment.owner === "" || isHeldBy(assignment, living) ? [] : [partition],
  );
  const ids = new Set(partitions.flatMap((partition) => holdersOf(map.assignments[partition]!)));
  return { partitions, holders: map.members.filter(({ id }) => ids.has(id)) };
}

/** Whether no live member holds a partition, and dead ones do. */
export function isWhollyUnavailable(map: PartitionMap): boolean {
  const { holders, partitions } = unavailableIn(map);
  return holders.length > 0 && partitions.length === map.assignments.length;
}

/** Whether a joining node with this report has the memory or the disk of one of `members`. */
export function hasDataOfAny(members: readonly Member[], report: DiskReport | undefined): boolean {
  return members.some((member) => retainedDataOf(member, report) !== undefined);
}
