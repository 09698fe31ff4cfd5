import { parse as parseUnmodified } from "libpg-query";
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
  "SELECT DISTINCT ON (a) a, -1.5, b[1:2], sum(c) OVER (ROWS 1 PRECEDING) FROM t LEFT JOIN u USING (a) FOR UPDATE",
  "WITH RECURSIVE r AS (VALUES (1) UNION ALL TABLE r) INSERT INTO t TABLE r ON CONFLICT (a) DO UPDATE SET b = $1",
  "MERGE INTO t USING u ON t.a = u.a WHEN MATCHED THEN DELETE RETURNING JSON_OBJECT('a': interval '1' day)",
  "CREATE TABLE t (a int PRIMARY KEY, b text[] REFERENCES u DEFERRABLE) PARTITION BY HASH (a); SET LOCAL x TO 1",
])("the SQL parser returns the same tree as libpg-query's unmodified binary for %s", async (sql) => {
  expect(parse(sql)).toEqual(await parseUnmodified(sql));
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
