/**
 * Finds the tables that a pure SELECT reads, with the columns that it uses and their equality filters. A table reference has a *filter* on a column if
 * removing all rows with other values in that column could never change the result.
 */
import type * as Sql from "@pgsql/types";
import type { CoveredTable } from "../coverage.ts";
import type { Refusal } from "../refusals.ts";
import {
  addControl,
  addOutput,
  fieldsOfTable,
  groupAndSort,
  mayMixRows,
  opaque,
  sourcesOf,
} from "./column-usage.ts";
import {
  columnOf,
  type Field,
  type FromItem,
  fieldsOf,
  type NameScope,
  type Reference,
  type Source,
} from "./name-scope.ts";
import { type Operand, operandsOf } from "./operands.ts";
import { mayBeRelativeTime, relativeTimeRefusal, timeConversionInput } from "./relative-time.ts";
import { baseNameOf, partsOf, walk } from "./tree.ts";

/** Returns the table, or why a statement that reads it can't be cached. */
export type ResolveTable = (name: Sql.RangeVar) => CoveredTable | Refusal;

/** `column` is spelled as in `reads`. */
interface WatchedColumn {
  readonly reference: Reference;
  readonly column: string;
}

const equalityKinds: readonly Sql.A_Expr["kind"][] = ["AEXPR_OP", "AEXPR_IN", "AEXPR_OP_ANY"];

export class References {
  readonly all: Reference[] = [];
  refusal: Refusal | undefined;
  parameterCount = 0;
  readonly #resolve: ResolveTable;
  readonly #setReturningNames: ReadonlySet<string>;
  readonly #comparisons: [WatchedColumn, Operand[]][] = [];
  /** Pairs of columns that must be equal. A filter on the second also applies to the first. */
  readonly #equalities: [WatchedColumn, WatchedColumn][] = [];
  /** How often each parameter is used outside `#comparisons`. Such a use could give it a type that rounds or truncates it. */
  readonly #otherUses = new Map<string | number, number>();

