/** Resolves column names as PostgreSQL does, and gives up wherever that would take the columns of a subquery or function. */
import type { Node } from "@pgsql/types";
import type { CatalogColumn } from "../catalog-sql.ts";
import type { CoveredTable } from "../coverage.ts";
import type { Operand } from "./operands.ts";
import { partsOf } from "./tree.ts";

/** One mention of a table in a statement. */
export interface Reference {
  readonly table: CoveredTable;
  /** By watched column, values of which a row must have one in order to affect the result. */
  readonly limits: Map<string, readonly Operand[]>;
}

/** An item of a FROM clause. */
export interface FromItem {
  /** Undefined if the name is unknown, and so may hide any outer one. */
  readonly name: string | undefined;
  /** Only for a table that has kept its columns' names. */
  readonly reference?: Reference;
  /** Only for a table without an alias. */
  readonly schema?: string;
  /** It stands for the merged columns of USING or NATURAL, which hide those of the tables. */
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

/** Undefined unless the node certainly is a table's column. An ambiguous name needs no care, because the statement fails. */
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
