/** The statements on the application's table. Their first parameter is the keys, and each further one a column's values, as text. */
import { isJson } from "./cells.ts";
import type { Column, Definition } from "./definition.ts";

/** The volatile function keeps a query cache from answering it. */
export function selectSql({ sql, key }: Definition): string {
  return `SELECT * FROM ${sql} WHERE ${key.sql} = ANY ($1::${key.type}[]) AND clock_timestamp() IS NOT NULL`;
}

export function deleteSql({ sql, key }: Definition): string {
  return `DELETE FROM ${sql} WHERE ${key.sql} = ANY ($1::${key.type}[])`;
}

/** Returns the resulting rows. `INSERT … ON CONFLICT` won't do, because it refuses an omitted `NOT NULL` column even for an existing row. */
export function writeSql({ sql, key }: Definition, columns: readonly Column[]): string {
  const all = [key, ...columns];
  const values = all.map(({ type }, i) => `c.c${i}::${type}`);
  const isRow = `t.${key.sql} = ${values[0]}`;
  const assignments = columns.map((column, i) => `${column.sql} = ${assignedTo(column, values[i + 1]!)}`);
  const existing =
    columns.length === 0
      ? `SELECT t.* FROM ${sql} t, c WHERE ${isRow}`
      : `UPDATE ${sql} t SET ${assignments} FROM c WHERE ${isRow} RETURNING t.*`;
  return `WITH c (${all.map((_, i) => `c${i}`)}) AS (SELECT * FROM unnest(${all.map((_, i) => `$${i + 1}::text[]`)})),
    existing AS (${existing}),
    added AS (INSERT INTO ${sql} (${all.map((column) => column.sql)}) OVERRIDING SYSTEM VALUE SELECT ${values} FROM c
      WHERE ${values[0]} NOT IN (SELECT ${key.sql} FROM existing) RETURNING *)
    SELECT * FROM existing UNION ALL SELECT * FROM added`;
}

/** Keeps a stored value that JavaScript can't tell from the new one: JSON's null, and a time with microseconds. */
function assignedTo({ sql, type }: Column, value: string): string {
  const keptIf = (condition: string): string => `CASE WHEN ${condition} THEN t.${sql} ELSE ${value} END`;
  if (isJson(type)) return keptIf(`${value} IS NULL AND t.${sql}::text = 'null'`);
  return /^timestamp .*zone$/.test(type) ? keptIf(`date_trunc('milliseconds', t.${sql}) = ${value}`) : value;
}
