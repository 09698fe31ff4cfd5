/** The option `tables`: the watched tables and columns, as the application names them. */
import { RingcacheError } from "../../base/errors.ts";
import { described } from "../../config/options.ts";
import { identifier } from "./sql.ts";

/**
 * The columns that `reads` may name, by table. Names are case-sensitive. A table may have a schema, as in
 * `billing.invoices`, so a name that contains a dot needs double quotes.
 */
export type Tables = Readonly<Record<string, readonly string[]>>;

export interface WatchedTable {
  /** Quoted for SQL. */
  readonly sqlName: string;
  readonly hasSchema: boolean;
  /** The names in the catalog, by the application's spelling. */
  readonly columns: ReadonlyMap<string, string>;
}

/** By the application's spelling. */
export type WatchedTables = ReadonlyMap<string, WatchedTable>;

/** PostgreSQL would silently truncate a longer name. */
const nameBytesMax = 63;
const quoted = '"(?:[^"]|"")+"';
const quotedName = new RegExp(`^${quoted}$`);
const tableName = new RegExp(`^(?:(${quoted}|[^.]+)\\.)??(${quoted}|[^.]+)$`);

/** Throws OPTION_INVALID. */
export function watchedTablesOf(tables: Tables): WatchedTables {
  const entries = isRecord(tables) ? Object.entries(tables) : [];
  if (entries.length === 0)
    invalid(`tables must name at least one table, as in { products: ["id"] }, not ${described(tables)}`);
  return new Map(entries.map(([name, columns]) => [name, watchedTableOf(name, columns)]));
}

/** Quotes a list of table names for SQL. Throws OPTION_INVALID. */
export function sqlNamesOf(names: readonly string[]): string[] {
  if (!Array.isArray(names) || names.some((name) => typeof name !== "string"))
    invalid(`tables must be an array of names, such as ["products"], not ${described(names)}`);
  return names.map((name) => watchedTableOf(name, []).sqlName);
}

function watchedTableOf(name: string, columns: readonly string[]): WatchedTable {
  const [, schema, table] =
    tableName.exec(name) ?? invalid(`a table must be named as table or schema.table, not ${described(name)}`);
  if (!Array.isArray(columns))
    invalid(`tables.${name} must be an array of columns, such as ["id"] or [], not ${described(columns)}`);
  const parts = schema === undefined ? [table!] : [schema, table!];
  return {
    sqlName: parts.map((part) => identifier(catalogNameOf(part))).join("."),
    hasSchema: schema !== undefined,
    columns: new Map(columns.map((column) => [column, catalogNameOf(column)])),
  };
}

function catalogNameOf(given: string): string {
  if (typeof given === "string" && given.isWellFormed() && !given.includes("\0")) {
    const name = quotedName.test(given) ? given.slice(1, -1).replaceAll('""', '"') : given;
    if (name !== "" && Buffer.byteLength(name) <= nameBytesMax) return name;
  }
  invalid(`a name in tables must be a string of 1 to ${nameBytesMax} bytes, not ${described(given)}`);
}

export function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

export function invalid(message: string): never {
  throw new RingcacheError("OPTION_INVALID", message);
}
