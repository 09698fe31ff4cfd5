/** The statements on the application's table, whose alias is `t`. */

import { isDeepStrictEqual } from "node:util";
import type { UnsavedChange } from "../../library/backed/options.ts";
import { parameterOf, refuseColumn } from "./cells.ts";
import { type Column, type Definition, keyOf } from "./definition.ts";
import type { Connection, TextResult } from "./pool.ts";
import { changedIn, type Row, valuesIn } from "./rows.ts";
import { pruneVersions } from "./versions.ts";

type Changes = readonly UnsavedChange<unknown>[];

/** The rows that have the same columns. Each has its key, and then the text of these columns. */
interface Group {
  readonly columns: readonly Column[];
  readonly rows: (string | null)[][];
}

/** A paused process must not keep its locks, nor a save wait long for them. */
export const beginSql = `BEGIN ISOLATION LEVEL READ COMMITTED;
  SET LOCAL idle_in_transaction_session_timeout = '5s'; SET LOCAL lock_timeout = '2s'`;

/** The volatile function keeps a query cache from answering it. */
export function selectRows(
  { query }: Connection,
  definition: Definition,
  keys: string[],
): Promise<TextResult> {
  const from = `${definition.sql} t WHERE ${hasKey(definition)} AND clock_timestamp() IS NOT NULL`;
  return query(`SELECT ${outputOf(definition)} FROM ${from}`, [keys]);
}

/** Applies the changes that are newer than the versions `before` to their `current` rows, and commits. Resolves with the new values of those keys. */
export async function commitChanges(
  connection: Connection,
  definition: Definition,
  changes: Changes,
  before: ReadonlyMap<string, bigint>,
  current: TextResult,
): Promise<Map<string, unknown>> {
  const { query } = connection;
  // A locked row must not hold up the others, and finding it in a batch takes several attempts.
  await query(`SET LOCAL lock_timeout = '${changes.length > 1 ? 100 : 500}ms'`);
  const isNewer = (key: string, version = "0"): boolean => BigInt(version) > before.get(key)!;
  const newer = changes.filter(({ key, version }) => isNewer(key, version));
  const written = newer.filter(({ value }) => value !== undefined);
  const saved = new Map<string, unknown>();
  const deleteRows = async (some: Changes): Promise<void> => {
    if (some.length > 0)
      await query(`DELETE FROM ${definition.sql} t WHERE ${hasKey(definition)}`, [keysOf(some)]);
  };
  await deleteRows(written.filter(({ key, deletedVersion }) => isNewer(key, deletedVersion)));
  for (const { columns, rows } of groupsOf(definition, written, current)) {
    const parameters = rows[0]!.map((_, i) => rows.map((row) => row[i]));
    const result = await query(writeSql(definition, columns), parameters);
    for (const [key, value] of valuesIn(definition, result)) saved.set(key, value);
  }
  // After the writes, so that a delete doesn't cascade to a row that no longer references it.
  await deleteRows(newer.filter(({ value }) => value === undefined));
  const others = newer.filter(({ key }) => !saved.has(key));
  const found =
    others.length === 0
      ? saved
      : valuesIn(definition, await selectRows(connection, definition, keysOf(others)));
  for (const { key, value } of others) {
    if (!reflects(definition, found.get(key), value))
      throw new Error("a trigger or a policy has skipped the row");
    saved.set(key, found.get(key));
  }
  await pruneVersions(connection);
  await query("COMMIT");
  return saved;
}

/** Whether the table's value has the change, although no statement has returned it. */
function reflects({ value: column }: Definition, found: unknown, value: unknown): boolean {
  if (column || found === undefined || value === undefined) return isDeepStrictEqual(found, value);
  return changedIn(value as Row).every((name) =>
    isDeepStrictEqual((found as Row)[name], (value as Row)[name]),
  );
}

export function keysOf(changes: Changes): string[] {
  return changes.map(({ key }) => key);
}

/** The group with the fewest columns comes first, because a row with more may reference its rows. */
function groupsOf(definition: Definition, changes: Changes, current: TextResult): Group[] {
  const writable = [...definition.columns.values()].filter(({ isWritable }) => isWritable);
  const texts = new Map(current.rows.map((row) => [keyOf(definition, row[definition.key.name]!), row]));
  const groups = new Map<string, Group>();
  for (const { key, value } of changes) {
    const row = definition.value ? { [definition.value.name]: value } : (value as Row);
    const changed = changedIn(row);
    const given = writable.filter(({ name }) => Object.hasOwn(row, name));
    // An unknown column has been dropped, unless the row lacks one that may be its new name.
    const unknown = changed.find((name) => !definition.columns.has(name));
    if (unknown !== undefined && given.length < writable.length) refuseColumn(definition, unknown);
    const columns = texts.has(key) ? given.filter(({ name }) => changed.includes(name)) : given;
    const id = columns.map(({ sql }) => sql).join();
    const group = groups.get(id) ?? { columns, rows: [] };
    const textIn = (one: Column) => parameterOf(definition, one, row[one.name], texts.get(key)?.[one.name]);
    group.rows.push([key, ...columns.map(textIn)]);
    groups.set(id, group);
  }
  return [...groups.values()].sort((a, b) => a.columns.length - b.columns.length);
}

/**
 * Takes an array for the keys and for each column, and returns the resulting rows. `INSERT … ON CONFLICT` won't do, because it
 * refuses an omitted `NOT NULL` column even for an existing row.
 */
function writeSql(definition: Definition, columns: readonly Column[]): string {
  const { sql, key } = definition;
  const all = [key, ...columns];
  const output = outputOf(definition);
  const values = all.map(({ type }, i) => `c.c${i}::${type}`);
  const isRow = `t.${key.sql} = ${values[0]}`;
  const assignments = columns.map((column, i) => `${column.sql} = ${values[i + 1]}`);
  const existing =
    columns.length === 0
      ? `SELECT ${output} FROM ${sql} t, c WHERE ${isRow}`
      : `UPDATE ${sql} t SET ${assignments} FROM c WHERE ${isRow} RETURNING ${output}`;
  return `WITH c (${all.map((_, i) => `c${i}`)}) AS (SELECT * FROM unnest(${all.map((_, i) => `$${i + 1}::text[]`)})),
    existing AS (${existing}),
    added AS (INSERT INTO ${sql} AS t (${all.map((column) => column.sql)}) OVERRIDING SYSTEM VALUE SELECT ${values} FROM c
      WHERE NOT EXISTS (SELECT FROM ${sql} t WHERE ${isRow}) RETURNING ${output})
    SELECT * FROM existing UNION ALL SELECT * FROM added`;
}

function hasKey({ key }: Definition): string {
  return `t.${key.sql} = ANY ($1::${key.type}[])`;
}

function outputOf({ key, value }: Definition): string {
  return value ? `t.${key.sql}, t.${value.sql}` : "t.*";
}
