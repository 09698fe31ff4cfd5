/**
 * Checks reads against the states of the database. Each time is taken on the side that favors the cache, so a slow
 * machine makes the check weaker, but never wrong.
 */

/** The default of `maxLag`. */
export const lagMsMax = 1_000;

export interface Interval {
  readonly startMs: number;
  readonly endMs: number;
}

/** The result of every query, after a change that took effect within the interval. Changes don't overlap. */
export interface State extends Interval {
  readonly cause: string;
  /** The change was a write through an attached driver, which resolved within the interval. */
  readonly isAttached: boolean;
  readonly results: Readonly<Record<string, string>>;
}

export interface Read extends Interval {
  readonly application: string;
  readonly key: string;
  readonly rows: string;
  readonly isHit: boolean;
}

export interface History {
  /** Oldest first. */
  readonly states: readonly State[];
  readonly syncs: readonly Interval[];
  readonly reads: readonly Read[];
}

export interface Violation {
  readonly rule: "maxLag" | "sync" | "own write" | "never committed";
  readonly read: Read;
  /** The change that replaced the result. */
  readonly missed?: Omit<State, "results">;
}

export function violationsOf(history: History): Violation[] {
  return history.reads.flatMap((read) => violationOf(read, history) ?? []);
}

function violationOf(read: Read, { states, syncs }: History): Violation | undefined {
  const newest = states.findLastIndex(
    ({ startMs, results }) => startMs < read.endMs && results[read.key] === read.rows,
  );
  if (newest === -1) return { rule: "never committed", read };
  if (newest === states.length - 1) return undefined;
  const { results: _, ...missed } = states[newest + 1]!;
  if (states.some(({ isAttached, endMs }, i) => i > newest && isAttached && endMs < read.startMs))
    return { rule: "own write", read, missed };
  if (syncs.some(({ startMs, endMs }) => missed.endMs < startMs && endMs < read.startMs))
    return { rule: "sync", read, missed };
  return missed.endMs + lagMsMax < read.startMs ? { rule: "maxLag", read, missed } : undefined;
}
