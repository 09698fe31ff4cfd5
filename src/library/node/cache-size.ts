import type { CacheNode } from "../../node/node.ts";
import { aboutOf, holds, livingMembers } from "../../ring/partition-map/partition-map.ts";

/** Leaves room for overhead, and for partitions that are larger than those of this node. */
const fitsUpToShare = 0.7;

/** Whether any one member could hold the entries of the whole cluster, judging by this node's partitions. */
export function fitsInOneMember(node: CacheNode): boolean {
  const { map } = node.ring;
  const held = map.assignments.filter((assignment) => holds(assignment, node.nodeId)).length;
  if (held === 0) return true;
  const totalBytes = (node.stats().memory_bytes / held) * map.assignments.length;
  return livingMembers(map).every((member) => totalBytes <= fitsUpToShare * (aboutOf(member).memory ?? 0));
}
