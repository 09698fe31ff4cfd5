/**
 * Adjusts histories for power loss with `everysec`, which can roll back the last second of a partition that
 * resumes from disk. Before the loss, clients saw all of its writes. Afterwards, each write of that second
 * may be missing, and must then never reappear.
 */
import type { Operation } from "./linearizability.ts";

export interface Rollback {
  readonly partition: number;
  /** When the last process that wrote to the disk exited. */
  readonly atMs: number;
  /** When the partition resumed from disk. Responses received before then were sent before the loss. */
  readonly untilMs: number;
}

/** The one-second sync interval plus the duration of the sync. */
const lostMsMax = 1_050;

/** Splits the operations into histories that must each be linearizable, given these rollbacks. */
export function historiesOf(
  operations: readonly Operation[],
  rollbacks: readonly Rollback[],
  partitionOf: (key: string) => number,
): Operation[][] {
  const affected = new Set(rollbacks.map(({ partition }) => partition));
  const histories = [operations.filter(({ key }) => !affected.has(partitionOf(key)))];
  for (const partition of affected) {
    let history = operations.filter(({ key }) => partitionOf(key) === partition);
    const losses = new Map<number, number>();
    for (const { partition: of, atMs, untilMs } of rollbacks) {
      if (of === partition) losses.set(atMs, Math.min(untilMs, losses.get(atMs) ?? untilMs));
    }
    for (const [atMs, untilMs] of [...losses].sort(([a], [b]) => a - b)) {
      histories.push(history.flatMap((operation) => until(operation, atMs)));
      history = history.flatMap((operation) => after(operation, atMs, untilMs));
    }
    histories.push(history);
  }
  return histories;
}

/** The operation as it was known at `atMs`. */
function until(operation: Operation, atMs: number): Operation[] {
  const { completedAt = atMs, invokedAt } = operation;
  if (invokedAt >= atMs) return [];
  return completedAt < atMs ? [operation] : [{ ...operation, completedAt: undefined }];
}

/** The operation after the rollback. Its outcome becomes unknown if it may have been lost. */
function after(operation: Operation, atMs: number, untilMs: number): Operation[] {
  const { completedAt, invokedAt } = operation;
  const answeredMs = invokedAt < atMs ? untilMs : atMs;
  const isCertain = completedAt === undefined || completedAt > answeredMs || completedAt < atMs - lostMsMax;
  return isCertain ? [operation] : [{ ...operation, completedAt: undefined, lostAt: atMs }];
}
