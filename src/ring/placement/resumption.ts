/** Chooses the replica from which a partition resumes when none of its holders is a live member. Pure. */
import { hasDisk } from "../partition-map/disks.ts";
import { type Assignment, holdersOf, holds, type PartitionMap } from "../partition-map/partition-map.ts";
import { comparePositions, type Position } from "../partition-map/position.ts";
import type { MemberStates, Offer } from "./member-states.ts";

interface Candidate {
  readonly node: Offer;
  readonly position: Position;
}

/** The joining nodes with the newest data, as indexes in {@link MemberStates.living}. */
export function resumeCandidatesOf(
  assignment: Assignment,
  partition: number,
  states: MemberStates,
): number[] {
  const named = assignedReplicas(assignment, partition, states);
  const others = replicasIn(states.folders.values(), partition);
  return newest([...named, ...others.filter(nonHolderFilter(assignment, named, states))]).map(
    ({ node }) => node.index,
  );
}

/** Whether some partition would resume, or restart empty, while a disk that may be newer hasn't reported. */
export function lacksDiskReports(map: PartitionMap, states: MemberStates): boolean {
  if (states.returned.size === 0 && states.folders.size === 0) return false;
  return map.assignments.some((assignment, partition) => {
    if (holdersOf(assignment).some((id) => states.survivors.has(id)) || hasPausedHolder(assignment, states))
      return false;
    const [best] = newest(assignedReplicas(assignment, partition, states));
    if (awaitsDisk(assignment, states))
      return best !== undefined || replicasIn(states.folders.values(), partition).length > 0;
    if (best !== undefined) return assignment.summary === undefined && predates(best.position, assignment);
    return isRecovered(assignment, states);
  });
}

/** The data offered by the assignment's own holders, from the disks or processes by which the map knows them. */
function assignedReplicas(
  assignment: Assignment,
  partition: number,
  { returned }: MemberStates,
): Candidate[] {
  const holders = [...returned].filter(([id]) => holds(assignment, id)).map(([, node]) => node);
  return replicasIn(holders, partition).filter(({ position }) => !isObsolete(position, assignment));
}

/**
 * Returns a filter for the candidates other than the holders in `named`. Their data may lack acknowledged
 * writes, so it never stands in for a missing holder unless the operator says so. It does beat a holder's
 * data that is even older, which must have been rolled back.
 */
function nonHolderFilter(
  assignment: Assignment,
  named: Candidate[],
  states: MemberStates,
): (other: Candidate) => boolean {
  const [best] = newest(named);
  const isComparable = ({ epoch }: Position): boolean => epoch !== 0 && epoch <= assignment.ownershipEpoch;
  if (hasPausedHolder(assignment, states)) return () => false;
  if (best !== undefined) {
    return ({ position }) =>
      [position, best.position].every(isComparable) && comparePositions(position, best.position) > 0;
  }
  // With a summary, any disk may resume the partition, because the summary reveals its outdated entries.
  return () =>
    (assignment.summary !== undefined || isRecovered(assignment, states)) && !awaitsDisk(assignment, states);
}

/** Whether a holder has returned with its memory. Such a holder was only paused, and has every acknowledged write. */
function hasPausedHolder(assignment: Assignment, { returned }: MemberStates): boolean {
  return holdersOf(assignment).some((id) => returned.get(id)?.with === "memory");
}

function awaitsDisk(assignment: Assignment, { dead }: MemberStates): boolean {
  return holdersOf(assignment).some((id) => dead.has(id) && hasDisk(dead.get(id)!));
}

/** Whether an operator's recovery lets a holder continue from a folder other than the one that the map names. */
function isRecovered(assignment: Assignment, { folders, returned }: MemberStates): boolean {
  return holdersOf(assignment).some(
    (id) => !returned.has(id) && assignment.ownershipEpoch <= (folders.get(id)?.recoveredEpoch ?? 0),
  );
}

function predates({ epoch }: Position, assignment: Assignment): boolean {
  return epoch !== 0 && epoch < assignment.ownershipEpoch;
}

/**
 * Whether the partition has restarted empty since this position. Such data is never used, because deleted
 * keys must not come back.
 */
function isObsolete(position: Position, assignment: Assignment): boolean {
  return assignment.came === "empty" && predates(position, assignment);
}

function replicasIn(nodes: Iterable<Offer>, partition: number): Candidate[] {
  return [...nodes].flatMap((node) => {
    const position = node.positionOf(partition);
    return position === undefined ? [] : [{ node, position }];
  });
}

function newest(candidates: readonly Candidate[]): Candidate[] {
  const sorted = [...candidates].sort((a, b) => comparePositions(b.position, a.position));
  return sorted.filter(({ position }) => comparePositions(position, sorted[0]!.position) >= 0);
}
