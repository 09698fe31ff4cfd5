/**
 * The rules that every change of the partition map obeys. They are checked before a map is published, so a planning
 * bug fails one publication instead of reaching every node. Maps from other nodes aren't checked: once a map is in
 * the store, all nodes must follow it.
 */
import { invariant } from "../../base/invariant.ts";
import { changedPartitions, holdersOf, type PartitionMap } from "./partition-map.ts";

/** Throws INTERNAL unless `next` may replace `previous`. */
export function assertSuccessor(next: PartitionMap, previous: PartitionMap): void {
  invariant(next.epoch > previous.epoch, "the partition map's epoch did not increase");
  invariant(next.assignments.length === previous.assignments.length, "the partition count changed");
  const ids = new Set(next.members.map(({ id }) => id));
  invariant(ids.size === next.members.length, "two members have the same ID");
  for (const partition of changedPartitions(next, previous)) {
    const assignment = next.assignments[partition]!;
    const before = previous.assignments[partition]!;
    const holders = holdersOf(assignment);
    invariant(new Set(holders).size === holders.length, "a node holds a partition twice");
    invariant(assignment.term >= before.term, "a partition's term decreased");
    invariant(assignment.ownershipEpoch >= before.ownershipEpoch, "a partition's ownership epoch decreased");
  }
}
