/** The differential test of the rules by which a result survives a change of its tables, with a mutant for each rule and trap. */
import { expect, onTestFinished, test, vi } from "vitest";
import * as usage from "../../../src/query-cache/analysis/column-usage.ts";
import * as dependencies from "../../../src/query-cache/analysis/dependencies.ts";
import * as names from "../../../src/query-cache/analysis/name-scope.ts";
import * as changes from "../../../src/query-cache/changed-columns.ts";
import * as triggers from "../../../src/query-cache/install/trigger-sql.ts";
import { Random } from "../../simulation/random.ts";
import { useServer } from "../shop.ts";
import { compare, expectWrongResult, seeds } from "./comparison.ts";
import { RandomReports } from "./random-reports.ts";

const server = useServer();
const workloadOf = (seed: number) => new RandomReports(new Random(seed));

test.for(seeds)("every result equals that of a plain connection (seed %i)", async (seed) => {
  const { changed, kept } = await compare(server, workloadOf(seed));
  expect(changed).toBeGreaterThan(100);
  expect(kept).toBeGreaterThan(200);
});

/** Replaces a module's function with one that gets the original first. */
function wrap<K extends string, M extends Record<K, (...args: never) => unknown>>(
  module: M,
  name: K,
  wrong: (right: M[K], ...args: Parameters<M[K]>) => unknown,
): () => void {
  return () => {
    const right = module[name];
    const spy = vi.spyOn(module as unknown as Record<string, (...args: unknown[]) => unknown>, name as string);
    spy.mockImplementation((...args) => wrong(right, ...(args as Parameters<M[K]>)));
  };
}

/** The analysis gets a syntax tree in which `replace` has replaced each property, as in `JSON.parse`. */
const inTree = (replace: Parameters<typeof JSON.parse>[1]) =>
  wrap(dependencies, "dependenciesOf", (right, tree, environment) =>
    right(JSON.parse(JSON.stringify(tree), replace), environment),
  );
const without = (property: string) => inTree((key, value) => (key === property ? undefined : value));

const inMentions = (replace: (mention: dependencies.Mention) => Partial<dependencies.Mention>) =>
  wrap(dependencies, "dependenciesOf", (right, ...args) => {
    const plan = right(...args);
    return typeof plan === "string"
      ? plan
      : { ...plan, mentions: plan.mentions.map((each) => ({ ...each, ...replace(each) })) };
  });

const inTrigger = (pattern: RegExp, replacement: string) =>
  wrap(triggers, "triggerBodySql", (right, ...args) => {
    expect(right(...args)).toMatch(pattern);
    return right(...args).replace(pattern, replacement);
  });

const allPlain = (fields: names.Field[]) =>
  fields.map((field) => ({ ...field, isPlain: field.sources.length === 1 }));

