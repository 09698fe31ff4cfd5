import type { PartitionMap } from "../../../src/ring/partition-map/partition-map.ts";

/** Whether two maps are equal apart from their epoch and writer. */
export function sameContent(a: PartitionMap, b: PartitionMap): boolean {
  return JSON.stringify([a.members, a.assignments]) === JSON.stringify([b.members, b.assignments]);
}
