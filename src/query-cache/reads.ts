/** The option `reads`: the rows on which a result depends. */
import { described } from "../config/options.ts";
import {
  invalid,
  isAuto,
  isRecord,
  type TableChoice,
  type Tables,
  type WatchedTable,
  watchedTableOf,
} from "./tables.ts";

/** The value of a watched column. `7`, `"007"` and `7n` are the same integer. */
export type ColumnValue = string | number | bigint | boolean | null;

type Rows<Column extends string> = [Column] extends [never]
  ? never
  : { readonly [C in Column]?: ColumnValue | readonly ColumnValue[] };

/** By table, `true` for all rows, or the rows in which any of the given columns has any of the given values. */
export type Reads<T extends Tables = Tables> = {
  readonly [Table in keyof T]?: true | Rows<T[Table][number]>;
};

/** The rows in which a column has a value, or without a column, all rows. Names are spelled as in `tables`, or for `"auto"` as in SQL. */
export interface Read {
  readonly table: string;
  readonly column: string | undefined;
  readonly value: ColumnValue;
}

/** Checks and copies `reads`, which its caller may change before the factory runs. Throws OPTION_INVALID. */
export function readsOf(reads: unknown, tables: TableChoice): Read[] {
  const all: Read[] = [];
  if (isRecord(reads)) {
    for (const name in reads) {
      const { columns, sqlName } = isAuto(tables)
        ? watchedTableOf(name)
        : (tables.get(name) ?? throwUnlisted("table", name, "tables", tables));
      const table = isAuto(tables) ? sqlName : name;
      const rows = reads[name];
      if (rows === true) all.push({ table, column: undefined, value: null });
      else addRows(all, rows, table, columns);
    }
  }
  if (all.length > 0) return all;
  invalid(`reads must name the query's tables, as in { products: { id: 7 } }, not ${described(reads)}`);
}

function addRows(all: Read[], rows: unknown, table: string, columns: WatchedTable["columns"]): void {
  const before = all.length;
  if (isRecord(rows)) {
    for (const column in rows) {
      if (columns?.has(column) === false) throwUnlisted("column", column, `tables.${table}`, columns);
      const given = rows[column];
      if (!Array.isArray(given)) all.push(readOf(table, column, given));
      // An empty list selects no row, but its query still depends on the table's definition.
      else if (given.length === 0) all.push({ table, column, value: null });
      else for (const value of given) all.push(readOf(table, column, value));
    }
  }
  if (all.length === before)
    invalid(`reads.${table} must be true or name a column, as in { id: 7 }, not ${described(rows)}`);
}

function readOf(table: string, column: string, value: unknown): Read {
  if (
    Number.isFinite(value) ||
    typeof value === "string" ||
    typeof value === "bigint" ||
    typeof value === "boolean" ||
    value === null
  )
    return { table, column, value: value as ColumnValue };
  invalid(
    `reads.${table}.${column} must be a string, number, BigInt, boolean or null, not ${described(value)}`,
  );
}

function throwUnlisted(kind: string, name: string, list: string, known: ReadonlyMap<string, unknown>): never {
  const names = [...known.keys()].join(", ") || "none";
  invalid(`reads names the ${kind} ${described(name)}, which is not in ${list} (listed: ${names})`);
}
