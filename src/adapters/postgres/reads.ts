/** The option `reads`: the rows on which a result depends. */
import { described } from "../../config/options.ts";
import { invalid, isRecord, type Tables, type WatchedTable, type WatchedTables } from "./tables.ts";

/** The value of a watched column. `7`, `"007"` and `7n` are the same integer. */
export type ColumnValue = string | number | bigint | boolean | null;

type Rows<Column extends string> = [Column] extends [never]
  ? never
  : { readonly [C in Column]?: ColumnValue | readonly ColumnValue[] };

/** By table, `true` for all rows, or the rows in which any of the given columns has any of the given values. */
export type Reads<T extends Tables = Tables> = {
  readonly [Table in keyof T]?: true | Rows<T[Table][number]>;
};

/** Throws OPTION_INVALID. It runs for every hit, so it allocates nothing. */
export function checkReads(reads: unknown, tables: WatchedTables): void {
  let isEmpty = true;
  if (isRecord(reads)) {
    for (const name in reads) {
      const table = tables.get(name) ?? unlisted("table", name, "tables", tables);
      const rows = reads[name];
      if (rows !== true) checkRows(rows, name, table);
      isEmpty = false;
    }
  }
  if (isEmpty)
    invalid(`reads must name the query's tables, as in { products: { id: 7 } }, not ${described(reads)}`);
}

function checkRows(rows: unknown, name: string, { columns }: WatchedTable): void {
  let isEmpty = true;
  if (isRecord(rows)) {
    for (const column in rows) {
      if (!columns.has(column)) unlisted("column", column, `tables.${name}`, columns);
      const given = rows[column];
      if (Array.isArray(given)) for (const value of given) checkValue(value, name, column);
      else checkValue(given, name, column);
      isEmpty = false;
    }
  }
  if (isEmpty)
    invalid(`reads.${name} must be true or name a column, as in { id: 7 }, not ${described(rows)}`);
}

function checkValue(value: unknown, table: string, column: string): void {
  if (typeof value === "string" || Number.isFinite(value)) return;
  if (typeof value === "bigint" || typeof value === "boolean" || value === null) return;
  invalid(
    `reads.${table}.${column} must be a string, number, BigInt, boolean or null, not ${described(value)}`,
  );
}

function unlisted(kind: string, name: string, list: string, known: ReadonlyMap<string, unknown>): never {
  const names = [...known.keys()].join(", ") || "none";
  invalid(`reads names the ${kind} ${described(name)}, which is not in ${list} (listed: ${names})`);
}
