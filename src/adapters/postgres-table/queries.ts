/** The statements on the application's table, whose alias is `t`. */

import { isDeepStrictEqual } from "node:util";
import { RingcacheError } from "../../base/errors.ts";
import type { UnsavedChange } from "../../library/backed/options.ts";
import { Origin } from "../../storage/extension.ts";
import { readsAs, refuseColumn, textIn } from "./cells.ts";
import type { Column, Definition } from "./definition.ts";
import type { Connection, TextResult, TextRow } from "./pool.ts";
import { type Stored, storedIn, storedOf, textsIn } from "./rows.ts";
import { pruneVersions } from "./versions.ts";

type Changes = readonly UnsavedChange<unknown>[];

/** A change that the table doesn't have yet. */
interface Write {
  readonly key: string;
  /** Undefined for a delete. */
  readonly stored: Stored | undefined;
  /** The row must be deleted first. */
  readonly replaces: boolean;
  /** Whether the table should have the row. Undefined if that is unknown. */
  readonly expectsRow: boolean | undefined;
}

/** The rows that one statement writes. Each has its key, and then the text of these columns. */
interface Group {
  readonly inserts: boolean;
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

/**
 * Applies the changes that are newer than the versions `before` to their `current` rows, and commits. Resolves with the keys
 * whose rows now read like their cached values.
 */
export async function commitChanges(
  connection: Connection,
  definition: Definition,
  changes: Changes,
  before: ReadonlyMap<string, bigint>,
  current: TextResult,
): Promise<Set<string>> {
  const { query } = connection;
  const writes = changes
    .filter(({ key, version }) => BigInt(version) > before.get(key)!)
    .map((change) => writeOf(definition, change, before.get(change.key)!));
  const rows = textsIn(definition, current);
  const groups = groupsOf(definition, writes, rows);
  // A locked row must not hold up the others, and finding it in a batch takes several attempts.
  await query(`SET LOCAL lock_timeout = '${changes.length > 1 ? 100 : 500}ms'`);
  const saved = new Map<string, TextRow>();
  const collect = (result: TextResult): void => {
    for (const [key, texts] of textsIn(definition, result)) saved.set(key, texts);
  };
  const deleteRows = async (some: readonly Write[]): Promise<void> => {
    if (some.length > 0)
      await query(`DELETE FROM ${definition.sql} t WHERE ${hasKey(definition)}`, [keysOf(some)]);
  };
  await deleteRows(writes.filter(({ replaces }) => replaces));
  for (const group of groups) {
    const parameters = group.rows[0]!.map((_, i) => group.rows.map((row) => row[i]));
    collect(await query(writeSql(definition, group), parameters));
  }
  // After the writes, so that a delete doesn't cascade to a row that no longer references it.
  await deleteRows(writes.filter(({ stored }) => stored === undefined));
  const others = writes.filter(({ key }) => !saved.has(key));
  if (others.length > 0) collect(await selectRows(connection, definition, keysOf(others)));
  const isApplied = ({ key, stored }: Write): boolean =>
    reflects(definition, saved.get(key), stored, stored?.changed ?? []) ||
    // A trigger has marked the row as deleted instead.
    (stored === undefined && !isDeepStrictEqual(saved.get(key), rows.get(key)));
  if (!others.every(isApplied))
    throw new RingcacheError("FORBIDDEN", "a trigger or a policy has skipped the row");
  await pruneVersions(connection);
  await query("COMMIT");
  return new Set(keysOf(writes.filter(({ key, stored }) => isCurrent(definition, saved.get(key), stored))));
}

/** Whether a load would return what the cache has. A cleared column is loaded again, which stores a negative entry. */
function isCurrent(definition: Definition, texts: TextRow | undefined, stored: Stored | undefined): boolean {
  const names = Object.keys(stored?.cells ?? {});
  const { columns, value: column } = definition;
  const hasColumns = names.length === columns.size && names.every((name) => columns.has(name));
  const isComplete = stored === undefined || (column ? !isCleared(definition, stored) : hasColumns);
  return isComplete && reflects(definition, texts, stored, names);
}

/** `previous` is the version of the key's last save. */
function writeOf(definition: Definition, change: UnsavedChange<unknown>, previous: bigint): Write {
  const { key, value, bytes, origin, firstVersion, deletedVersion = "0" } = change;
  const base = bytes && storedIn(definition, bytes);
  const stored = value === undefined ? base : storedOf(definition, value, base);
  const replaces = stored !== undefined && BigInt(deletedVersion) > previous;
  const write = (expectsRow: boolean | undefined): Write => ({ key, stored, replaces, expectsRow });
  if (replaces) return write(false);
  // One of the entry's earlier writes has been saved, so its origin is outdated.
  if (firstVersion !== undefined && previous >= BigInt(firstVersion))
    return write(previous > BigInt(deletedVersion));
  if (!origin) return write(undefined);
  // A column is written only after its row has been found, even if it had no value.
  return write(origin === Origin.value || definition.value !== undefined);
}

/** Whether the column that is the value has been set to NULL. */
function isCleared({ value: column }: Definition, stored: Stored | undefined): boolean {
  return column !== undefined && stored?.cellOf(column.name) === null;
}

/** Whether the table's row has the stored row's cells in these columns. */
function reflects(
  definition: Definition,
  texts: TextRow | undefined,
  stored: Stored | undefined,
  names: readonly string[],
): boolean {
  if (texts === undefined) return stored === undefined || isCleared(definition, stored);
  if (stored === undefined) return false;
  return names.every((name) => {
    const [column, cell] = [definition.columns.get(name), stored.cellOf(name)];
    return column === undefined || (cell !== undefined && readsAs(definition, column, texts[name]!, cell));
  });
}

export function keysOf(changes: readonly { readonly key: string }[]): string[] {
  return changes.map(({ key }) => key);
}

/** The group with the fewest columns comes first, because a row with more may reference its rows. */
function groupsOf(
  definition: Definition,
  writes: readonly Write[],
  current: ReadonlyMap<string, TextRow>,
): Group[] {
  const writable = [...definition.columns.values()].filter(
    (one) => !one.isGenerated && one !== definition.key,
  );
  const [groups, later] = [new Map<string, Group>(), new Map<string, Group>()];
  for (const { key, stored, replaces, expectsRow } of writes) {
    const texts = replaces ? undefined : current.get(key);
    const inserts = texts === undefined;
    if (stored === undefined || (inserts && isCleared(definition, stored))) continue;
    if (expectsRow === inserts)
      throw new RingcacheError(
        "VERSION_CHANGED",
        `another program has ${inserts ? "deleted" : "inserted"} the row since it was loaded`,
      );
    const given = writable.filter(({ name }) => stored.cellOf(name) !== undefined);
    // An unknown column has been dropped, unless the row lacks one that may be its new name.
    const unknown = stored.changed.find((name) => !definition.columns.has(name));
    if (unknown !== undefined && given.length < writable.length) refuseColumn(definition, unknown);
    const add = (to: Map<string, Group>, isInsert: boolean, columns: Column[]): void => {
      if (columns.length === 0 && !isInsert) return;
      const id = `${isInsert}${columns.map(({ sql }) => sql)}`;
      const { rows } = to.getOrInsert(id, { inserts: isInsert, columns, rows: [] });
      rows.push([key, ...columns.map((column) => textIn(column, stored.cellOf(column.name)!))]);
    };
    const changed = given.filter(({ name }) => stored.changed.includes(name));
    // The changes may combine an insert and an update, for which the role may have different columns.
    if (inserts) {
      add(
        groups,
        true,
        (expectsRow === undefined ? given : changed).filter((one) => one.mayInsert),
      );
      add(
        later,
        false,
        changed.filter((one) => !one.mayInsert),
      );
    } else
      add(
        groups,
        false,
        changed.filter((one) => one.mayUpdate || !reflects(definition, texts, stored, [one.name])),
      );
  }
  const order = (a: Group, b: Group): number =>
    a.columns.length - b.columns.length || +b.inserts - +a.inserts;
  return [...[...groups.values()].sort(order), ...later.values()];
}

/** Takes an array for the keys and for each column, and returns the resulting rows. */
function writeSql(definition: Definition, { inserts, columns }: Group): string {
  const { sql, key } = definition;
  const all = [key, ...columns];
  const source = `unnest(${all.map((_, i) => `$${i + 1}::text[]`)}) c (${all.map((_, i) => `c${i}`)})`;
  const values = all.map(({ type }, i) => `c.c${i}::${type}`);
  const write = inserts
    ? `INSERT INTO ${sql} AS t (${all.map((one) => one.sql)}) OVERRIDING SYSTEM VALUE SELECT ${values} FROM ${source}`
    : `UPDATE ${sql} t SET ${columns.map((one, i) => `${one.sql} = ${values[i + 1]}`)} FROM ${source} WHERE t.${key.sql} = ${values[0]}`;
  return `${write} RETURNING ${outputOf(definition)}`;
}

function hasKey({ key }: Definition): string {
  return `t.${key.sql} = ANY ($1::${key.type}[])`;
}

function outputOf({ key, value }: Definition): string {
  return value ? `t.${key.sql}, t.${value.sql}` : "t.*";
}
