/** An ancestor as JSON, in checkpoints, attic files and peer messages. These formats fix the field names. */
import type { Position } from "../../ring/partition-map/position.ts";
import type { Ancestor } from "./ancestry.ts";

export interface WireAncestor extends Position {
  /** The replication ID. */
  readonly lineage: string;
  /** The LSN of the last committed write. */
  readonly settled: number;
}

export function ancestorToWire({ replicationId, epoch, lsn, committedLsn }: Ancestor): WireAncestor {
  return { lineage: replicationId, epoch, lsn, settled: committedLsn };
}

export function ancestorFromWire(wire: WireAncestor): Ancestor {
  return { replicationId: wire.lineage, epoch: wire.epoch, lsn: wire.lsn, committedLsn: wire.settled };
}