const mutants: Record<string, () => void> = {
  "ignores output columns": inMentions(() => ({ output: [] })),
  "treats control columns as output": inMentions(({ control, output }) => ({
    control: [],
    output: [...control, ...output],
  })),
  "reads no column through *": wrap(names, "fieldsOf", (right, column, scope) =>
    right(column, scope).map((field) =>
      "A_Star" in column.fields!.at(-1)! ? { ...field, sources: [], isPlain: false } : field,
    ),
  ),
  "reads no column through a whole row": wrap(names, "fieldsOf", (right, column, scope) =>
    /^\[\{"String":\{"sval":"x"\}\}\]$/.test(JSON.stringify(column.fields)) ? [] : right(column, scope),
  ),
  "trusts a trigger that lacks a new column": wrap(changes, "changedRowsOf", (right, table, entries) =>
    right({ ...table, layout: entries[0]?.details?.[1] ?? "" }, entries),
  ),
  "takes no name in ORDER BY for an alias": wrap(
    usage,
    "groupAndSort",
    (right, select, fields, scope, visit) => {
      right(
        select,
        fields.map((field) => (select.sortClause ? { ...field, name: "other" } : field)),
        scope,
        visit,
      );
      return right({ ...select, sortClause: [] }, fields, scope, visit);
    },
  ),
  "prefers an alias to a column in GROUP BY": wrap(
    usage,
    "groupAndSort",
    (right, select, fields, scope, visit) => right(select, fields, { ...scope, items: [] }, visit),
  ),
  "ignores positions": without("ival"),
  "ignores HAVING": without("havingClause"),
  "ignores ON": without("quals"),
  "ignores USING": without("usingClause"),
  "ignores NATURAL": without("isNatural"),
  "ignores the arguments of a function in FROM": without("functions"),
  "ignores a window function": wrap(
    usage,
    "mayMixRows",
    (right, node, names) => !JSON.stringify(node).includes('"over"') && right(node, names),
  ),
  "ignores a named window": without("windowClause"),
  "ignores DISTINCT": without("distinctClause"),
  "ignores the columns of a set operation": inTree((key, value) =>
    /^[lr]arg$/.test(key) && value.targetList ? { ...value, targetList: [] } : value,
  ),
  "ignores a set-returning function": wrap(usage, "mayMixRows", (right, node) => right(node, new Set())),
  "logs only the new value of a filter's column": inTrigger(/details && %2\$L/, "details && %2$L AND false"),
  "takes an expression for a witness": wrap(usage, "groupAndSort", (right, select, fields, ...rest) =>
    right(select, allPlain(fields), ...rest),
  ),
  "takes a lateral subquery's copy for a witness": wrap(names, "fieldsOf", (right, ...args) => {
    const fields = right(...args);
    return fields.length === 1 &&
      fields[0]!.sources.length === 1 &&
      !args[1].items.some(({ name }) => name === "x") &&
      args[1].outer?.items.some(({ name, reference }) => name === "x" && reference)
      ? allPlain(fields)
      : fields;
  }),
  "has witnesses under grouping sets": inTree((_, value) =>
    value.GroupingSet
      ? { RowExpr: { args: value.GroupingSet.content, row_format: "COERCE_IMPLICIT_CAST" } }
      : value,
  ),
  "has witnesses in a CTE that is used twice": wrap(usage, "addOutput", (right, fields) => {
    for (const { reference } of usage.sourcesOf(fields)) reference.isShared = false;
    right(fields);
  }),
  "ignores a witness that is NULL": wrap(dependencies, "witnessHashesOf", (right, column, values) =>
    right(column, values && new Set([...values].filter((value) => value !== null))),
  ),
  "compares values as trimmed text": inTrigger(
    /record_image_ne\(ROW\((.*?)\), ROW\((.*?)\)\)/,
    "rtrim(concat($1)) <> rtrim(concat($2))",
  ),
  "takes a large value for unchanged": inTrigger(/> 2000 OR /, "<= 2000 AND "),
  "cancels rows that differ in spaces or NULLs": inTrigger(
    /record_send\((.*?\)?)\)\), 'hex'/g,
    "textsend(translate(($1)::text, ' \"', ''))), 'hex'",
  ),
  "cancels rows that were too large to hash": inTrigger(
    /16\) END FROM changed_rows/,
    "16) ELSE 'large' END FROM changed_rows",
  ),
  "cancels rows with another key": wrap(changes, "changedRowsOf", (right, table, entries) =>
    right({ ...table, primary_key: [] }, entries),
  ),
  "cancels across a parent and its child": wrap(changes, "changedRowsOf", (right, table, entries) =>
    right({ ...table, members: [""] }, entries),
  ),
  "cancels as sets": wrap(changes, "changedRowsOf", (right, table, entries) => {
    const rows = right(table, entries) as (changes.ChangedRows & { digest?: string })[];
    const paired = (digest = "none") =>
      rows.find((row) => row.columns && row.digest?.startsWith(digest.slice(0, 16)));
    return rows.map((row) => ({ ...row, columns: row.columns ?? paired(row.digest)?.columns }));
  }),
  "cancels across transactions": () => {
    inTrigger(/nullif\(current_setting\('ringcache.salt', true\), ''\)/, "'constant'")();
    wrap(changes, "changedRowsOf", (right, table, entries) =>
      right(
        table,
        entries.map((entry) => ({ ...entry, xid: "" })),
      ),
    )();
  },
};

test.for(Object.keys(mutants))(
  "the comparison catches a cache that %s",
  { timeout: 900_000 },
  async (name) => {
    mutants[name]!();
    onTestFinished(() => void vi.restoreAllMocks());
    await expectWrongResult(server, workloadOf);
  },
);
