/** The figures of a process's query caches (`ringcache/postgres`). */
import type { Metric, Sample } from "./metric.ts";
import type { StatementStatus, TableStatus } from "./statement-status.ts";

export type { StatementStatus, TableStatus };

/** One query cache of one process. The counts start when it is created. */
export interface QueryCacheStatus {
  /** The share of all statements, including writes, that were hits. From 0 to 1. Present only after `attach`. */
  readonly hit_rate?: number;
  /**
   * The hits, and an estimate of the time that they would have taken in the database, with their round trips. Requests
   * save less time than this, because their statements may overlap.
   */
  readonly avoided?: { readonly statements: number; readonly database_ms: number };
  /** Estimates of what `attach` has cost this process and the database. */
  readonly costs?: Readonly<Record<"interception_ms" | "trigger_ms" | "signal_ms" | "catch_up_ms", number>>;
  /** Present if `costs` exceed the database time avoided. */
  readonly advice?: string;
  /**
   * `time.saved_ms`, minus `miss_ms`, `trigger_ms` and `wait_ms`. It omits some costs, and isn't request time, so
   * prefer `avoided` and `costs`.
   */
  readonly net_saved_ms?: number;
  /**
   * The terms of `net_saved_ms`. `trigger_ms` is the sum of the tables' `trigger_ms`, and `wait_ms` is the time that
   * writes have waited for signals.
   */
  readonly time?: Readonly<Record<"saved_ms" | "miss_ms" | "trigger_ms" | "wait_ms", number>>;
  /** The database's URL, without credentials. */
  readonly database: string;
  /** The age of the last complete catch-up; absent before the first. It grows while the process reads nothing. */
  readonly lag_ms?: number;
  /** The tags that this process has invalidated because of changes in the database. */
  readonly invalidations: number;
  /** How often this process has invalidated all results, because changes may have been missed. */
  readonly resets: number;
  /** Reads that ran their query without the cache. */
  readonly bypassed_reads: number;
  /** Why reads are being bypassed, or results are invalidated more often than necessary. */
  readonly warnings: readonly string[];
  /** The totals of all statements seen. Present only after `attach`. */
  readonly attached?: { readonly calls: number; readonly hits: number };
  /** The results that `attach` holds in this process, and the estimate of their size that `maxMemory` limits. */
  readonly results?: { readonly count: number; readonly memory_bytes: number };
  /** The tables with advice, and then those with the most hits and writes. Present only after `attach`. */
  readonly tables?: readonly TableStatus[];
  /** The 50 busiest statements, most calls first. Present only after `attach`. */
  readonly statements?: readonly StatementStatus[];
}

export function costMsOf(costs: NonNullable<QueryCacheStatus["costs"]>): number {
  return costs.interception_ms + costs.trigger_ms + costs.signal_ms + costs.catch_up_ms;
}

type Statuses = readonly QueryCacheStatus[];

/** Combines the query caches of one database, because a series must be unique. */
function byDatabase(
  figure: (status: QueryCacheStatus) => number | undefined,
  combine = (a: number, b: number): number => a + b,
): (statuses: Statuses) => Sample<number>[] {
  return (statuses) => {
    const values = new Map<string, number>();
    for (const status of statuses) {
      const value = figure(status);
      if (value !== undefined) values.set(status.database, combine(values.get(status.database) ?? 0, value));
    }
    return Array.from(values, ([database, value]) => ({ labels: { database }, value }));
  };
}

export const queryMetrics: readonly Metric<Statuses>[] = [
  {
    name: "ringcache_query_lag_seconds",
    type: "gauge",
    help: "Age of this process's last complete catch-up with the database.",
    labels: ["database"],
    advice: "The age exceeds `maxLag` in an idle process too, so alert on bypassed reads instead.",
    read: byDatabase(({ lag_ms }) => lag_ms && lag_ms / 1_000, Math.max),
  },
  {
    name: "ringcache_query_invalidations_total",
    type: "counter",
    help: "Tags that this process invalidated because of changes in the database.",
    labels: ["database"],
    advice: "If the hit rate is low, name columns in `reads` instead of whole tables.",
    read: byDatabase(({ invalidations }) => invalidations),
  },
  {
    name: "ringcache_query_resets_total",
    type: "counter",
    help: "Invalidations of all cached queries, because changes may have been missed.",
    labels: ["database"],
    advice:
      "Normal after a restart of the database or of the whole cache, and after a long time without reads.",
    read: byDatabase(({ resets }) => resets),
  },
  {
    name: "ringcache_query_bypassed_reads_total",
    type: "counter",
    help: "Reads that ran their query without the cache.",
    labels: ["database"],
    advice: "If it keeps rising, see `queries-bypassed` in the log, or the warnings in `cache.status()`.",
    read: byDatabase(({ bypassed_reads }) => bypassed_reads),
  },
  {
    name: "ringcache_query_statements_total",
    type: "counter",
    help: "Statements seen by `attach`, including writes.",
    labels: ["database"],
    advice: "If it stays at 0, the application may use another copy of `pg`.",
    read: byDatabase(({ attached }) => attached?.calls),
  },
  {
    name: "ringcache_query_statement_hits_total",
    type: "counter",
    help: "Statements that `attach` answered from the cache.",
    labels: ["database"],
    advice: "The dashboard and `queries.status()` say why a statement isn't cached.",
    read: byDatabase(({ attached }) => attached?.hits),
  },
  {
    name: "ringcache_query_memory_bytes",
    type: "gauge",
    help: "Memory of the results that `attach` holds in this process.",
    labels: ["database"],
    advice: "If it stays near the query cache's `maxMemory` and the hit rate is low, raise `maxMemory`.",
    read: byDatabase(({ results }) => results?.memory_bytes),
  },
];
