/** Pure functions that derive events for operators from the difference between two partition maps. */
import {
  type Assignment,
  changedPartitions,
  type Member,
  membersDiffer,
  type PartitionMap,
} from "../ring/partition-map/partition-map.ts";
import type { ClusterEvent } from "./report.ts";

/** An event before it is numbered. */
export type NewEvent = Omit<ClusterEvent, "id" | "at_ms">;

export function mapEvents(map: PartitionMap, previous: PartitionMap): NewEvent[] {
  return [...memberEvents(map, previous), ...partitionEvents(map, previous)];
}

/**
 * Counts the under-replicated partitions. `before` is the count for the map `previous`. Every node calls this
 * for every map, so it examines only the changed partitions when possible.
 */
export function countUnderReplicated(map: PartitionMap, previous: PartitionMap, before: number): number {
  const living = new Set<string>();
  for (const { id, dead } of map.members) if (dead === "") living.add(id);
  const isUnderReplicated = ({ owner, replicas, wanted }: Assignment): boolean => {
    let copies = living.has(owner) ? 1 : 0;
    for (const id of replicas) if (living.has(id)) copies++;
    return copies < 1 + wanted.length;
  };
  const count = (assignments: readonly Assignment[]): number =>
    assignments.reduce(
      (underReplicated, assignment) => underReplicated + (isUnderReplicated(assignment) ? 1 : 0),
      0,
    );
  if (membersDiffer(map, previous)) return count(map.assignments);
  const changed = changedPartitions(map, previous);
  const assignmentsIn = ({ assignments }: PartitionMap): Assignment[] =>
    changed.map((partition) => assignments[partition]!);
  return before + count(assignmentsIn(map)) - count(assignmentsIn(previous));
}

/**
 * Derives `degraded` and `restored` events from the number of under-replicated partitions in the new and the
 * previous map.
 */
export function redundancyEvents(underReplicated: number, underReplicatedBefore: number): NewEvent[] {
  if (underReplicated > 0 && underReplicatedBefore === 0)
    return [{ kind: "degraded", node: "", partitions: underReplicated }];
  return underReplicated === 0 && underReplicatedBefore > 0 ? [{ kind: "restored", node: "" }] : [];
}

function memberEvents(map: PartitionMap, previous: PartitionMap): NewEvent[] {
  if (!membersDiffer(map, previous)) return [];
  const before = new Map(previous.members.map((member) => [member.incarnation, member]));
  const now = new Set(map.members.map(({ incarnation }) => incarnation));
  const events = previous.members.flatMap((was) => (now.has(was.incarnation) ? [] : departure(was)));
  for (const member of map.members) {
    const was = before.get(member.incarnation);
    if (was === undefined) events.push({ kind: "joined", node: member.id });
    else if (member.leaving && !was.leaving) events.push({ kind: "leaving", node: member.id });
    if (member.dead !== "" && (was === undefined || was.dead === ""))
      events.push({ kind: "died", node: member.id, reason: member.dead });
  }
  return events;
}

/** Returns no event if the member was already dead, because that has been reported. */
function departure({ id, dead, leaving }: Member): NewEvent[] {
  if (dead !== "") return [];
  return [leaving ? { kind: "left", node: id } : { kind: "died", node: id, reason: "gone" }];
}

function partitionEvents(map: PartitionMap, previous: PartitionMap): NewEvent[] {
  const moves = new Map<string, NewEvent & { partitions: number }>();
  const before = new Map(previous.members.map(({ id, incarnation }) => [id, incarnation]));
  // A member that is new in the map can have a partition's data only from its disk.
  const newcomers = new Set(
    map.members.flatMap(({ id, incarnation }) => (before.get(id) === incarnation ? [] : id)),
  );
  for (const partition of changedPartitions(map, previous)) {
    const assignment = map.assignments[partition]!;
    const was = previous.assignments[partition];
    if (was === undefined || assignment.ownershipEpoch === was.ownershipEpoch || assignment.owner === "")
      continue;
    // A partition that is handed back to a stopped node has no owner yet.
    if (assignment.summary !== undefined && was.summary === undefined) continue;
    // An empty start is a loss only if there was an earlier owner, since the first owner also starts empty.
    const isRecovered = assignment.came === "promotion" && newcomers.has(assignment.owner);
    const kind = isRecovered
      ? "recovered"
      : assignment.came === "empty" && was.owner !== ""
        ? "lost"
        : kinds[assignment.came];
    const from = previousOwner(assignment, was);
    const key = `${kind} ${from} ${assignment.owner}`;
    const move = moves.get(key);
    if (move !== undefined) move.partitions++;
    else
      moves.set(key, {
        kind,
        node: assignment.owner,
        partitions: 1,
        ...(from !== "" && { from }),
      });
  }
  return [...moves.values()];
}

/**
 * A node may skip maps, such as the failover before a handover. A handover makes its source the first replica, which
 * holds until the term changes.
 */
function previousOwner({ came, term, ownershipEpoch, replicas }: Assignment, was: Assignment): string {
  return (came === "handover" && term === ownershipEpoch && replicas[0]) || was.owner;
}

const kinds = { empty: "assigned", handover: "handed-over", promotion: "promoted" } as const;
