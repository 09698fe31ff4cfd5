/** Decides what a catch-up invalidates, from the cursor and what the database reports. This does no I/O. */
import type { CatalogTable } from "./catalog-sql.ts";
import {
  hasEnded,
  hashesMax,
  type LogEntry,
  type LogReading,
  seesAllOf,
  statementsMax,
  type Writer,
} from "./change-log.ts";
import { changedRowsOf } from "./changed-columns.ts";
import type { Tags } from "./tags.ts";

/** A position in the log: every change up to `snapshot` has been invalidated. An outdated cursor only repeats work. */
export interface Cursor {
  readonly snapshot: string;
  /** The fingerprints of the logged tables, by name. Names contain a dot, so none is a property of `Object`. */
  readonly fingerprints: Readonly<Record<string, string>>;
  /** The tables whose changes are no longer logged, newest first. A process that hasn't noticed may still cache them. */
  readonly lost: readonly string[];
  /** The writers that were open when a gap ended. The log may lack their changes, so their end invalidates the table. */
  readonly writers: readonly Writer[];
  /** See {@link LogReading.definitions}. Missing if only processes of 0.10.0 without an attached driver have stored the cursor. */
  readonly definitions?: string | undefined;
}

/** Undefined means all columns. */
type ColumnsByTag = ReadonlyMap<string, ReadonlySet<string> | undefined>;

export interface Advance {
  readonly invalidated: readonly string[];
  /** For some of those tags, the only columns that have changed. Results in the cluster don't use this. */
  readonly columns?: ColumnsByTag;
  /** The reading's catalog differs from the cursor's, or may differ. */
  readonly isCatalogChanged: boolean;
  /** The cursor to store after the invalidation. Undefined if the stored one needs no update. */
  readonly next: Cursor | undefined;
}

const lostMax = 200;

/** The part of {@link LogReading.definitions} whose change outdates all results. */
export function resultsVersionOf(definitions: string): string {
  return definitions.split(" ")[0]!;
}

/** The tables whose changes may not all have been logged since the cursor. */
export function tablesAfterGap(cursor: Cursor | undefined, reading: LogReading): CatalogTable[] {
  const known = cursor !== undefined && isComplete(reading, cursor) ? cursor.fingerprints : {};
  return reading.tables.filter((table) => isLogged(table) && known[table.name] !== table.fingerprint);
}

/**
 * Computes the tags to invalidate and the next cursor. `newWriters` are the open writers of {@link tablesAfterGap}. `isSync`
 * also invalidates the `lost` tables, which other processes may still cache until their next catch-up.
 */
export function advance(
  cursor: Cursor | undefined,
  reading: LogReading,
  newWriters: readonly Writer[],
  tags: Tags,
  isSync: boolean,
): Advance {
  const { snapshot, tables, head, definitions } = reading;
  const { fingerprints } = indexOf(tables);
  // Most readings only add rows to the catalog from which the cursor was made.
  const isSameCatalog = cursor?.fingerprints === fingerprints;
  const lost = isSameCatalog ? cursor.lost : lostTables(cursor, tables);
  const next = {
    snapshot,
    fingerprints,
    definitions,
    lost: lost.slice(0, lostMax),
    writers: [...newWriters],
  };
  if (cursor === undefined || !isComplete(reading, cursor))
    return { invalidated: [tags.everything], isCatalogChanged: true, next };

  const changes = changesByTable(reading);
  const names = isSameCatalog ? [] : Object.keys({ ...cursor.fingerprints, ...fingerprints });
  const altered = names.filter((name) => cursor.fingerprints[name] !== fingerprints[name]);
  for (const name of altered) changes.set(name, undefined);
  for (const writer of cursor.writers) {
    if (hasEnded(writer, snapshot)) changes.set(writer.table, undefined);
    else if (cursor.fingerprints[writer.table] === fingerprints[writer.table]) next.writers.push(writer);
  }
  const mustStore = changes.size + reading.changes.length > 0 || !seesAllOf(cursor.snapshot, head.pending);
  if (isSync) for (const name of lost) changes.set(name, undefined);
  const { invalidated, columns } = tagsOf(changes, tags);
  if (definitions !== cursor.definitions) {
    invalidated.push(tags.statements);
    // The results that 0.10.0 has stored for `getOrSet` have only the second tag.
    if (resultsVersionOf(definitions) !== resultsVersionOf(cursor.definitions ?? ""))
      invalidated.push(tags.definitions, tags.everything);
    return { invalidated, isCatalogChanged: true, next };
  }
  return { invalidated, columns, isCatalogChanged: altered.length > 0, next: mustStore ? next : undefined };
}

