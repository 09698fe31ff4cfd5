/** The figures of the applications' query caches, merged over all processes. */
import {
  costMsOf,
  type QueryCacheStatus,
  type StatementStatus,
  type TableStatus,
} from "../telemetry/metrics/query-metrics.ts";
import { mergeQueryWarnings, type QueryWarningsAnswer } from "./cluster-warnings.ts";

const statementsMax = 50;
const tablesMax = 200;
/** Per process. A wrong search path causes a warning for every listed table. */
const warningsMax = 20;
/** Per statement. The misses with rarer reasons are counted together. */
const reasonsMax = 10;
const otherReasons = "other reasons";
/** Begins the advice to stop watching a table. */
const costAdvice = "its writes cost more";

export interface TableReport extends TableStatus {
  readonly database: string;
  readonly avoided_ms: number;
  readonly cost_ms: number;
}

/** The fields that {@link QueryCacheStatus} also has mean the same here. */
export interface QueryReport {
  /** The processes that have attached a query cache. If there are none, only `warnings` has content. */
  readonly processes: number;
  readonly calls: number;
  readonly hits: number;
  readonly hit_rate: number;
  readonly avoided: NonNullable<QueryCacheStatus["avoided"]>;
  readonly costs: NonNullable<QueryCacheStatus["costs"]>;
  readonly advice?: string;
  readonly net_saved_ms: number;
  readonly time: NonNullable<QueryCacheStatus["time"]>;
  readonly warnings: readonly string[];
  /** Up to 200: those with advice, and then those with the most hits and writes. */
  readonly tables: readonly TableReport[];
}

export interface QueryAnswer extends QueryWarningsAnswer {
  readonly statements?: readonly StatementStatus[];
  /** The attached query caches. */
  readonly queryCaches?: readonly Pick<
    QueryCacheStatus,
    "database" | "attached" | "time" | "tables" | "avoided" | "costs" | "advice"
  >[];
}

/** A process's answer to a request for warnings. */
export function queryWarningsAnswer(statuses: readonly QueryCacheStatus[]): QueryWarningsAnswer {
  if (statuses.length === 0) return {};
  const all = [...new Set(statuses.flatMap(({ warnings }) => warnings))];
  const more = all.length > warningsMax ? ["queries.status() lists further warnings"] : [];
  return { queryWarnings: [...all.slice(0, warningsMax), ...more] };
}

/** A process's answer to a request for figures. */
export function queryAnswer(statuses: readonly QueryCacheStatus[]): QueryAnswer {
  return {
    ...queryWarningsAnswer(statuses),
    statements: busiestStatements(statuses),
    queryCaches: statuses
      .filter(({ attached }) => attached !== undefined)
      .map(({ database, attached, time, tables, avoided, costs, advice }) => ({
        database,
        attached,
        time,
        tables,
        avoided,
        costs,
        advice,
      })),
  };
}

/** `answers` is keyed by node ID. Undefined if no query cache is attached or has a warning. */
export function queryReport(answers: ReadonlyMap<string, QueryAnswer>): QueryReport | undefined {
  const byProcess = Array.from(answers.values(), ({ queryCaches = [] }) => queryCaches);
  const caches = byProcess.flat();
  const warnings = mergeQueryWarnings(answers);
  if (caches.length + warnings.length === 0) return undefined;
  const rows = caches.flatMap(({ database, tables = [] }) =>
    tables.map((row) => ({ database, avoided_ms: 0, cost_ms: 0, ...row })),
  );
  const tables = grouped(rows, ({ database, table }) => `${database} ${table}`).map(mergedTable);
  const calls = sum(caches, ({ attached }) => attached?.calls);
  const hits = sum(caches, ({ attached }) => attached?.hits);
  // A process's total also covers the tables for which it has no row.
  const triggersMsOf = (same: typeof caches): number =>
    Math.max(
      largest(same, ({ time }) => time?.trigger_ms ?? 0),
      sum(tables, ({ database, trigger_ms }) => (database === same[0]!.database ? trigger_ms : 0)),
    );
  const time = {
    saved_ms: sum(caches, ({ time }) => time?.saved_ms),
    miss_ms: sum(caches, ({ time }) => time?.miss_ms),
    trigger_ms: sum(
      grouped(caches, ({ database }) => database),
      triggersMsOf,
    ),
    wait_ms: sum(caches, ({ time }) => time?.wait_ms),
  };
  const avoided = {
    statements: hits,
    database_ms: sum(caches, (each) => each.avoided?.database_ms),
  };
  const costs = {
    interception_ms: sum(caches, (each) => each.costs?.interception_ms),
    trigger_ms: time.trigger_ms,
    signal_ms: sum(caches, (each) => each.costs?.signal_ms),
    catch_up_ms: sum(caches, (each) => each.costs?.catch_up_ms),
  };
  const advice =
    costMsOf(costs) > avoided.database_ms ? caches.find((each) => each.advice)?.advice : undefined;
  tables.sort(
    (a, b) =>
      Number(b.advice !== undefined) - Number(a.advice !== undefined) ||
      b.hits + b.writes - (a.hits + a.writes),
  );
  return {
    processes: byProcess.filter(({ length }) => length > 0).length,
    calls,
    hits,
    hit_rate: calls && hits / calls,
    avoided,
    costs,
    ...(advice !== undefined && { advice }),
    net_saved_ms: rounded(time.saved_ms - time.miss_ms - time.trigger_ms - time.wait_ms),
    time,
    warnings,
    tables: tables.slice(0, tablesMax),
  };
}

