/** Decides what a catch-up invalidates, from the cursor and what the database reports. This does no I/O. */
import type { CatalogTable } from "./catalog-sql.ts";
import { hasEnded, hashesMax, type LogReading, seesAllOf, statementsMax, type Writer } from "./change-log.ts";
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
  /** See {@link LogReading.definitions}. Processes without an attached driver copy it from the previous cursor. */
  readonly definitions?: string | undefined;
}

export interface Advance {
  readonly invalidated: readonly string[];
  /** The reading's catalog differs from the cursor's, or may differ. */
  readonly isCatalogChanged: boolean;
  /** The cursor to store after the invalidation. Undefined if the stored one needs no update. */
  readonly next: Cursor | undefined;
}

const lostMax = 200;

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
  const { snapshot, tables, head } = reading;
  const { fingerprints } = indexOf(tables);
  // Most readings only add rows to the catalog from which the cursor was made.
  const isSameCatalog = cursor?.fingerprints === fingerprints;
  const lost = isSameCatalog ? cursor.lost : lostTables(cursor, tables);
  const definitions = reading.definitions ?? cursor?.definitions;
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
  const invalidated = tagsOf(changes, tags);
  if (definitions !== cursor.definitions)
    return { invalidated: [...invalidated, tags.statements], isCatalogChanged: true, next };
  return { invalidated, isCatalogChanged: altered.length > 0, next: mustStore ? next : undefined };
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
  /** The names of the tables to which an OID belongs. */
  readonly byMember: ReadonlyMap<string, readonly string[]>;
}

const indexes = new WeakMap<object, TableIndex>();

function indexOf(tables: readonly CatalogTable[]): TableIndex {
  if (!indexes.has(tables)) {
    const fingerprints = Object.fromEntries(
      tables.filter(isLogged).map(({ name, fingerprint }) => [name, fingerprint]),
    );
    const byMember = new Map<string, string[]>();
    for (const { name, members } of tables)
      for (const oid of members) byMember.set(oid, [...(byMember.get(oid) ?? []), name]);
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

/** The hashes of changed values, by table name. Undefined means all rows. */
type Changes = Map<string, readonly string[] | undefined>;

function changesByTable({ tables, changes }: LogReading): Changes {
  const { byMember } = indexOf(tables);
  const byTable: Changes = new Map();
  for (const { relation, hashes } of changes)
    for (const name of byMember.get(relation) ?? []) {
      const earlier = byTable.has(name) ? byTable.get(name) : [];
      byTable.set(name, hashes === null ? undefined : earlier?.concat(hashes));
    }
  return byTable;
}

/** The tags to invalidate. Beyond {@link hashesMax} values, the tables with the most changes are invalidated whole. */
function tagsOf(changes: Changes, tags: Tags): string[] {
  let hashesLeft = hashesMax;
  return [...changes]
    .sort(([, a = []], [, b = []]) => a.length - b.length)
    .flatMap(([name, hashes]) => {
      hashesLeft -= hashes?.length ?? 0;
      return tags.ofChange(name, hashesLeft < 0 ? undefined : hashes);
    });
}
