/** Resolves column names as PostgreSQL does, except where that requires knowing the columns of a subquery or function. */
import type { Node } from "@pgsql/types";
import type { CatalogColumn } from "../catalog-sql.ts";
import type { CoveredTable } from "../coverage.ts";
import type { Operand } from "./operands.ts";
import { partsOf } from "./tree.ts";

/** One mention of a table in a statement. */
export interface Reference {
  readonly table: CoveredTable;
  /** Equality filters by watched column: a row can affect the result only if the column has one of these values. */
  readonly filters: Map<string, readonly Operand[]>;
}

/** An item of a FROM clause. */
export interface FromItem {
  /** Undefined if the name is unknown, and so may hide any outer one. */
  readonly name: string | undefined;
  /** Set only for a table whose columns aren't renamed by an alias list. */
  readonly reference?: Reference;
  /** Set only for a table without an alias. */
  readonly schema?: string;
  /** The item represents the merged columns of a USING or NATURAL join, which hide the tables' own columns. */
  readonly isMerged?: boolean;
}

/** The names that are visible at one place in a statement. */
export interface NameScope {
  readonly items: readonly FromItem[];
  readonly ctes: readonly string[];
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

function itemsNamed(name: string, schema: string | undefined, { items, outer }: NameScope): FromItem[] {
  const found = items.filter(
    (item) => item.name === name && (schema === undefined || item.schema === schema),
  );
  if (found.length > 0 || outer === undefined || items.some((item) => item.name === undefined)) return found;
  return itemsNamed(name, schema, outer);
}
