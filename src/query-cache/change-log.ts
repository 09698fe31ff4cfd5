/** Reads and prunes the change log. A position in it is a snapshot, because transactions commit out of order. */
import { RingcacheError } from "../base/errors.ts";
import { SqlState, sqlStateOf } from "../coordination/postgres/errors.ts";
import {
  type CatalogTable,
  catalogSql,
  fingerprintSql,
  loggingVersionSql,
  tablesSql,
} from "./catalog-sql.ts";
import type { Database } from "./database.ts";
import { type Objects, retention, serverStart } from "./objects.ts";
import { addMissingGrants } from "./privileges.ts";
import { literal } from "./sql.ts";
import { isAuto, type TableChoice } from "./tables.ts";

export interface Head {
  /** See `Objects.origin`. */
  readonly origin: string;
  /** Identifies a gapless log during one run of one server. Snapshots are comparable only within a generation. */
  readonly generation: string;
  /** The changes that are visible in this snapshot may have been deleted. */
  readonly pruned: string;
  /** The next value of `pruned`. */
  readonly pending: string;
  readonly is_prunable: boolean;
}

export interface Change {
  /** A table's OID. */
  readonly relation: string;
  readonly statements: number;
  /** The hashes of the changed values. Null if any row may have changed. */
  readonly hashes: readonly string[] | null;
  /** The statements themselves. Null if there are too many, or `hashes` is null. */
  readonly entries: readonly LogEntry[] | null;
}

/** One statement in the log. */
export interface LogEntry {
  readonly xid: string;
  /** The hashes of the watched values, by row. */
  readonly hashes: readonly (readonly string[])[];
  /**
   * The operation and the table's layout. Then, for an update, the names of the changed columns, and otherwise a salted digest
   * of each row, or null if it is too large. Missing if the trigger or the log is from an earlier release.
   */
  readonly details?: readonly (string | null)[] | null;
}

/** An open or prepared transaction that has written to a table. */
export interface Writer {
  readonly xid: string;
  readonly table: string;
}

/** The result of one read of the change log and the catalog. All fields are as of `snapshot`. */
export interface LogReading {
  readonly database: string;
  readonly role: string;
  readonly search_path: readonly string[];
  readonly snapshot: string;
  /** The server's wall time in milliseconds, just before `snapshot`. */
  readonly at_ms: number;
  readonly head: Head;
  readonly changes: readonly Change[];
  readonly fingerprint: string;
  /** The OIDs of the tables that `fingerprint` covers, as an array's text, and their {@link loggingVersionSql}. */
  readonly relations: string;
  readonly logging_version: string;
  /** The value of {@link ChangeLog.versionSql}. */
  readonly definitions: string;
  readonly tables: readonly CatalogTable[];
}

/** `head` is null if the head row is missing or has another `origin`. */
interface Reply extends Omit<LogReading, "head" | "tables" | "changes"> {
  readonly head: Head | null;
  readonly tables: CatalogTable[] | null;
  readonly changes: readonly (Omit<Change, "entries"> & { readonly rows: LogRow[] | null })[];
}

/** A row of the log as JSON: the head, or one statement with a list of hashes for each of its rows. */
interface LogRow extends Omit<LogEntry, "hashes"> {
  readonly head: Head | null;
  readonly relation: string;
  readonly hashes: (string | null)[][] | null;
}

/** A reading with this many statements is incomplete. */
export const statementsMax = 500_000;
/** The most values that one catch-up invalidates individually. */
export const hashesMax = 2_000;
/** A table with more logged statements than this is invalidated whole, without reading their hashes. */
const examinedStatementsMax = 10_000;
/** A table's statements are read one by one if they have up to this many hashes, including repeated ones. */
const detailedHashesMax = 4_000;
const quickReadRowsMax = 200;
const pruneRowsMax = 5_000;
/** Sequential scans are off because the log's statistics are always outdated. */
const settingsSql =
  "SET LOCAL enable_seqscan = off; SET LOCAL enable_indexscan = on; SET LOCAL bytea_output = hex;";
