/** Counts the replica syncs, handovers and failovers of a node's partitions. */
import { Histogram, type HistogramReading } from "./histogram.ts";

/** From milliseconds for an empty partition to minutes for a large one. */
export const moveBoundsMs = [
  1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000, 60_000, 300_000,
] as const;

/** Plain data, so it can be sent to another node. */
export interface MovesReading {
  /** Completed handovers from this node and, below, cancelled ones. */
  readonly handedOver: number;
  readonly handoffsCalledOff: number;
  /** The time from when the map named the next owner until ownership changed. */
  readonly handoff: HistogramReading;
  /** How long a handover blocked operations: from sealing until ownership changed or the partition was unsealed. */
  readonly sealed: HistogramReading;
  /** Completed replica syncs from this node and, below, failed or cancelled ones. */
  readonly copied: number;
  readonly copiesFailed: number;
  readonly copy: HistogramReading;
  /** Replicas on this node that were promoted after their owner died. */
  readonly failovers: number;
}

export class MoveCounters {
  handedOver = 0;
  handoffsCalledOff = 0;
  copied = 0;
  copiesFailed = 0;
  failovers = 0;
  readonly handoff = new Histogram(moveBoundsMs);
  readonly sealed = new Histogram(moveBoundsMs);
  readonly copy = new Histogram(moveBoundsMs);

  read(): MovesReading {
    const { handedOver, handoffsCalledOff, copied, copiesFailed, failovers } = this;
    return {
      handedOver,
      handoffsCalledOff,
      copied,
      copiesFailed,
      failovers,
      handoff: this.handoff.read(),
      sealed: this.sealed.read(),
      copy: this.copy.read(),
    };
  }
}