/** Every process reads the same writes from the change log, so they and their triggers count only once. */
function mergedTable(rows: readonly TableReport[]): TableReport {
  const trigger_ms = largest(rows, (row) => row.trigger_ms);
  const net_saved_ms = rounded(sum(rows, (row) => row.net_saved_ms + row.trigger_ms) - trigger_ms);
  const avoided_ms = sum(rows, (row) => row.avoided_ms);
  const cost_ms = rounded(sum(rows, (row) => row.cost_ms - row.trigger_ms) + trigger_ms);
  // A process that rarely reads a table sees only its costs, and would advise against caching it.
  const advice = rows
    .filter((row) => row.advice !== undefined && (cost_ms > avoided_ms || !row.advice.startsWith(costAdvice)))
    .sort((a, b) => b.hits - a.hits)[0]?.advice;
  return {
    database: rows[0]!.database,
    table: rows[0]!.table,
    hits: sum(rows, ({ hits }) => hits),
    writes: largest(rows, ({ writes }) => writes),
    avoided_ms,
    cost_ms,
    net_saved_ms,
    trigger_ms,
    ...(advice !== undefined && { advice }),
  };
}

/** Merges the statements with equal text, and returns those with the most calls first. */
export function busiestStatements(sources: readonly Pick<QueryAnswer, "statements">[]): StatementStatus[] {
  const all = sources.flatMap(({ statements = [] }) => statements);
  return grouped(all, ({ statement }) => statement)
    .map(mergedStatement)
    .sort((a, b) => b.calls - a.calls)
    .slice(0, statementsMax);
}

function mergedStatement(rows: readonly StatementStatus[]): StatementStatus {
  const [calls, hits] = [sum(rows, (row) => row.calls), sum(rows, (row) => row.hits)];
  const reason = rows.find((row) => row.reason !== undefined)?.reason;
  const misses = missesOf(rows);
  return {
    statement: rows[0]!.statement,
    calls,
    hits,
    hit_rate: calls && hits / calls,
    saved_ms: sum(rows, ({ saved_ms }) => saved_ms),
    tables: [...new Set(rows.flatMap(({ tables }) => tables))],
    ...(reason !== undefined && { reason }),
    ...(misses.length > 0 && { misses: Object.fromEntries(misses) }),
  };
}

/** Sums the statements' misses by reason, the most frequent first. */
export function missesOf(statements: readonly StatementStatus[]): [reason: string, count: number][] {
  const all = statements.flatMap(({ misses = {} }) => Object.entries(misses));
  const named = grouped(all, ([reason]) => reason)
    .map((same): [string, number] => [same[0]![0], sum(same, ([, count]) => count)])
    .filter(([reason]) => reason !== otherReasons)
    .sort((a, b) => b[1] - a[1])
    .slice(0, reasonsMax);
  const rest = sum(all, ([, count]) => count) - sum(named, ([, count]) => count);
  return rest > 0 ? [...named, [otherReasons, rest]] : named;
}

function grouped<T>(items: readonly T[], keyOf: (item: T) => string): T[][] {
  const groups = new Map<string, T[]>();
  for (const item of items) {
    const key = keyOf(item);
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key)!.push(item);
  }
  return [...groups.values()];
}

function sum<T>(items: readonly T[], figure: (item: T) => number | undefined): number {
  return rounded(items.reduce((total, item) => total + (figure(item) ?? 0), 0));
}

function largest<T>(items: readonly T[], figure: (item: T) => number): number {
  return items.reduce((most, item) => Math.max(most, figure(item)), 0);
}

/** Processes report tenths of a millisecond, whose sums have floating-point errors. */
function rounded(value: number): number {
  return Math.round(value * 10) / 10 || 0;
}
