import { expect, test } from "vitest";
import { advisorOf } from "../query-cache/engine/advisor.ts";
import type { QueryCacheStatus, TableStatus } from "../telemetry/metrics/query-metrics.ts";
import { busiestStatements, queryAnswer, queryReport } from "./query-report.ts";

const unattached = { database: "shop", invalidations: 0, resets: 0, bypassed_reads: 0, warnings: [] };
const products = row(70);

/** The table's only costs are those of its triggers, unless it loses more. */
function row(net_saved_ms: number, trigger_ms = 20): TableStatus {
  const avoided_ms = Math.max(net_saved_ms + trigger_ms, 0);
  const cost_ms = avoided_ms - net_saved_ms;
  return { table: "public.products", hits: 6, writes: 10, net_saved_ms, trigger_ms, avoided_ms, cost_ms };
}

function attached(tables: TableStatus[], more: Partial<QueryCacheStatus> = {}): QueryCacheStatus {
  const time = { saved_ms: 100, miss_ms: 7, trigger_ms: 20, wait_ms: 3 };
  const avoided = { statements: 6, database_ms: 100 };
  const costs = { interception_ms: 7, trigger_ms: 20, signal_ms: 3, catch_up_ms: 0 };
  return { ...unattached, attached: { calls: 8, hits: 6 }, time, avoided, costs, tables, ...more };
}

function reportOf(byNode: Record<string, QueryCacheStatus[]>) {
  return queryReport(new Map(Object.entries(byNode).map(([node, all]) => [node, queryAnswer(all)])));
}

test("hits and times add up over processes, but writes and triggers count once per database and table", () => {
  const younger = { ...row(80, 10), writes: 5 };
  const other = attached([products], { database: "archive" });
  expect(reportOf({ a: [attached([younger])], b: [attached([products]), other], c: [] })).toEqual({
    ...{ processes: 2, calls: 24, hits: 18, hit_rate: 0.75, net_saved_ms: 230, warnings: [] },
    time: { saved_ms: 300, miss_ms: 21, trigger_ms: 40, wait_ms: 9 },
    avoided: { statements: 18, database_ms: 300 },
    costs: { interception_ms: 21, trigger_ms: 40, signal_ms: 9, catch_up_ms: 0 },
    tables: [
      { ...products, database: "shop", hits: 12, net_saved_ms: 160, avoided_ms: 180, cost_ms: 20 },
      { ...products, database: "archive", avoided_ms: 90, cost_ms: 20 },
    ],
  });
});

test("a process's advice against the query cache is shown only if the cluster's costs are higher", () => {
  const costs = { interception_ms: 30, trigger_ms: 20, signal_ms: 2, catch_up_ms: 8 };
  const tables = [{ ...products, avoided_ms: 5, cost_ms: 25 }];
  const withAvoided = (database_ms: number, advice?: string) => [
    attached(tables, { avoided: { statements: 6, database_ms }, costs, ...(advice && { advice }) }),
  ];
  const losing = { a: withAvoided(5, "remove it"), b: withAvoided(90) };
  expect(reportOf(losing)).toMatchObject({
    avoided: { statements: 12, database_ms: 95 },
    costs: { interception_ms: 60, trigger_ms: 20, signal_ms: 4, catch_up_ms: 16 },
    advice: "remove it",
    tables: [{ avoided_ms: 10, cost_ms: 30 }],
  });
  expect(reportOf({ ...losing, b: withAvoided(96) })!.advice).toBeUndefined();
});

test("a process's advice against a table is shown only if the table costs the whole cluster time", () => {
  const advice = advisorOf({
    tables: new Map(),
    installer: undefined,
    reader: { neededTables: new Set(), isUsed: false },
  }).toUnwatch(products.table);
  const writer = attached([{ ...row(-25), hits: 0, advice }]);
  const adviceWith = (reader: TableStatus) =>
    reportOf({ a: [writer], b: [attached([reader])] })!.tables[0]!.advice;
  expect(adviceWith(products)).toBeUndefined();
  expect(adviceWith(row(1))).toBe(advice);
  expect(adviceWith({ ...row(50), advice: "watch `slug`" })).toBe("watch `slug`");
  const costly = attached([{ ...row(-1), advice: "watch `slug`" }]);
  expect(reportOf({ a: [costly], b: [attached([products])] })!.tables[0]!.advice).toBe("watch `slug`");
});

test("the report keeps 200 tables, those with advice first, and counts the triggers of all", () => {
  const rows = (prefix: string) =>
    Array.from({ length: 200 }, (_, i) => ({ ...products, table: prefix + i, hits: i }));
  const advised = { ...products, table: "rare", hits: 0, advice: "watch `slug`" };
  const { tables, time } = reportOf({
    a: [attached(rows("a"))],
    b: [attached(rows("b"))],
    c: [attached([advised])],
  })!;
  expect(tables).toHaveLength(200);
  expect(tables.slice(0, 3).map(({ table }) => table)).toEqual(["rare", "a199", "b199"]);
  expect(time.trigger_ms).toBe(401 * 20);
  expect(reportOf({ a: [attached([])] })!.time.trigger_ms).toBe(20);
});

test("a query cache's warning names its processes, unless all processes with a query cache have it", () => {
  const warning = (...warnings: string[]) => [{ ...unattached, warnings }];
  expect(reportOf({ a: warning(), b: [] })).toBeUndefined();
  expect(reportOf({ a: warning("all", "one"), b: warning("all"), c: [] })).toMatchObject({
    processes: 0,
    warnings: ["all", "a: one"],
  });
  const { warnings } = reportOf({ a: warning(...Array.from({ length: 500 }, (_, i) => `table ${i}`)) })!;
  expect(warnings.slice(19)).toEqual(["table 19", "queries.status() lists further warnings"]);
});

test("the misses of equal statements add up by reason, and rare reasons are counted together", () => {
  const source = (misses: Record<string, number>) => ({
    statements: [{ statement: "SELECT", calls: 100, hits: 0, hit_rate: 0, saved_ms: 0, tables: [], misses }],
  });
  const rare = Object.fromEntries(Array.from({ length: 12 }, (_, i) => [`invalidated by ${i}`, 1]));
  const [merged] = busiestStatements([
    source({ ...rare, "first call": 2 }),
    source({ "first call": 3, "other reasons": 9 }),
  ]);
  expect(Object.entries(merged!.misses!)).toEqual([
    ["first call", 5],
    ...Object.entries(rare).slice(0, 9),
    ["other reasons", 12],
  ]);
});
