/** The differential test of the rules by which a result survives a change of its tables, with a mutant for each rule and trap. */
import { expect, onTestFinished, test, vi } from "vitest";
import * as usage from "../../../src/query-cache/analysis/column-usage.ts";
import * as dependencies from "../../../src/query-cache/analysis/dependencies.ts";
import * as names from "../../../src/query-cache/analysis/name-scope.ts";
import { partsOf } from "../../../src/query-cache/analysis/tree.ts";
import { Recording } from "../../../src/query-cache/attach/recorded-result.ts";
import * as changes from "../../../src/query-cache/changed-columns.ts";
import * as triggers from "../../../src/query-cache/install/trigger-sql.ts";
import { Random } from "../../simulation/random.ts";
import { useServer } from "../shop.ts";
import { compare, expectWrongResult, seeds, type Workload } from "./comparison.ts";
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
  wrong: (this: M, right: M[K], ...args: Parameters<M[K]>) => unknown,
): () => void {
  return () => {
    const right = module[name];
    const spy = vi.spyOn(
      module as unknown as Record<string, (...args: unknown[]) => unknown>,
      name as string,
    );
    spy.mockImplementation(function (this: M, ...args) {
      return wrong.call(this, right, ...(args as Parameters<M[K]>));
    });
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
    return "message" in plan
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

/** For each, the queries that can reveal it. */
const wrongAnalyses: Record<string, [RegExp, () => void]> = {
  "ignores output columns": [/./, inMentions(() => ({ output: [] }))],
  "treats control columns as output": [
    /LIMIT/,
    inMentions(({ control, output }) => ({ control: [], output: [...control, ...output] })),
  ],
  "reads no column through *": [
    /\*/,
    wrap(names, "fieldsOf", (right, column, scope) =>
      right(column, scope).map((field) =>
        "A_Star" in column.fields!.at(-1)! ? { ...field, sources: [], isPlain: false } : field,
      ),
    ),
  ],
  "reads no column through a whole row": [
    /x::text|\(x\)/,
    wrap(names, "fieldsOf", (right, column, scope) =>
      partsOf(column.fields).join() === "x" ? [] : right(column, scope),
    ),
  ],
  "takes no name in ORDER BY for an alias": [
    /ORDER BY [abc],/,
    wrap(usage, "groupAndSort", (right, select, fields, scope, visit) => {
      const renamed = fields.map((field) => ({ ...field, name: "other" }));
      right({ sortClause: select.sortClause ?? [] }, renamed, scope, visit);
      return right({ ...select, sortClause: [] }, fields, scope, visit);
    }),
  ],
  "prefers an alias to a column in GROUP BY": [
    /GROUP BY a/,
    wrap(usage, "groupAndSort", (right, select, fields, scope, visit) =>
      right(select, fields, { ...scope, items: [] }, visit),
    ),
  ],
  "ignores positions": [/BY [2-4]/, without("ival")],
  "ignores HAVING": [/HAVING max/, without("havingClause")],
  "ignores ON": [/ ON x/, without("quals")],
  "ignores USING": [/USING/, without("usingClause")],
  "ignores NATURAL": [/NATURAL/, without("isNatural")],
  "ignores the arguments of a function in FROM": [/\) v$/, without("functions")],
  "ignores a window function": [
    /^SELECT x.id,[^ ]*x.b.*OVER[^$]*LIMIT/,
    wrap(
      usage,
      "mayMixRows",
      (right, node, setReturning) => !JSON.stringify(node).includes('"over"') && right(node, setReturning),
    ),
  ],
  "ignores a named window": [/WINDOW/, without("windowClause")],
  "ignores DISTINCT": [/DISTINCT x/, without("distinctClause")],
  "ignores the columns of a set operation": [
    /UNION|EXCEPT|INTERSECT/,
    inTree((key, value) =>
      /^[lr]arg$/.test(key) && value.targetList ? { ...value, targetList: [] } : value,
    ),
  ],
  "ignores a set-returning function": [
    /id, unnest/,
    wrap(usage, "mayMixRows", (right, node) => right(node, new Set())),
  ],
  "takes an expression or aggregate for a witness": [
    /\|\||max/,
    wrap(usage, "groupAndSort", (right, select, fields, ...rest) => right(select, allPlain(fields), ...rest)),
  ],
  "takes a lateral subquery's copy for a witness": [
    /^SELECT y.k/,
    wrap(names, "fieldsOf", (right, column, scope) => {
      const [item] = scope.outer?.items ?? [];
      return item?.reference && scope.items[0]?.name === "z"
        ? allPlain(right(column, scope))
        : right(column, scope);
    }),
  ],
  "has witnesses under grouping sets": [
    /^SELECT (x.id,)?x.a,.*grouping/,
    inTree((_, value) =>
      value.GroupingSet
        ? { RowExpr: { args: value.GroupingSet.content, row_format: "COERCE_IMPLICIT_CAST" } }
        : value,
    ),
  ],
  "has witnesses in a CTE that is used twice": [
    /WITH w/,
    wrap(usage, "addOutput", (right, fields) => {
      for (const { reference } of usage.sourcesOf(fields)) reference.isShared = false;
      right(fields);
    }),
  ],
  "ignores a witness that is NULL": [
    /./,
    wrap(dependencies, "witnessHashesOf", (right, column, values) =>
      right(column, values && new Set([...values].filter((value) => value !== null))),
    ),
  ],
  "takes another column of the same name for a witness": [
    /AS v, y.id/,
    wrap(Recording.prototype, "valuesOf", function (this: Recording, right, name) {
      const { columns } = this;
      this.columns = columns.map((column, i) => (i === 0 ? { ...column, name: "other" } : column));
      const values = right.call(this, name);
      this.columns = columns;
      return values;
    }),
  ],
};

/** For each, the writes that can reveal it. */
const wrongLogs: Record<string, [RegExp, () => void]> = {
  "trusts a trigger that lacks a new column": [
    /UPDATE u SET c/,
    wrap(changes, "changedRowsOf", (right, table, entries) =>
      right({ ...table, layout: entries[0]?.details?.[1] ?? "" }, entries),
    ),
  ],
  "logs only the new value of a watched column": [
    /^BEGIN; UPDATE/,
    inTrigger(/details && %2\$L/, "details && %2$L AND false"),
  ],
  "compares values as trimmed text": [
    /^BEGIN; UPDATE.*CASE/,
    inTrigger(/record_image_ne\(ROW\((.*?)\), ROW\((.*?)\)\)/, "rtrim(concat($1)) <> rtrim(concat($2))"),
  ],
  "takes a large value for unchanged": [/md5/, inTrigger(/> 2000 OR /, "<= 2000 AND ")],
  "cancels rows that differ in spaces or NULLs": [
    /UPDATE stash.*CASE/,
    inTrigger(/record_send\((.*?\)?)\)\), 'hex'/g, "textsend(translate(($1)::text, ' \"', ''))), 'hex'"),
  ],
  "cancels rows that were too large to hash": [
    /UPDATE stash.*md5/,
    inTrigger(/16\) END FROM changed_rows/, "16) ELSE 'large' END FROM changed_rows"),
  ],
  "cancels rows with another key": [
    /stash.*% 20/,
    wrap(changes, "changedRowsOf", (right, table, entries) => right({ ...table, primary_key: [] }, entries)),
  ],
  "cancels across a parent and its child": [
    /INTO t /,
    wrap(changes, "changedRowsOf", (right, table, entries) => right({ ...table, members: [""] }, entries)),
  ],
  "cancels as sets": [
    /free, a, b, c|DISTINCT ON/,
    wrap(changes, "changedRowsOf", (right, table, entries) => {
      const rows = right(table, entries) as (changes.ChangedRows & { digest?: string })[];
      const paired = (digest = "none") =>
        rows.find((row) => row.columns && row.digest?.startsWith(digest.slice(0, 16)));
      return rows.map((row) => ({ ...row, columns: row.columns ?? paired(row.digest)?.columns }));
    }),
  ],
  "cancels across transactions": [
    /^INSERT/,
    () => {
      inTrigger(/current_setting\('ringcache.salt', true\)/g, "'constant'")();
      wrap(changes, "changedRowsOf", (right, table, entries) =>
        right(
          table,
          entries.map((entry) => ({ ...entry, xid: "" })),
        ),
      )();
    },
  ],
};

/** A mutant is found much sooner among the statements that concern it. */
async function expectFound(mutate: () => void, queries: RegExp, writes: RegExp): Promise<void> {
  mutate();
  onTestFinished(() => void vi.restoreAllMocks());
  const focused = (seed: number): Workload => {
    const all = workloadOf(seed);
    const query: Workload["query"] = () => {
      const next = all.query();
      return queries.test(next.text) ? next : query();
    };
    const write: Workload["write"] = () => {
      const next = all.write();
      return writes.test(next.sql) || next.sql.startsWith("ALTER") ? next : write();
    };
    return { schema: () => all.schema(), query, write };
  };
  await expectWrongResult(server, focused, 50);
}

test.for(Object.entries(wrongAnalyses))(
  "the comparison catches an analysis that %s",
  { timeout: 900_000 },
  ([, [queries, mutate]]) => expectFound(mutate, queries, /^BEGIN; UPDATE/),
);

test.for(Object.entries(wrongLogs))(
  "the comparison catches a log that %s",
  { timeout: 900_000 },
  ([, [writes, mutate]]) => expectFound(mutate, /^.{0,150}$/, writes),
);
