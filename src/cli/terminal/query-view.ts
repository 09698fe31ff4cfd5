/** The query caches' part of `ringcache status`. Their warnings are listed with the cluster's. */
import { counted } from "../../base/counted.ts";
import { missesOf, type QueryReport, type TableReport } from "../../reports/query-report.ts";
import { costMsOf } from "../../telemetry/metrics/query-metrics.ts";
import { alignColumns, type Fact, factLine } from "./columns.ts";
import { printable } from "./printable.ts";
import {
  formatCount,
  formatSeconds,
  formatShare,
  type StatusSnapshot,
  truncateTo,
  type View,
  type ViewOptions,
} from "./status-view.ts";

const tablesShownMax = 10;
const reasonsShownMax = 5;

/** Empty if no query cache is attached. Lines are left whole, so that advice is never cut off. */
export function formatQueries({ queries }: StatusSnapshot): string {
  if (!queries?.processes) return "";
  const { costs, advice, statements, missing_nodes: missing, tables } = queries;
  const { interception_ms, trigger_ms, signal_ms, catch_up_ms } = costs;
  const facts: Fact[] = [
    answerOf(queries),
    [
      "costs",
      `interception ${formatMs(interception_ms)}, triggers ${formatMs(trigger_ms)}, signals ${formatMs(signal_ms)}, catch-ups ${formatMs(catch_up_ms)}`,
    ],
    ...(advice === undefined ? [] : [["advice", advice] satisfies Fact]),
    ...missesOf(statements)
      .slice(0, reasonsShownMax)
      .map(([reason, count], i): Fact => [i === 0 ? "misses" : "", `${formatCount(count)} × ${reason}`]),
  ];
  if (missing.length > 0) facts.push(["not included", `no answer from ${missing.join(", ")}`]);
  const lines = facts.map((fact) => printable(factLine(fact)));
  return `${[...lines, ...(tables.length > 0 ? ["", ...tableLines(tables)] : [])].join("\n")}\n\n`;
}

/** Puts the answer above the live view, which has no room for the rest. */
export function withQueryAnswer(view: View, { queries }: StatusSnapshot, { columns }: ViewOptions): View {
  if (!queries?.processes) return view;
  const line = truncateTo(columns)(factLine(answerOf(queries)));
  return { ...view, facts: [line, ...view.facts], brief: [line, ...view.brief] };
}

function answerOf({ calls, hit_rate, avoided, costs }: QueryReport): Fact {
  const times = `about ${formatMs(avoided.database_ms)} of database time, for ${formatMs(costMsOf(costs))} of costs`;
  return [
    "query cache",
    `avoided ${formatShare(hit_rate)} of ${counted(Math.round(calls), "statement")} and ${times}`,
  ];
}

function tableLines(tables: readonly TableReport[]): string[] {
  const hasOneDatabase = tables.every(({ database }) => database === tables[0]!.database);
  const rows = [
    ["TABLE", "HITS", "WRITES", "AVOIDED", "COSTS", "ADVICE"],
    ...tables
      .slice(0, tablesShownMax)
      .map(({ database, table, hits, writes, avoided_ms, cost_ms, advice = "" }) => [
        printable(hasOneDatabase ? table : `${table} in ${database}`),
        formatCount(hits),
        formatCount(writes),
        formatMs(avoided_ms),
        formatMs(cost_ms),
        printable(advice),
      ]),
  ];
  const right = { right: true };
  const more = tables.length - tablesShownMax;
  return [
    ...alignColumns(rows, [{}, right, right, right, right]).map((line) => line.trimEnd()),
    ...(more > 0 ? [`and ${more} more, which --json lists`] : []),
  ];
}

function formatMs(ms: number): string {
  return ms === 0 ? "0 ms" : formatSeconds(ms / 1_000);
}
