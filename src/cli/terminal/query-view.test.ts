import { expect, test } from "vitest";
import { formatQueries, withQueryAnswer } from "./query-view.ts";
import type { StatusSnapshot } from "./status-view.ts";

const row = {
  database: "shop",
  table: "public.products",
  hits: 1_200,
  writes: 3,
  avoided_ms: 1_600,
  cost_ms: 100,
  net_saved_ms: 1_500,
  trigger_ms: 9,
};
const statement = { statement: "SELECT", calls: 1_600, hits: 1_200, hit_rate: 0.75, saved_ms: 0, tables: [] };

function snapshot(changes: Partial<StatusSnapshot["queries"]> = {}): StatusSnapshot {
  const queries: StatusSnapshot["queries"] = {
    ...{ processes: 2, calls: 1_600, hits: 1_200, hit_rate: 0.75, net_saved_ms: 1_200 },
    avoided: { statements: 1_200, database_ms: 1_900 },
    costs: { interception_ms: 400, trigger_ms: 200, signal_ms: 0, catch_up_ms: 50 },
    time: { saved_ms: 1_800, miss_ms: 400, trigger_ms: 200, wait_ms: 0 },
    warnings: [],
    tables: [
      { ...row, table: "public.log", hits: 0, avoided_ms: 0, cost_ms: 300, advice: "add it to `except`" },
      row,
    ],
    statements: [
      { ...statement, misses: { "first call": 100, "invalidated by public.products.price": 300 } },
    ],
    missing_nodes: [],
    ...changes,
  };
  return { queries } as StatusSnapshot;
}

test("status begins with what was avoided and the costs, followed by miss reasons and tables", () => {
  expect(formatQueries(snapshot({ missing_nodes: ["web-3"] }))).toBe(
    `query cache     avoided 75.0% of 1,600 statements and about 1.9 s of database time, for 650 ms of costs
costs           interception 400 ms, triggers 200 ms, signals 0 ms, catch-ups 50 ms
misses          300 × invalidated by public.products.price
                100 × first call
not included    no answer from web-3

TABLE             HITS  WRITES  AVOIDED   COSTS  ADVICE
public.log           0       3     0 ms  300 ms  add it to \`except\`
public.products  1,200       3    1.6 s  100 ms

`,
  );
  expect(formatQueries({} as StatusSnapshot) + formatQueries(snapshot({ processes: 0 }))).toBe("");
});

test("status and top say when the query cache costs time", () => {
  const costly = snapshot({ avoided: { statements: 1_200, database_ms: 40 }, advice: "remove the flag" });
  const line =
    "query cache     avoided 75.0% of 1,600 statements and about 40 ms of database time, for 650 ms of costs";
  expect(formatQueries(costly).split("\n")[2]).toBe("advice          remove the flag");
  expect(formatQueries(costly).split("\n")[0]).toBe(line);
  const view = { facts: ["state"], brief: ["state"], head: "", rows: [], nodes: [] };
  expect(withQueryAnswer(view, costly, { colours: false })).toMatchObject({
    facts: [line, "state"],
    brief: [line, "state"],
  });
});

test("status escapes table names, advice and reasons, and lists ten tables with their databases", () => {
  const text = "\x1b[2J\n";
  const tables = Array.from({ length: 12 }, (_, i) => ({
    ...row,
    database: `db${i}`,
    table: text,
    advice: text,
  }));
  const output = formatQueries(snapshot({ tables, statements: [{ ...statement, misses: { [text]: 1 } }] }));
  expect(output).not.toContain("\x1b");
  expect(output).toMatch(/\n\\u001b\[2J\\u000a in db9 .*\nand 2 more, which --json lists\n/);
});
