/** Whoever is told of every change of a partition, in the order of their numbers. A backup is one. */
import type { OneWrite } from "../protocol/write-wire.ts";

export interface Follower {
  /** No write is acknowledged without it. */
  readonly required: boolean;
  /** It has every write up to this one. */
  readonly acked: number;
  /** So much waits for it that the partition takes no more for now. */
  readonly isCongested: boolean;
  /** Tells it of write `lsn`, before which every write up to `settled` is where it must be. Copies the bytes. */
  write(partition: number, lsn: number, settled: number, write: OneWrite): void;
  /** It is told nothing more, and is needed no more. */
  close(): void;
}
