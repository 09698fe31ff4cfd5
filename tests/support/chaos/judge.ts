/** Analyses a client history for lost writes and availability gaps. */
import type { Operation } from "../../simulation/checks/linearizability.ts";
import type { Value } from "../../simulation/checks/register.ts";

/**
 * The values that a key may hold after `history`, where undefined means absent: those of writes that no
 * acknowledged write followed, and those of writes with an unknown outcome.
 */
export function admissible(history: readonly Operation[]): Set<Value> {
  const writes = history.filter(({ kind }) => kind === "set" || kind === "delete");
  const lastCallMs = Math.max(
    ...writes.filter(({ completedAt }) => completedAt !== undefined).map(({ invokedAt }) => invokedAt),
  );
  const open = writes.filter(({ completedAt }) => completedAt === undefined || completedAt >= lastCallMs);
  const values = new Set<Value>(open.map((write) => (write.kind === "set" ? write.value : undefined)));
  // No write was acknowledged, so the key may still be absent.
  if (lastCallMs === Number.NEGATIVE_INFINITY) values.add(undefined);
  return values;
}

export interface Gap {
  readonly partition: number;
  readonly ms: number;
}

/**
 * The longest time between `fromMs` and `untilMs` for which any single partition acknowledged no operation.
 * `acknowledged` has each partition's acknowledgement times in ascending order.
 */
export function longestGap(
  acknowledged: ReadonlyMap<number, readonly number[]>,
  fromMs: number,
  untilMs: number,
): Gap {
  let longest: Gap = { partition: -1, ms: 0 };
  for (const [partition, times] of acknowledged) {
    let beforeMs = fromMs;
    for (const atMs of [...times.filter((ms) => ms > fromMs && ms < untilMs), untilMs]) {
      if (atMs - beforeMs > longest.ms) longest = { partition, ms: atMs - beforeMs };
      beforeMs = atMs;
    }
  }
  return longest;
}
