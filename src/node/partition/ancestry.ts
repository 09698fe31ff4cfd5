/**
 * Records where a partition's data comes from. Under one replication ID, no acknowledged write is ever lost,
 * through any number of promotions and handovers. A new replication ID is created when the partition starts
 * empty, or resumes from a disk, which may lack writes.
 */
import { comparePositions, type Position } from "../../ring/partition-map/position.ts";
import { encodeSeed, type HashSeed } from "../../storage/hash.ts";

/** A replica from an even older ancestor can't be proven superseded, and goes to the attic. */
const ancestorsMax = 32;

export interface ReplicaPosition extends Position {
  readonly replicationId: string;
}

/** The position of the replica from which the partition resumed. */
export interface Ancestor extends ReplicaPosition {
  /** The committed LSN. All replicas with this replication ID are identical up to it. */
  readonly committedLsn: number;
}

export interface Ancestry {
  /** 16 hex digits. */
  readonly replicationId: string;
  /** Newest first. Empty if this replication ID began with an empty partition. */
  readonly ancestors: readonly Ancestor[];
}

/**
 * A partition that began on a node without a disk has no history. Its hash seed serves as the replication ID,
 * because it is equally unique and shared by all its replicas.
 */
export function ancestryOfSeed(seed: HashSeed): Ancestry {
  return { replicationId: encodeSeed(seed).toString("hex"), ancestors: [] };
}

/** The ancestors of a partition that resumes from `parent`, a replica with the given ancestry. */
export function ancestorsAfter({ ancestors }: Ancestry, parent: Ancestor): Ancestor[] {
  return [parent, ...ancestors].slice(0, ancestorsMax);
}

/**
 * Whether a partition with this ancestry descends from the replica, so that deleting the replica loses no
 * acknowledged write.
 */
export function supersedes({ replicationId, ancestors }: Ancestry, replica: ReplicaPosition): boolean {
  if (replica.replicationId === replicationId) return true;
  const ancestor = ancestors.find((one) => one.replicationId === replica.replicationId);
  return ancestor !== undefined && comparePositions(replica, ancestor) <= 0;
}

/** The LSN up to which the replica equals a partition with this ancestry, or undefined if that is unknown. */
export function commonWrite(
  { replicationId, ancestors }: Ancestry,
  replica: Pick<Ancestor, "replicationId" | "committedLsn">,
): number | undefined {
  if (replica.replicationId === replicationId) return replica.committedLsn;
  const [parent] = ancestors;
  return replica.replicationId === parent?.replicationId
    ? Math.min(replica.committedLsn, parent.committedLsn)
    : undefined;
}
