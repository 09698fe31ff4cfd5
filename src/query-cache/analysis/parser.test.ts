import { expect, test } from "vitest";
import { loadParser } from "./parser.ts";

const parse = await loadParser();

test("the SQL parser returns every statement, and encodes text as pg does", () => {
  expect(parse('TABLE "é\ud800"; COMMIT')?.stmts).toMatchObject([
    { stmt: { SelectStmt: { fromClause: [{ RangeVar: { relname: "é\ufffd" } }] } } },
    { stmt: { TransactionStmt: {} } },
  ]);
});

test.each([
  ["a syntax error", "SELECT FROM FROM"],
  ["a NUL", "SELECT 1\0; DELETE FROM t"],
  ["a long chain of operators", `SELECT 1${"+1".repeat(120_000)}`],
  ["deeply nested subqueries", `SELECT ${"(SELECT ".repeat(20_000)}1${")".repeat(20_000)}`],
])("the SQL parser returns undefined for %s, and works afterwards", (_, sql) => {
  const before = parse("SELECT a FROM t WHERE b = $1");
  expect(parse(sql)).toBeUndefined();
  expect(parse("SELECT a FROM t WHERE b = $1")).toEqual({ ...before });
});
