/** Classifies the columns of each table reference as control, output or unused, by following their values through subqueries. */
import type * as Sql from "@pgsql/types";
import { uncomparedColumns } from "../changed-columns.ts";
import type { Field, NameScope, Reference, Source } from "./name-scope.ts";
import { partsOf, walk } from "./tree.ts";

/** More than PostgreSQL allows. Each level of an invalid statement could otherwise double the number. */
const fieldsMax = 2_000;

export function fieldsOfTable(reference: Reference): Field[] {
  const uncompared = { sources: [{ reference, column: uncomparedColumns }], isPlain: false };
  const known = reference.table.catalog.columns!.map(({ name, is_virtual }) =>
    is_virtual ? { name, ...uncompared } : { name, sources: [{ reference, column: name }], isPlain: true },
  );
  return [...known, { name: uncomparedColumns, ...uncompared }];
}

export function sourcesOf(fields: readonly Field[]): Source[] {
  return [...new Set(fields.flatMap(({ sources }) => sources))];
}

export function addControl(sources: readonly Source[]): void {
  for (const { reference, column } of sources) reference.control.add(column);
}

/** Records the columns of the statement's result. */
export function addOutput(fields: readonly Field[]): void {
  for (const { name, sources, isPlain } of fields)
    for (const { reference, column } of sources) {
      reference.output.add(column);
      if (isPlain) reference.shown.set(column, name!);
    }
}

/** Gives up following these fields: their sources become control columns, and their names unknown. */
export function opaque(fields: readonly Field[]): Field[] {
  addControl(sourcesOf(fields));
  return [{ name: undefined, sources: [], isPlain: false }];
}

/** Whether an expression in a select list may read other rows, or change the number of rows. */
export function mayMixRows(expression: Sql.Node, setReturningNames: ReadonlySet<string>): boolean {
  let isFound = false;
  walk(expression, (name, node) => {
    isFound ||= name === "over" || (name === "String" && setReturningNames.has((node as Sql.String).sval!));
    return name !== "SelectStmt";
  });
  return isFound;
}

/** Makes control columns of the keys in GROUP BY, DISTINCT and ORDER BY, and returns the query's `fields` after those steps. */
export function groupAndSort(
  { groupClause = [], distinctClause = [], sortClause = [], targetList = [] }: Sql.SelectStmt,
  fields: Field[],
  scope: NameScope,
  visit: (expression: Sql.Node) => Source[],
): Field[] {
  const inputs = scope.items.flatMap((item) => item.fields);
  const hasPositions = !targetList.some(isStar);
  const add = (key: Sql.Node, isGrouping: boolean): void => {
    const [name, ...rest] = "ColumnRef" in key ? partsOf(key.ColumnRef.fields) : [];
    const isBare = Boolean(name) && rest.length === 0;
    const mayBeMeant = (field: Field): boolean => isBare && (field.name ?? name) === name;
    const aliased = isBare ? fields.filter((field) => field.name === name) : [];
    const position = "A_Const" in key ? key.A_Const.ival?.ival : undefined;
    if (position !== undefined)
      addControl(sourcesOf(hasPositions ? fields.slice(position - 1, position) : fields));
    else if (aliased.length === 0) addControl([...visit(key), ...sourcesOf(fields.filter(mayBeMeant))]);
    // GROUP BY prefers a column of the input to an alias.
    else addControl(sourcesOf([...aliased, ...(isGrouping ? inputs.filter(mayBeMeant) : [])]));
  };
  for (const key of groupClause.flatMap(groupKeysOf)) add(key, true);
  for (const key of [...distinctClause, ...sortClause]) add("SortBy" in key ? key.SortBy.node! : key, false);
  // DISTINCT without ON has one empty node.
  if (distinctClause.some((key) => Object.keys(key).length === 0)) addControl(sourcesOf(fields));
  if (fields.length > fieldsMax) return opaque(fields);
  if (groupClause.length === 0) return fields;
  // PostgreSQL accepts a plain column if it is grouped, or its table's primary key is. That key isn't unique across child tables.
  const hasSets = groupClause.some((key) => "GroupingSet" in key);
  return fields.map((field) => ({
    ...field,
    isPlain: field.isPlain && !hasSets && field.sources[0]!.reference.table.catalog.members.length === 1,
  }));
}

function isStar(target: Sql.Node): boolean {
  const value = (target as { ResTarget: Sql.ResTarget }).ResTarget.val!;
  const parts =
    "ColumnRef" in value
      ? value.ColumnRef.fields
      : "A_Indirection" in value
        ? value.A_Indirection.indirection
        : [];
  return parts!.some((part) => "A_Star" in part);
}

/** The expressions in an item of GROUP BY, each of which may be an alias or a position. */
function groupKeysOf(node: Sql.Node): Sql.Node[] {
  if ("GroupingSet" in node) return (node.GroupingSet.content ?? []).flatMap(groupKeysOf);
  const isList = "RowExpr" in node && node.RowExpr.row_format === "COERCE_IMPLICIT_CAST";
  return isList ? node.RowExpr.args!.flatMap(groupKeysOf) : [node];
}