function lostTables(cursor: Cursor | undefined, tables: readonly CatalogTable[]): string[] {
  const known = [...Object.keys(cursor?.fingerprints ?? {}), ...(cursor?.lost ?? [])];
  const { fingerprints } = indexOf(tables);
  return [...new Set([...known, ...tables.map(({ name }) => name)])].filter(
    (name) => !(name in fingerprints),
  );
}

interface TableIndex {
  readonly fingerprints: Cursor["fingerprints"];
  /** The tables to which an OID belongs. */
  readonly byMember: ReadonlyMap<string, readonly CatalogTable[]>;
}

const indexes = new WeakMap<object, TableIndex>();

function indexOf(tables: readonly CatalogTable[]): TableIndex {
  if (!indexes.has(tables)) {
    const fingerprints = Object.fromEntries(
      tables.filter(isLogged).map(({ name, fingerprint }) => [name, fingerprint]),
    );
    const byMember = new Map<string, CatalogTable[]>();
    for (const table of tables)
      for (const oid of table.members) byMember.set(oid, [...(byMember.get(oid) ?? []), table]);
    indexes.set(tables, { fingerprints, byMember });
  }
  return indexes.get(tables)!;
}

function isLogged({ obstacle, untracked }: CatalogTable): boolean {
  return obstacle === null && untracked === null;
}

/**
 * Whether the reading has every change since the cursor. A cursor that is ahead of the reading means that the server was
 * rolled back without a restart, as by restoring a virtual machine's snapshot.
 */
function isComplete({ snapshot, head, changes }: LogReading, cursor: Cursor): boolean {
  const statements = changes.reduce((sum, change) => sum + change.statements, 0);
  return (
    seesAllOf(cursor.snapshot, head.pruned) &&
    seesAllOf(snapshot, cursor.snapshot) &&
    statements < statementsMax
  );
}

interface TableChange {
  readonly table: CatalogTable;
  readonly hashes: readonly string[];
  readonly entries: readonly LogEntry[] | undefined;
}

/** By table name. Undefined means all rows. */
type Changes = Map<string, TableChange | undefined>;

function changesByTable({ tables, changes }: LogReading): Changes {
  const { byMember } = indexOf(tables);
  const byTable: Changes = new Map();
  for (const { relation, hashes, entries } of changes)
    for (const table of byMember.get(relation) ?? []) {
      const earlier: TableChange | undefined = byTable.has(table.name)
        ? byTable.get(table.name)
        : { table, hashes: [], entries: [] };
      byTable.set(
        table.name,
        earlier && hashes
          ? {
              table,
              hashes: earlier.hashes.concat(hashes),
              entries: entries ? earlier.entries?.concat(entries) : undefined,
            }
          : undefined,
      );
    }
  return byTable;
}

/** Beyond {@link hashesMax} values, the tables with the most changes are invalidated whole. */
function tagsOf(changes: Changes, tags: Tags): { invalidated: string[]; columns: ColumnsByTag } {
  const sizeOf = (change: TableChange | undefined): number => change?.hashes.length ?? 0;
  const invalidated: string[] = [];
  const columns = new Map<string, Set<string> | undefined>();
  let hashesLeft = hashesMax;
  for (const [name, found] of [...changes].sort(([, a], [, b]) => sizeOf(a) - sizeOf(b))) {
    hashesLeft -= sizeOf(found);
    const change = hashesLeft < 0 ? undefined : found;
    for (const tag of tags.ofChange(name, change?.hashes)) invalidated.push(tag);
    for (const rows of change?.entries ? changedRowsOf(change.table, change.entries) : [])
      for (const tag of tags.ofChange(name, rows.hashes)) {
        const known = columns.has(tag) ? columns.get(tag) : new Set<string>();
        if (known === undefined || rows.columns === undefined) columns.set(tag, undefined);
        else columns.set(tag, new Set([...known, ...rows.columns]));
      }
  }
  return { invalidated, columns };
}
