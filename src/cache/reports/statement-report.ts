/** The SQL statements that attached query caches have seen, summed over all processes. */
import type { StatementStatus } from "../../telemetry/metrics/query-metrics.ts";

const listedMax = 50;

/** Merges the statements with equal text, and returns those with the most calls first. */
export function busiestStatements(all: readonly StatementStatus[]): StatementStatus[] {
  const sums = new Map<string, StatementStatus>();
  for (const status of all) {
    const sum = sums.get(status.statement);
    sums.set(status.statement, sum === undefined ? status : merged(sum, status));
  }
  return [...sums.values()].sort((a, b) => b.calls - a.calls).slice(0, listedMax);
}

function merged(a: StatementStatus, b: StatementStatus): StatementStatus {
  const [calls, hits] = [a.calls + b.calls, a.hits + b.hits];
  return {
    statement: a.statement,
    calls,
    hits,
    hit_rate: calls && hits / calls,
    saved_ms: a.saved_ms + b.saved_ms,
    tables: [...new Set([...a.tables, ...b.tables])],
    reason: a.reason ?? b.reason,
  };
}
