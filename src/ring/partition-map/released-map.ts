/**
 * The partition map as `ringcache/ring` exposes it, under its documented names. This is the only place that translates
 * them. Results are cached, so an unchanged map or assignment stays the same object for the application too.
 */
import type { Assignment, Member, PartitionMap } from "./partition-map.ts";

/** A partition's assignment. */
export interface Row extends Omit<Assignment, "replicas" | "ownershipEpoch"> {
  /** The epoch at which the current ownership began. */
  readonly since: number;
  /** IDs of the members that hold a replica. */
  readonly backups: readonly string[];
}

/** The partition map. */
export interface Table {
  /** Increases with every published map. */
  readonly epoch: number;
  readonly members: readonly Member[];
  /** The assignments, indexed by partition. */
  readonly rows: readonly Row[];
}

const maps = new WeakMap<PartitionMap, Table>();
const releasedAssignments = new WeakMap<Assignment, Row>();

export function releasedMapOf(map: PartitionMap): Table {
  let released = maps.get(map);
  if (released === undefined) {
    released = { epoch: map.epoch, members: map.members, rows: map.assignments.map(releasedAssignmentOf) };
    maps.set(map, released);
  }
  return released;
}

function releasedAssignmentOf(assignment: Assignment): Row {
  let released = releasedAssignments.get(assignment);
  if (released === undefined) {
    const { replicas, ownershipEpoch, ...rest } = assignment;
    released = { ...rest, since: ownershipEpoch, backups: replicas };
    releasedAssignments.set(assignment, released);
  }
  return released;
}
