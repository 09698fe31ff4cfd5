/** What `status` says when a node's memory limit keeps the cluster from holding or replicating its entries. */
import { counted } from "../../base/counted.ts";
import { aboutOf, holds, livingMembers, type PartitionMap } from "../../ring/partition-map/partition-map.ts";
import type { StoreMemory } from "../../storage/memory.ts";
import type { ReplicaRoom } from "./replica-room.ts";

/** A multiple of the limit. Writes in flight and new replicas exceed the limit by less than this. */
const exceededFrom = 1.1;
/** A node that evicts stays above this share of its limit, also right after a burst of evictions. */
const fullFrom = 0.75;
/** A multiple of the node's fair share of partitions, which is proportional to its memory. */
const oversharedFrom = 1.1;
/** Rounding to whole partitions may add one that is owned and one replica. */
const roundingPartitions = 2;

export function memoryWarnings(
  node: string,
  map: PartitionMap,
  memory: StoreMemory,
  room: ReplicaRoom,
): string[] {
  const limit = `--max-memory (${megabytes(memory.limitBytes)})`;
  const warnings: string[] = [];
  const { partitions, sizeBytes } = room.missing;
  if (partitions > 0) {
    const replicas = counted(partitions, "more replica");
    warnings.push(
      `${node} has no room for ${replicas} (at least ${megabytes(sizeBytes)}) within ${limit}: add a node or memory, or delete entries`,
    );
  }
  if (room.usedBytes > exceededFrom * memory.limitBytes) {
    warnings.push(
      `${node} exceeds ${limit} with ${megabytes(room.usedBytes)} that cannot be evicted: add a node or memory, or delete entries`,
    );
  }
  if (memory.costBytes > fullFrom * memory.limitBytes && isOvershared(node, map)) {
    warnings.push(
      `${node} limits the size of the cache: it fills first, because the replica count, zones or machines force it to hold more partitions than suits its ${limit}`,
    );
  }
  return warnings;
}

/** Whether the node is smaller than others, and holds clearly more partitions than its part of the cluster's memory. */
function isOvershared(node: string, map: PartitionMap): boolean {
  const members = livingMembers(map);
  const limits = members.map((member) => aboutOf(member).memory ?? 0);
  const limitBytes = limits[members.findIndex(({ id }) => id === node)] ?? Number.POSITIVE_INFINITY;
  const isMoving = map.assignments.some(({ incoming }) => incoming !== "");
  if (isMoving || limits.includes(0) || limits.every((bytes) => bytes <= limitBytes)) return false;
  const copies = map.assignments.reduce((sum, { replicas }) => sum + 1 + replicas.length, 0);
  const share = (copies * limitBytes) / limits.reduce((sum, bytes) => sum + bytes);
  return (
    map.assignments.filter((assignment) => holds(assignment, node)).length >
    oversharedFrom * share + roundingPartitions
  );
}

function megabytes(bytes: number): string {
  return `${Math.ceil(bytes / 1024 ** 2)} MB`;
}
