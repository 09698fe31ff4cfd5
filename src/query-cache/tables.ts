/** The option `tables`: the watched tables and columns, as the application names them. */
import { RingcacheError } from "../base/errors.ts";
import { described } from "../config/options.ts";
import { identifier } from "./sql.ts";

/**
 * The columns that `reads` may name, by table. Names are case-sensitive. A table may have a schema, as in
 * `billing.invoices`, so a name that contains a dot needs double quotes.
 */
export type Tables = Readonly<Record<string, readonly string[]>>;

/** Names as in {@link Tables}. Their keys' columns are watched if their types allow it, as are integers and UUIDs named like `userId`. */
export type TableNames = readonly string[];

export interface WatchedTable {
  /** The table's name, quoted for SQL. */
  readonly sqlName: string;
  readonly hasSchema: boolean;
  /** Maps the application's column names to the catalog's. Undefined if the key columns are watched. */
  readonly columns: ReadonlyMap<string, string> | undefined;
}

/** Keyed by each table's name as the option `tables` spells it. */
export type WatchedTables = ReadonlyMap<string, WatchedTable>;

/** The parts of a name, without quotes. */
export interface TableName {
  readonly schema: string | undefined;
  readonly relation: string;
}

/** A table as the catalog has it. `name` has the schema, and quotes where necessary. */
export interface QualifiedName extends TableName {
  readonly name: string;
  readonly schema: string;
}

/** The option `tables: "auto"`, which watches every table with triggers. */
export interface AutoTables {
  readonly except: readonly TableName[];
}

export type TableChoice = WatchedTables | AutoTables;

/** PostgreSQL would silently truncate a longer name. */
const nameBytesMax = 63;
const quoted = '"(?:[^"]|"")+"';
const quotedName = new RegExp(`^${quoted}$`);
const tableName = new RegExp(`^(?:(${quoted}|[^.]+)\\.)??(${quoted}|[^.]+)$`);

/** Validates and parses the options `tables` and `except`. Throws OPTION_INVALID. */
export function tableChoiceOf(
  tables: Tables | TableNames | "auto",
  except: TableNames | undefined,
): TableChoice {
  if (tables === "auto") return { except: requireNames(except ?? [], "except").map(partsOf) };
  if (except !== undefined) invalid('except needs tables: "auto"');
  return watchedTablesOf(tables);
}

export function isAuto(tables: TableChoice): tables is AutoTables {
  return "except" in tables;
}

/** A name without a schema matches in all schemas. */
export function isExcepted({ except }: AutoTables, table: TableName): boolean {
  return except.some(
    ({ schema = table.schema, relation }) => schema === table.schema && relation === table.relation,
  );
}

export function sqlNameOf({ schema, relation }: TableName): string {
  return (schema === undefined ? [relation] : [schema, relation]).map(identifier).join(".");
}

/** For names that are already quoted for SQL. */
export function keyColumnsOf(sqlNames: readonly string[]): WatchedTables {
  return new Map(sqlNames.map((sqlName) => [sqlName, { sqlName, hasSchema: true, columns: undefined }]));
}

/** Validates and parses a list of tables. Throws OPTION_INVALID. */
export function watchedTablesOf(tables: Tables | TableNames): WatchedTables {
  if (typeof tables !== "object" || Object.keys(tables ?? {}).length === 0)
    invalid(
      `tables must name at least one table, as in ["products"], or be "auto", not ${described(tables)}`,
    );
  return new Map(
    isRecord(tables)
      ? Object.entries(tables).map(([name, given]) => [name, watchedTableOf(name, columnsOf(name, given))])
      : requireNames(tables).map((name) => [name, watchedTableOf(name)]),
  );
}

/** Quotes a list of table names for SQL. Throws OPTION_INVALID. */
export function sqlNamesOf(names: TableNames): string[] {
  return requireNames(names).map((name) => watchedTableOf(name).sqlName);
}

function requireNames(names: TableNames, option = "tables"): TableNames {
  if (Array.isArray(names) && names.every((name) => typeof name === "string")) return names;
  invalid(`${option} must be an array of names, such as ["products"], not ${described(names)}`);
}

export function watchedTableOf(name: string, columns?: WatchedTable["columns"]): WatchedTable {
  const parts = partsOf(name);
  return { sqlName: sqlNameOf(parts), hasSchema: parts.schema !== undefined, columns };
}

function partsOf(name: string): TableName {
  const [, schema, table] =
    tableName.exec(name) ?? invalid(`a table must be named as table or schema.table, not ${described(name)}`);
  return { schema: schema && catalogNameOf(schema), relation: catalogNameOf(table!) };
}

function columnsOf(table: string, given: unknown): Map<string, string> {
  if (Array.isArray(given)) return new Map(given.map((column) => [column, catalogNameOf(column)]));
  invalid(`tables.${table} must be an array of columns, such as ["id"] or [], not ${described(given)}`);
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
