/** An ancestor as JSON, in checkpoints, attic files and peer messages. These formats fix the field names. */
import type { Position } from "../../ring/partition-map/position.ts";
import type { Ancestor, ReplicaPosition } from "./ancestry.ts";

export interface WireAncestor extends Position {
  /** The replication ID. */
  readonly lineage: string;
  /** The LSN of the last committed write. */
  readonly settled: number;
}

/** Attic file names are a hash of this, so the order of the fields is fixed too. */
export function positionToWire({
  replicationId,
  epoch,
  lsn,
}: ReplicaPosition): Omit<WireAncestor, "settled"> {
  return { lineage: replicationId, epoch, lsn };
}

export function ancestorToWire(ancestor: Ancestor): WireAncestor {
  return { ...positionToWire(ancestor), settled: ancestor.committedLsn };
}

export function ancestorFromWire(wire: WireAncestor): Ancestor {
  return { replicationId: wire.lineage, epoch: wire.epoch, lsn: wire.lsn, committedLsn: wire.settled };
}
