/**
 * Finds the tables that a pure SELECT reads, and their equality filters. A table reference has a *filter* on a column if
 * removing all rows with other values in that column could never change the result.
 */
import type * as Sql from "@pgsql/types";
import type { CoveredTable } from "../coverage.ts";
import { columnOf, type FromItem, type NameScope, type Reference } from "./name-scope.ts";
import { type Operand, operandsOf } from "./operands.ts";
import { mayBeRelativeTime, relativeTimeRefusal, timeConversionInput } from "./relative-time.ts";
import { partsOf, walk } from "./tree.ts";

/** Returns the table, or why a statement that reads it can't be cached. */
export type ResolveTable = (name: Sql.RangeVar) => CoveredTable | string;

/** `column` is spelled as in `reads`. */
interface WatchedColumn {
  readonly reference: Reference;
  readonly column: string;
}

const equalityKinds: readonly Sql.A_Expr["kind"][] = ["AEXPR_OP", "AEXPR_IN", "AEXPR_OP_ANY"];

export class References {
  readonly all: Reference[] = [];
  refusal: string | undefined;
  parameterCount = 0;
  readonly #resolve: ResolveTable;
  readonly #comparisons: [WatchedColumn, Operand[]][] = [];
  /** Pairs of columns that must be equal. A filter on the second also applies to the first. */
  readonly #equalities: [WatchedColumn, WatchedColumn][] = [];
  /** How often each parameter is used outside `#comparisons`. Such a use could give it a type that rounds or truncates it. */
  readonly #otherUses = new Map<string | number, number>();

  constructor(tree: Sql.ParseResult, resolve: ResolveTable) {
    this.#resolve = resolve;
    this.#visit(tree, { items: [], ctes: [] });
    for (const [column, operands] of this.#comparisons)
      if (!operands.some(({ source }) => this.#otherUses.get(source))) this.#addFilter(column, operands);
  }

  #addFilter({ reference, column }: WatchedColumn, operands: Operand[]): void {
    if (reference.filters.has(column)) return;
    reference.filters.set(column, operands);
    for (const [to, from] of this.#equalities)
      if (from.reference === reference && from.column === column) this.#addFilter(to, operands);
  }

  #visit(tree: object, scope: NameScope): void {
    walk(tree, (name, node) => {
      if (name === "SelectStmt") this.#visitSelect(node, scope);
      else if (name === "ParamRef") this.#countUse((node as Sql.ParamRef).number ?? 0, 1);
      else if (name === "sval" && mayBeRelativeTime((node as Sql.String).sval ?? ""))
        this.refusal ??= relativeTimeRefusal;
      const input = timeConversionInput(name, node);
      if (input !== undefined && !/^(date|time)/.test(columnOf(input, scope)?.catalog.output ?? ""))
        this.refusal ??= "it may convert text to a date relative to the current time";
      return name !== "SelectStmt" && name !== "ColumnRef";
    });
  }

  #countUse(parameter: number, uses: number): void {
    this.parameterCount = Math.max(this.parameterCount, parameter);
    this.#otherUses.set(parameter, (this.#otherUses.get(parameter) ?? 0) + uses);
  }

  #visitSelect({ withClause, fromClause = [], larg, rarg, ...rest }: Sql.SelectStmt, outer: NameScope): void {
    const own = (withClause?.ctes ?? []) as { CommonTableExpr: Sql.CommonTableExpr }[];
    const ctes = [...outer.ctes, ...own.map((cte) => cte.CommonTableExpr.ctename!)];
    // Without RECURSIVE, a CTE sees only the earlier ones, so its own name means a table.
    for (const [i, cte] of own.entries())
      this.#visit(cte, {
        ...outer,
        ctes: withClause!.recursive ? ctes : ctes.slice(0, outer.ctes.length + i),
      });
    let scope: NameScope = { items: [], ctes, outer };
    for (const side of [larg, rarg]) if (side !== undefined) this.#visitSelect(side, scope);
    for (const item of fromClause)
      scope = { ...scope, items: [...scope.items, ...this.#visitFrom(item, scope)] };
    this.#addCondition(rest.whereClause, scope, scope.items);
    this.#visit(rest, scope);
  }

  /** `lateral` has the items to the left of this one, which only functions and LATERAL subqueries see. */
  #visitFrom(node: Sql.Node, lateral: NameScope): FromItem[] {
    if ("JoinExpr" in node) return this.#visitJoin(node.JoinExpr, lateral);
    if ("RangeVar" in node) return [this.#itemOf(node.RangeVar, lateral)];
    const isIsolated = "RangeSubselect" in node && !node.RangeSubselect.lateral;
    this.#visit(node, isIsolated ? { ...lateral, items: [] } : lateral);
    const [{ alias }] = Object.values(node) as [Sql.RangeSubselect | Sql.RangeFunction];
    return [{ name: alias?.aliasname }];
  }

  #itemOf(range: Sql.RangeVar, { ctes }: NameScope): FromItem {
    const { schemaname, relname, alias } = range;
    const name = alias?.aliasname ?? relname;
    if (schemaname === undefined && ctes.includes(relname!)) return { name };
    const table = this.#resolve(range);
    if (typeof table === "string") {
      this.refusal ??= table;
      return { name };
    }
    const reference = { table, filters: new Map() };
    this.all.push(reference);
    if (alias === undefined) return { name, reference, schema: table.catalog.schema };
    return alias.colnames === undefined ? { name, reference } : { name };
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
    this.#visit(join.quals ?? {}, scope);
    if (join.alias !== undefined) return [{ name: join.alias.aliasname }];
    if (join.usingClause === undefined && !join.isNatural) return items;
    return [...items, { name: join.join_using_alias?.aliasname ?? "", isMerged: true }];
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
      const column = watchedColumnOf(side, scope);
      if (column === undefined || !filtered.some(({ reference }) => reference === column.reference)) return;
      const [other, operands] = [watchedColumnOf(otherSide, scope), operandsOf(kind, otherSide)];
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
