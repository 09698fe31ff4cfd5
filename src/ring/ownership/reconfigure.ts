/**
 * Applies an owner's changes to its own assignments. Only a live owner adds or drops replicas or hands a partition
 * over, so it always knows every replica that could be promoted. (This is PacificA's reconfiguration by the primary:
 * Lin et al., "PacificA: Replication in Log-Based Distributed Storage Systems", 2008.)
 */
import type { PeerIdentity } from "../../peers/messages.ts";
import {
  type Assignment,
  type Member,
  memberOf,
  type PartitionMap,
  withoutSummary,
} from "../partition-map/partition-map.ts";

/** An owner's request to change an assignment. Nodes exchange it as JSON. */
export interface Change {
  readonly partition: number;
  /** The ownership epoch in which the change was requested. In a later one, the change is ignored. */
  readonly since: number;
  /**
   * - `add`: the member is synced and already required for every write, and becomes a replica.
   * - `drop`: the member stops being a replica.
   * - `hand`: the replica becomes the owner, and the owner a replica.
   * - `resume`: the owner's data agrees with the assignment's summary.
   * - `restart`: reconciliation has failed, so the partition restarts empty.
   */
  readonly kind: "add" | "drop" | "hand" | "resume" | "restart";
  readonly member: PeerIdentity;
}

/**
 * Applies those of `owner`'s changes that are still valid, and returns the new map with an empty `writer`, or
 * undefined if none is. Pass the same `epoch` when merging several owners' changes into one map.
 */
export function reconfigure(
  map: PartitionMap,
  owner: PeerIdentity,
  changes: readonly Change[],
  epoch = map.epoch + 1,
): PartitionMap | undefined {
  if (living(map, owner) === undefined) return undefined;
  const assignments = map.assignments.slice();
  let changed = false;
  for (const change of changes) {
    const assignment = assignments[change.partition];
    if (
      assignment === undefined ||
      assignment.owner !== owner.id ||
      assignment.ownershipEpoch !== change.since
    )
      continue;
    const next = changeAssignment(assignment, change, map, epoch);
    if (next === undefined) continue;
    assignments[change.partition] = next;
    changed = true;
  }
  return changed ? { ...map, epoch, assignments, writer: "" } : undefined;
}

/** Whether no request waits for the change: it adds a replica, or drops a live one that is no longer wanted. */
export function mayWait({ kind, member, partition }: Change, map: PartitionMap): boolean {
  if (kind !== "drop") return kind === "add";
  const { incoming, replicas, wanted } = map.assignments[partition]!;
  const isSurplus =
    incoming === "" && !wanted.includes(member.id) && wanted.every((id) => replicas.includes(id));
  return isSurplus && living(map, member) !== undefined;
}

function changeAssignment(
  assignment: Assignment,
  { kind, member }: Change,
  map: PartitionMap,
  epoch: number,
): Assignment | undefined {
  const { id } = member;
  const isReplica = assignment.replicas.includes(id);
  switch (kind) {
    case "add":
      // `wanted` lists the next owner's replicas, so it may include the current owner.
      if (isReplica || id === assignment.owner || living(map, member) === undefined) return undefined;
      if (assignment.incoming !== id && !assignment.wanted.includes(id)) return undefined;
      // An owner that adds a replica is already serving, so its takeover delay is over.
      return { ...assignment, replicas: [...assignment.replicas, id], term: epoch, wait: false };
    case "drop":
      if (!isReplica || memberOf(map, id)?.incarnation !== member.incarnation) return undefined;
      return { ...assignment, replicas: assignment.replicas.filter((other) => other !== id), term: epoch };
    case "resume":
      return withoutSummary(assignment);
    case "restart":
      return { ...withoutSummary(assignment), term: epoch, ownershipEpoch: epoch, came: "empty" };
    case "hand":
      if (!isReplica || assignment.incoming !== id || living(map, member) === undefined) return undefined;
      return {
        ...assignment,
        owner: id,
        replicas: [assignment.owner, ...assignment.replicas.filter((other) => other !== id)],
        term: epoch,
        ownershipEpoch: epoch,
        came: "handover",
        wait: false,
        incoming: "",
      };
  }
}

function living(map: PartitionMap, { id, incarnation }: PeerIdentity): Member | undefined {
  const member = memberOf(map, id);
  return member?.incarnation === incarnation && member.dead === "" ? member : undefined;
}