const nowMsSql = "date_part('epoch', now()) * 1000";

/** The IDs of the transactions that hold a write lock, by the relation's OID. */
const writersSql = `WITH locks AS MATERIALIZED (SELECT * FROM pg_locks WHERE granted)
  SELECT json_object_agg(relation, xids) AS json FROM (
    SELECT written.relation, array_agg(own.transactionid::text) AS xids
    FROM locks written JOIN locks own USING (virtualtransaction) JOIN pg_database d ON d.oid = written.database
    WHERE datname = current_database() AND written.locktype = 'relation' AND written.mode IN ('RowExclusiveLock', 'AccessExclusiveLock')
      AND own.locktype = 'transactionid' AND own.mode = 'ExclusiveLock'
    GROUP BY written.relation) writers`;

export class ChangeLog {
  readonly sqlNames: readonly string[];
  /** An expression for the version of the functions, views, types and roles. Only {@link read} needs it. */
  readonly versionSql: () => string;
  readonly #database: Database;
  readonly #objects: Objects;
  readonly #catalogSql: string;
  #last: LogReading | undefined;
  #isInstalled = false;

  constructor(database: Database, objects: Objects, tables: TableChoice, versionSql = (): string => "NULL") {
    this.versionSql = versionSql;
    this.#database = database;
    this.#objects = objects;
    this.sqlNames = isAuto(tables) ? [] : Array.from(tables.values(), ({ sqlName }) => sqlName);
    this.#catalogSql = catalogSql(objects, isAuto(tables) ? undefined : this.sqlNames);
  }

