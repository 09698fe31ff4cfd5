/** What `status` says when a node's memory limit keeps the cluster from holding or replicating its entries. */
import { aboutOf, holds, livingMembers, type Table } from "../../ring/partition-map/partition-map.ts";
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

export function memoryWarnings(node: string, table: Table, memory: StoreMemory, room: ReplicaRoom): string[] {
  const limit = `--max-memory (${megabytes(memory.limitBytes)})`;
  const warnings: string[] = [];
  const { partitions, sizeBytes } = room.missing;
  if (partitions > 0) {
    const replicas = partitions === 1 ? "1 more replica" : `${partitions} more replicas`;
    warnings.push(
      `${node} has no room for ${replicas} (at least ${megabytes(sizeBytes)}) within ${limit}: add a node or memory, or delete entries`,
    );
  }
  if (room.usedBytes > exceededFrom * memory.limitBytes) {
    warnings.push(
      `${node} exceeds ${limit} with ${megabytes(room.usedBytes)} that cannot be evicted: add a node or memory, or delete entries`,
    );
  }
  if (memory.costBytes > fullFrom * memory.limitBytes && isOvershared(node, table)) {
    warnings.push(
      `${node} limits the size of the cache: it fills first, because the replica count, zones or machines force it to hold more partitions than suits its ${limit}`,
    );
  }
  return warnings;
}

/** Whether the node is smaller than others, and holds clearly more partitions than its part of the cluster's memory. */
function isOvershared(node: string, table: Table): boolean {
  const members = livingMembers(table);
  const limits = members.map((member) => aboutOf(member).memory ?? 0);
  const limitBytes = limits[members.findIndex(({ id }) => id === node)] ?? Number.POSITIVE_INFINITY;
  const isMoving = table.rows.some(({ incoming }) => incoming !== "");
  if (isMoving || limits.includes(0) || limits.every((bytes) => bytes <= limitBytes)) return false;
  const copies = table.rows.reduce((sum, { backups }) => sum + 1 + backups.length, 0);
  const share = (copies * limitBytes) / limits.reduce((sum, bytes) => sum + bytes);
  return table.rows.filter((row) => holds(row, node)).length > oversharedFrom * share + roundingPartitions;
}

function megabytes(bytes: number): string {
  return `${Math.ceil(bytes / 1024 ** 2)} MB`;
}
