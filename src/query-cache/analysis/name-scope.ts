/** Resolves column names as PostgreSQL does, except where that requires knowing the columns of a subquery or function. */
import type { ColumnRef, Node } from "@pgsql/types";
import type { CatalogColumn } from "../catalog-sql.ts";
import type { CoveredTable } from "../coverage.ts";
import type { Operand } from "./operands.ts";
import { partsOf } from "./tree.ts";

/** One mention of a table in a statement. */
export interface Reference {
  readonly table: CoveredTable;
  /** Equality filters by watched column: a row can affect the result only if the column has one of these values. */
  readonly filters: Map<string, readonly Operand[]>;
  /** The other columns that a condition compares with values. */
  readonly unwatched: Set<CatalogColumn>;
  /** The columns that can affect which rows the result has, or their order. */
  readonly control: Set<string>;
  /** The columns from which the result's values are computed. */
  readonly output: Set<string>;
  /** The columns that the result shows unchanged, with their names there. */
  readonly shown: Map<string, string>;
  /** It is in a CTE that is used twice, so one row of the result can combine two of the table. */
  isShared: boolean;
}

/** A column of one {@link Reference}. */
export interface Source {
  readonly reference: Reference;
  readonly column: string;
}

/** A column of a table, subquery or function. */
export interface Field {
  /** Undefined if it is unknown. The field may then stand for several. */
  readonly name: string | undefined;
  /** The columns from which its value is computed. */
  readonly sources: readonly Source[];
  /** Its value is that of its only source, in every row to which a row of that source contributes. */
  readonly isPlain: boolean;
}

/** An item of a FROM clause. */
export interface FromItem {
  /** Undefined if the name is unknown, and so may hide any outer one. */
  readonly name: string | undefined;
  readonly fields: readonly Field[];
  /** Set only for a table whose columns aren't renamed by an alias list. */
  readonly reference?: Reference;
  /** Set only for a table without an alias. */
  readonly schema?: string;
  /** The item represents the merged columns of a USING or NATURAL join, which hide the tables' own columns. */
  readonly isMerged?: boolean;
}

export interface Cte {
  readonly fields: readonly Field[];
  isUsed: boolean;
}

/** The names that are visible at one place in a statement. */
export interface NameScope {
  readonly items: readonly FromItem[];
  readonly ctes: ReadonlyMap<string, Cte>;
  readonly outer?: NameScope;
}

export interface Column {
  readonly reference: Reference;
  readonly catalog: CatalogColumn;
}

/** Resolves a node to a table's column, or undefined if in doubt. Ambiguous names are harmless: PostgreSQL rejects them. */
export function columnOf(node: Node, scope: NameScope): Column | undefined {
  if (!("ColumnRef" in node)) return undefined;
  const [name, table, schema] = partsOf(node.ColumnRef.fields).reverse();
  if (table === undefined && scope.items.some(({ isMerged }) => isMerged)) return undefined;
  for (const { reference } of table === undefined ? scope.items : itemsNamed(table, schema, scope)) {
    const catalog = reference?.table.catalog.columns?.find((column) => column.name === name);
    if (catalog !== undefined) return { reference: reference!, catalog };
  }
  return undefined;
}

/** The fields that a name or `*` may read. If in doubt, as for a whole row, that is all of them, and none is plain. */
export function fieldsOf(column: ColumnRef, scope: NameScope): Field[] {
  const [name, table, schema] = partsOf(column.fields).reverse();
  let doubtful: Field[] = [];
  for (let level: NameScope | undefined = scope; level !== undefined; level = level.outer) {
    const items = level.items.filter((item) => table === undefined || isNamed(item, table, schema));
    const all = items.flatMap(({ fields }) => fields);
    const found = name === "" ? all : all.filter((field) => field.name === name);
    // An outer join can turn a subquery's copy of an outer column into NULL, and USING can merge two columns.
    const isPlain = level === scope && !items.some(({ isMerged }) => isMerged && table === undefined);
    if (found.length > 0 && isPlain) return found;
    doubtful = doubtful.concat(found.length > 0 ? found : all);
    if (found.length > 0 || (table !== undefined && items.length > 0)) break;
  }
  return doubtful.map((field) => ({ ...field, isPlain: false }));
}

function isNamed(item: FromItem, name: string, schema: string | undefined): boolean {
  return item.name === name && (schema === undefined || item.schema === schema);
}

function itemsNamed(name: string, schema: string | undefined, { items, outer }: NameScope): FromItem[] {
  const found = items.filter((item) => isNamed(item, name, schema));
  if (found.length > 0 || outer === undefined || items.some((item) => item.name === undefined)) return found;
  return itemsNamed(name, schema, outer);
}