  constructor(tree: Sql.ParseResult, resolve: ResolveTable, setReturningNames: ReadonlySet<string>) {
    this.#resolve = resolve;
    this.#setReturningNames = setReturningNames;
    const { SelectStmt } = tree.stmts![0]!.stmt as { SelectStmt: Sql.SelectStmt };
    addOutput(this.#visitSelect(SelectStmt, { items: [], ctes: new Map() }));
    for (const [column, operands] of this.#comparisons)
      if (!operands.some(({ source }) => this.#otherUses.get(source))) this.#addFilter(column, operands);
  }

  #addFilter({ reference, column }: WatchedColumn, operands: Operand[]): void {
    if (reference.filters.has(column)) return;
    reference.filters.set(column, operands);
    for (const [to, from] of this.#equalities)
      if (from.reference === reference && from.column === column) this.#addFilter(to, operands);
  }

  /** Returns the columns from which the values of the expressions in `tree` are computed. */
  #visit(tree: object, scope: NameScope): Source[] {
    const fields: (readonly Field[])[] = [];
    walk(tree, (name, node) => {
      const { subLinkType, subselect } = node as Sql.SubLink;
      if (subLinkType === "EXISTS_SUBLINK") {
        this.#visit(subselect!, scope);
        return false;
      }
      if (name === "SelectStmt") fields.push(this.#visitSelect(node, scope));
      else if (name === "ColumnRef") fields.push(fieldsOf(node, scope));
      else if (name === "ParamRef") this.#countUse((node as Sql.ParamRef).number ?? 0, 1);
      else if (name === "sval" && mayBeRelativeTime((node as Sql.String).sval ?? ""))
        this.refusal ??= { message: relativeTimeRefusal };
      const input = timeConversionInput(name, node);
      if (input !== undefined && !/^(date|time)/.test(columnOf(input, scope)?.catalog.output ?? ""))
        this.refusal ??= { message: "it may convert text to a date relative to the current time" };
      return name !== "SelectStmt" && name !== "ColumnRef";
    });
    return sourcesOf(fields.flat());
  }

  #countUse(parameter: number, uses: number): void {
    this.parameterCount = Math.max(this.parameterCount, parameter);
    this.#otherUses.set(parameter, (this.#otherUses.get(parameter) ?? 0) + uses);
  }

  /** Returns the query's columns. */
  #visitSelect(select: Sql.SelectStmt, outer: NameScope): Field[] {
    const { withClause, fromClause = [], larg, rarg, targetList = [], ...clauses } = select;
    const { sortClause, groupClause, distinctClause, ...rest } = clauses;
    let scope: NameScope = { items: [], ctes: this.#visitWith(withClause, outer), outer };
    const sides = [larg, rarg].map((side) => (side === undefined ? [] : this.#visitSelect(side, scope)));
    for (const item of fromClause)
      scope = { ...scope, items: [...scope.items, ...this.#visitFrom(item, scope)] };
    this.#addCondition(rest.whereClause, scope, scope.items);
    addControl(this.#visit(rest, scope));
    addControl(sourcesOf(sides.flat()));
    const fields = [
      ...(rest.valuesLists === undefined ? [] : opaque([])),
      ...sides[0]!.map(({ name }) => ({ name, sources: [], isPlain: false })),
      ...targetList.flatMap((target) =>
        this.#visitTarget((target as { ResTarget: Sql.ResTarget }).ResTarget, scope),
      ),
    ];
    return groupAndSort(select, fields, scope, (key) => this.#visit(key, scope));
  }

  #visitWith(clause: Sql.WithClause | undefined, outer: NameScope): NameScope["ctes"] {
    const own = (clause?.ctes ?? []).map(
      (cte) => (cte as { CommonTableExpr: Sql.CommonTableExpr }).CommonTableExpr,
    );
    const ctes = new Map(outer.ctes);
    // Without RECURSIVE, a CTE sees only the earlier ones, so its own name means a table.
    if (clause?.recursive)
      for (const { ctename } of own) ctes.set(ctename!, { fields: opaque([]), isUsed: false });
    for (const { ctename, ctequery, ...rest } of own) {
      const { SelectStmt } = ctequery as { SelectStmt: Sql.SelectStmt };
      const fields = this.#visitSelect(SelectStmt, { ...outer, ctes });
      this.#visit(rest, outer);
      ctes.set(ctename!, {
        fields: clause!.recursive || rest.aliascolnames ? opaque(fields) : fields,
        isUsed: false,
      });
    }
    return ctes;
  }

  #visitTarget({ name, val }: Sql.ResTarget, scope: NameScope): Field[] {
    const sources = this.#visit(val!, scope);
    if (mayMixRows(val!, this.#setReturningNames)) addControl(sources);
    // PostgreSQL ignores the alias of `t.*` and `(t).*`.
    if ("A_Indirection" in val! && "A_Star" in val.A_Indirection.indirection!.at(-1)!)
      return [{ name: undefined, sources, isPlain: false }];
    if (!("ColumnRef" in val!)) return [{ name, sources, isPlain: false }];
    const own = baseNameOf(val.ColumnRef.fields);
    const found = fieldsOf(val.ColumnRef, scope);
    return own === ""
      ? found
      : [{ name: name ?? own, sources, isPlain: found.length === 1 && found[0]!.isPlain }];
  }

  /** `lateral` has the items to the left of this one, which only functions and LATERAL subqueries see. */
  #visitFrom(node: Sql.Node, lateral: NameScope): FromItem[] {
    if ("JoinExpr" in node) return this.#visitJoin(node.JoinExpr, lateral);
    if ("RangeVar" in node) return [this.#itemOf(node.RangeVar, lateral)];
    const [{ alias }] = Object.values(node) as [Sql.RangeSubselect | Sql.RangeFunction];
    if (!("RangeSubselect" in node)) {
      addControl(this.#visit(node, lateral));
      return [{ name: alias?.aliasname, fields: opaque([]) }];
    }
    const { SelectStmt } = node.RangeSubselect.subquery as { SelectStmt: Sql.SelectStmt };
    const fields = this.#visitSelect(
      SelectStmt,
      node.RangeSubselect.lateral ? lateral : { ...lateral, items: [] },
    );
    return [{ name: alias?.aliasname, fields: alias?.colnames ? opaque(fields) : fields }];
  }

  #itemOf(range: Sql.RangeVar, { ctes }: NameScope): FromItem {
    const { schemaname, relname, alias } = range;
    const name = alias?.aliasname ?? relname;
    const cte = schemaname === undefined ? ctes.get(relname!) : undefined;
    if (cte !== undefined) {
      for (const { sources, isPlain } of cte.fields)
        if (isPlain && cte.isUsed) sources[0]!.reference.isShared = true;
      cte.isUsed = true;
      return { name, fields: alias?.colnames ? opaque(cte.fields) : cte.fields };
    }
    const table = this.#resolve(range);
    if ("message" in table) {
      this.refusal ??= table;
      return { name, fields: [] };
    }
    const reference: Reference = {
      table,
      filters: new Map(),
      unwatched: new Set(),
      control: new Set(),
      output: new Set(),
      shown: new Map(),
      isShared: false,
    };
    const fields = fieldsOfTable(reference);
    this.all.push(reference);
    if (alias === undefined) return { name, fields, reference, schema: table.catalog.schema };
    return alias.colnames === undefined ? { name, fields, reference } : { name, fields: opaque(fields) };
  }

  #visitJoin(join: Sql.JoinExpr, lateral: NameScope): FromItem[] {
    const left = this.#visitFrom(join.larg!, lateral);
    const right = this.#visitFrom(join.rarg!, { ...lateral, items: [...lateral.items, ...left] });
    const items = [...left, ...right];
    const scope = { ...lateral, items };
    // The items that ON filters. An outer join keeps the rows of its preserved side even if they fail the condition.
    const filtered: Partial<Record<Sql.JoinType, FromItem[]>> = {
      JOIN_INNER: items,
      JOIN_LEFT: right,
      JOIN_RIGHT: left,
    };
    this.#addCondition(join.quals, scope, filtered[join.jointype!] ?? []);
    addControl(this.#visit(join.quals ?? {}, scope));
    const fields = items.flatMap((item) => item.fields);
    if (join.alias !== undefined) return [{ name: join.alias.aliasname, fields: opaque(fields) }];
    if (join.usingClause === undefined && !join.isNatural) return items;
    const merged = partsOf(join.usingClause);
    addControl(
      sourcesOf(fields.filter(({ name }) => join.isNatural || name === undefined || merged.includes(name))),
    );
    return [...items, { name: join.join_using_alias?.aliasname ?? "", fields: [], isMerged: true }];
  }

  /** Collects a condition's equalities. `filtered` are the items whose rows are discarded unless they meet it. */
  #addCondition(node: Sql.Node | undefined, scope: NameScope, filtered: readonly FromItem[]): void {
    if (node === undefined) return;
    if ("BoolExpr" in node && node.BoolExpr.boolop === "AND_EXPR")
      for (const part of node.BoolExpr.args!) this.#addCondition(part, scope, filtered);
    if (!("A_Expr" in node)) return;
    const { kind, name, lexpr, rexpr } = node.A_Expr;
    if (!equalityKinds.includes(kind) || partsOf(name).join() !== "=" || lexpr === undefined) return;
    const add = (side: Sql.Node, otherSide: Sql.Node): void => {
      const found = columnOf(side, scope);
      if (found === undefined || !filtered.some(({ reference }) => reference === found.reference)) return;
      const column = watchedColumnOf(side, scope);
      const other = watchedColumnOf(otherSide, scope);
      const operands = operandsOf(kind, otherSide);
      if (column === undefined) {
        if (operands !== undefined) found.reference.unwatched.add(found.catalog);
        return;
      }
      if (other !== undefined) this.#equalities.push([column, other]);
      if (operands === undefined) return;
      this.#comparisons.push([column, operands]);
      for (const { source } of operands) if (typeof source === "number") this.#countUse(source, -1);
    };
    add(lexpr, rexpr!);
    if (kind === "AEXPR_OP") add(rexpr!, lexpr);
  }
}

function watchedColumnOf(node: Sql.Node, scope: NameScope): WatchedColumn | undefined {
  const found = columnOf(node, scope);
  for (const [column, { name }] of found?.reference.table.columns ?? [])
    if (name === found!.catalog.name) return { reference: found!.reference, column };
  return undefined;
}