  /** Reads only the catalog, which also works before the log is installed. */
  async describe(): Promise<LogReading["tables"]> {
    return (await this.#select<Pick<LogReading, "tables">>(`${tablesSql} AS tables`)).tables;
  }

  /** Behind a pooler, this may differ from the name in the URL. */
  async databaseName(): Promise<string> {
    return (await this.#database.query("SELECT current_database() AS name"))!.name!;
  }

  /** Returns the changes that are invisible in the snapshot `since`, or undefined if the log isn't installed. */
  async read(since: string | undefined): Promise<LogReading | undefined> {
    try {
      // Each failed reading would put its whole statement into the server's log.
      this.#isInstalled ||=
        (await this.#database.query(`SELECT to_regclass('${this.#objects.log}') AS log`))!.log !== null;
      if (!this.#isInstalled) return undefined;
      this.#last = await this.#read(since);
      return this.#last;
    } catch (error) {
      const { cause, message } = error as RingcacheError;
      const state = sqlStateOf(cause);
      if (state === SqlState.unknownTable || state === SqlState.unknownSchema) {
        this.#isInstalled = false;
        return undefined;
      }
      if (state === SqlState.readOnlyTransaction)
        throw new RingcacheError(
          "DATABASE_REFUSED",
          `${message}. Use a role that can write to the change log`,
          { cause },
        );
      throw await addMissingGrants(error, this.#database, this.#objects, { sqlNames: this.sqlNames });
    }
  }

  /**
   * Like {@link read} for a few changes, with a statement that is quick to plan. It assumes the catalog of `last`, a complete
   * reading. Undefined if the triggers or the log contradict that, or the log has many changes or has been pruned since `last`.
   */
  async readRows(last: LogReading, since: string): Promise<LogReading | undefined> {
    const { snapshot, at_ms, started, search_path, logging_version, json } =
      (await this.#database.query(`${settingsSql}
      SELECT pg_current_snapshot() AS snapshot, ${nowMsSql} AS at_ms, ${serverStart} AS started, to_json(current_schemas(false)) AS search_path,
        ${loggingVersionSql(this.#objects, `${literal(last.relations)}::oid[]`)} AS logging_version,
        to_json(ARRAY(SELECT entry FROM (${unseenBySql(this.#objects.log, since)}) entry LIMIT ${quickReadRowsMax})) AS json`))!;
    const rows = JSON.parse(json!) as LogRow[];
    const head = rows.find((row) => row.head !== null)?.head;
    const isSameLog =
      head?.generation === last.head.generation &&
      head.pruned === last.head.pruned &&
      head.origin.startsWith(`${started}/`) &&
      logging_version === last.logging_version &&
      search_path === JSON.stringify(last.search_path);
    const changes = rows.filter((row) => row.head === null).map(changeOf);
    const isKnown = ({ relation }: Change): boolean =>
      last.tables.some(({ members }) => members.includes(relation));
    if (!isSameLog || rows.length === quickReadRowsMax || !changes.every(isKnown)) return undefined;
    return { ...last, snapshot: snapshot!, at_ms: Number(at_ms), changes };
  }

  /** The open transactions that write to these tables. A recent `snapshot` extends the 32-bit IDs of `pg_locks` to 64. */
  async writersOf(tables: readonly CatalogTable[], snapshot: string): Promise<Writer[]> {
    if (tables.length === 0) return [];
    const row = await this.#database.query(writersSql);
    const byRelation = JSON.parse(row!.json ?? "{}") as Record<string, string[]>;
    const { xmax } = parseSnapshot(snapshot);
    return tables.flatMap(({ name, members }) =>
      Array.from(new Set(members.flatMap((oid) => byRelation[oid] ?? [])), (xid) => ({
        xid: `${xmax + BigInt.asIntN(32, BigInt(xid) - xmax)}`,
        table: name,
      })),
    );
  }

  /** Deletes old log rows in batches, between which catch-ups can use the connection. */
  async prune(): Promise<void> {
    const sql = `SELECT ${this.#objects.prune}('${retention}', ${pruneRowsMax}) AS has_more`;
    while ((await this.#database.query(sql))!.has_more === "t");
  }

  async #read(since: string | undefined): Promise<LogReading> {
    const { prune, pruneLock } = this.#objects;
    const last = this.#last;
    let reply = await this.#select<Reply>(this.#columns(since, last === undefined));
    if (reply.head === null)
      await this.#database.query(
        `SELECT pg_advisory_xact_lock(${pruneLock}); SELECT ${prune}('${retention}', 0)`,
      );
    const isKnown =
      reply.fingerprint === last?.fingerprint && reply.head?.generation === last.head.generation;
    if (reply.head === null || (reply.tables === null && !isKnown))
      reply = await this.#select<Reply>(this.#columns(since, true));
    if (reply.head === null)
      throw new RingcacheError("DATABASE_UNAVAILABLE", "the change log is being reset");
    const changes = reply.changes.map(({ rows, ...change }) => ({
      ...change,
      entries: rows?.map(entryOf) ?? null,
    }));
    return { ...reply, changes, head: reply.head, tables: reply.tables ?? last!.tables };
  }

  #columns(since: string | undefined, withTables: boolean): string {
    const { log, origin } = this.#objects;
    const relations = "ARRAY(SELECT oid FROM relations WHERE oid IS NOT NULL ORDER BY oid)";
    const head = `SELECT head || jsonb_build_object('is_prunable', (head->>'pending_at')::timestamptz < now() - interval '${retention}')
      FROM (SELECT (array_agg(head))[1] AS head FROM ${log} WHERE xid = '0' HAVING count(*) = 1) only_head
      WHERE head->>'origin' = ${origin}`;
    return `current_database() AS database, current_user AS role, current_schemas(false) AS search_path,
      pg_current_snapshot() AS snapshot, ${nowMsSql} AS at_ms, (${head}) AS head, ${since === undefined ? "'[]'::json" : changesSql(log, since)} AS changes,
      ${relations}::text AS relations, ${loggingVersionSql(this.#objects, relations)} AS logging_version,
      ${fingerprintSql} AS fingerprint, ${this.versionSql()} AS definitions, ${withTables ? tablesSql : "NULL"} AS tables`;
  }

  /** Selects all columns in one snapshot. */
  async #select<T>(columns: string): Promise<T> {
    const row = await this.#database.query(
      `${settingsSql} ${this.#catalogSql} SELECT to_json(reply) AS json FROM (SELECT ${columns}) reply`,
    );
    return JSON.parse(row!.json!) as T;
  }
}

function changeOf(row: LogRow): Change {
  if (row.hashes === null) return { relation: row.relation, statements: 1, hashes: null, entries: null };
  const entry = entryOf(row);
  return {
    relation: row.relation,
    statements: 1,
    hashes: [...new Set(entry.hashes.flat())],
    entries: [entry],
  };
}

/** A table without watched columns logs a null hash for each row. */
function entryOf(row: LogRow): LogEntry {
  const hashes = row.hashes!.map((ofRow) => ofRow.flatMap((hash) => hash?.slice("\\x".length) ?? []));
  return { ...row, hashes };
}

/**
 * A query for the head, and the rows that `snapshot` doesn't see. It scans only the ranges between the transactions that are still
 * open, because every reading would otherwise visit all their invisible rows. OFFSET keeps the planner from choosing another join.
 */
function unseenBySql(log: string, snapshot: string): string {
  const { xmax, running } = parseSnapshot(snapshot);
  const now = "pg_current_snapshot()";
  const open = `ARRAY(SELECT pg_snapshot_xip(${now}))`;
  return `SELECT * FROM ${log} WHERE
      xid = ANY (ARRAY(SELECT id FROM unnest('{${[0, ...running].join()}}'::xid8[]) id WHERE pg_visible_in_snapshot(id, ${now})))
    UNION ALL SELECT later.* FROM unnest(array_prepend('0', ${open}), array_append(${open}, pg_snapshot_xmax(${now}))) ranges (low, high),
      LATERAL (SELECT * FROM ${log} WHERE xid >= '${xmax}' AND xid > low AND xid < high OFFSET 0) later`;
}

function changesSql(log: string, since: string): string {
  return `(WITH
    unseen AS (SELECT * FROM (${unseenBySql(log, since)}) entry WHERE head IS NULL LIMIT ${statementsMax}),
    counted AS (SELECT relation, count(*) AS statements, bool_or(hashes IS NULL) OR count(*) > ${examinedStatementsMax} AS is_all,
      sum(cardinality(hashes)) <= ${detailedHashesMax} AS is_detailed FROM unseen GROUP BY relation),
    detailed AS (SELECT relation, json_agg(unseen.*) AS rows FROM unseen
      WHERE relation = ANY (ARRAY(SELECT relation FROM counted WHERE is_detailed AND NOT is_all)) GROUP BY relation),
    listed AS (SELECT relation, array_remove(array_agg(DISTINCT encode(hash, 'hex') COLLATE "C"), NULL) AS hashes
      FROM unseen, unnest(hashes) hash WHERE relation = ANY (ARRAY(SELECT relation FROM counted WHERE NOT is_all)) GROUP BY relation)
    SELECT coalesce(json_agg(json_build_object('relation', relation::text, 'statements', statements, 'rows', rows,
      'hashes', CASE WHEN cardinality(hashes) <= ${hashesMax} THEN hashes END)), '[]')
    FROM counted LEFT JOIN listed USING (relation) LEFT JOIN detailed USING (relation))`;
}

/** A `pg_snapshot` sees the transactions below `xmax`, except those that were running. */
function parseSnapshot(text: string): { xmax: bigint; running: bigint[] } {
  const [, xmax, ...running] = text.match(/\d+/g)!.map(BigInt);
  return { xmax: xmax!, running };
}

export function hasEnded({ xid }: Writer, snapshot: string): boolean {
  const { xmax, running } = parseSnapshot(snapshot);
  return BigInt(xid) < xmax && !running.includes(BigInt(xid));
}

/** Whether `snapshot` sees every transaction that `other` sees. */
export function seesAllOf(snapshot: string, other: string): boolean {
  const a = parseSnapshot(snapshot);
  const b = parseSnapshot(other);
  return a.xmax >= b.xmax && a.running.every((xid) => xid >= b.xmax || b.running.includes(xid));
}
