/**
 * The statements on buckets. Each is a transaction of its own, so no lock is held across a round trip. Those that take
 * locks return at most one small row: the server sends results before it commits, and a paused client reads none.
 *
 * A bucket's head is the row with the empty key. Its columns are:
 * - `generation`: a random ID. Rows of another generation don't count.
 * - `revision`: the counter. A write holds the head's lock until it commits, so revisions become visible in order,
 *   unlike the values of a sequence.
 * - `announced`: the last revision that was more than a renewal.
 * - `origin`: where the generation began, see {@link originOf}.
 */
import { createHash } from "node:crypto";
import { quietPrefix } from "../coordination.ts";
import { lockTimeout, tableIn } from "./schema.ts";

/**
 * A condition for every write, which is always true. Its settings are local to the transaction, because a pooler shares
 * sessions with the application. Commits are synchronous because a node acts on an acknowledged write: if a crash undid
 * it, the generation would go on, and another node could win the same compare-and-set.
 */
export const writeSettings = `(SELECT set_config('synchronous_commit', 'on', true)
  || set_config('lock_timeout', '${lockTimeout}', true)) IS NOT NULL`;

/** Changes with a failover, a point-in-time recovery or a restore into another server. Some services forbid it. */
export const serverHistory = `(SELECT system_identifier FROM pg_control_system())
  || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8)`;

/** The server's history and the table's OID, which a restore from a dump changes. NULL if it can't be determined. */
function originOf(table: string, knowsHistory: boolean): string {
  if (!knowsHistory) return "NULL::text";
  return `(SELECT ${serverHistory} || '/' || '${table}'::regclass::oid WHERE NOT pg_is_in_recovery())`;
}

/** Hashes the schema into the name, because channels are database-wide and their names are limited to 63 bytes. */
export function channelOf(schema: string, topic: string): string {
  return `ringcache_${createHash("sha256").update(`${schema} ${topic}`).digest("hex").slice(0, 32)}`;
}

/**
 * The channel that announces which bucket has changed. Any role can listen and notify, so notifications carry
 * no data.
 */
export function changesChannel(schema: string): string {
  return channelOf(schema, "changes");
}

export type Statements = ReturnType<typeof statementsFor>;

export function statementsFor(schema: string, knowsHistory: boolean) {
  const table = tableIn(schema);
  const origin = originOf(table, knowsHistory);
  const notify = `pg_notify('${changesChannel(schema)}', $1)`;
  const isOfThisOrigin = `coalesce(coalesce(head.origin, '') = ${origin}, true)`;
  /** False if the bucket has lost revisions that the node has seen. */
  const isIntact = (generation: string, seen: string): string =>
    `head.key = '' AND head.generation = ${generation} AND head.revision >= ${seen} AND ${isOfThisOrigin}`;
  /** $1 bucket, $2 generation, $3 highest revision seen, $4 whether to notify, $5 key, $6 value. No row: not intact. */
  const compareAndSet = (change: string): string => `
    WITH next AS (
      UPDATE ${table} head
      SET revision = revision + 1, announced = CASE WHEN $4 THEN revision + 1 ELSE announced END
      WHERE ${writeSettings} AND bucket = $1 AND ${isIntact("$2", "$3")} RETURNING revision
    ), changed AS (${change} RETURNING CASE WHEN $4 THEN ${notify} END)
    SELECT revision, EXISTS (SELECT FROM changed) AS written FROM next`;

  return {
    create: compareAndSet(`
      INSERT INTO ${table} AS entry (bucket, key, generation, revision, value)
      SELECT $1, $5, $2, revision, $6 FROM next
      ON CONFLICT (bucket, key) DO UPDATE SET generation = $2, revision = excluded.revision, value = $6
      WHERE entry.value IS NULL OR entry.generation <> $2`),

    /** $7 expected revision. A NULL value marks the key as removed. */
    update: compareAndSet(`
      UPDATE ${table} entry SET revision = next.revision, value = $6 FROM next
      WHERE bucket = $1 AND key = $5 AND generation = $2 AND entry.revision = $7`),

    /** $1 bucket, $2 generation, $3 key, $4 revision. */
    forget: `
      DELETE FROM ${table}
      WHERE ${writeSettings} AND bucket = $1 AND generation = $2 AND key = $3 AND revision = $4 AND value IS NULL`,

    /**
     * Arrays with an element for each reader: $1 bucket, $2 generation, $3 highest revision seen, $4 revision after which
     * changes are wanted. $5: a key that is wanted in any case. A reader whose bucket is not intact gets no head row.
     */
    read: `
      SELECT standby, reader.index, entry.key, entry.revision, entry.announced, encode(entry.value, 'base64') AS value
      FROM pg_is_in_recovery() standby LEFT JOIN (
        unnest($1::text[], $2::text[], $3::bigint[], $4::bigint[])
          WITH ORDINALITY reader (bucket, generation, seen, since, index)
        JOIN ${table} head ON head.bucket = reader.bucket AND ${isIntact("reader.generation", "reader.seen")}
        JOIN ${table} entry ON entry.bucket = head.bucket AND entry.generation = head.generation
          AND (entry.key IN ('', $5) OR entry.revision > reader.since AND entry.key NOT LIKE '${quietPrefix}%')
      ) ON true
      ORDER BY entry.revision`,

    /**
     * Begins generation $2 of bucket $1 if it has no head, is of another origin, or still has the lost generation $3.
     * Otherwise keeps the head. Returns the generation in force.
     */
    open: `
      WITH opened AS (
        INSERT INTO ${table} AS head (bucket, key, generation, revision, origin)
        SELECT $1, '', $2, 0, ${origin} WHERE ${writeSettings}
        ON CONFLICT (bucket, key) DO UPDATE SET (generation, revision, origin) = (
          SELECT head.generation, head.revision, head.origin WHERE head.generation <> $3 AND ${isOfThisOrigin}
          UNION ALL SELECT $2, 0, excluded.origin WHERE head.generation = $3 OR NOT ${isOfThisOrigin})
        RETURNING generation
      ), purged AS (
        DELETE FROM ${table} WHERE bucket = $1 AND key <> '' AND generation <> $2 AND $2 = (SELECT generation FROM opened)
      )
      SELECT generation, CASE WHEN generation = $2 THEN ${notify} END FROM opened`,
  };
}
