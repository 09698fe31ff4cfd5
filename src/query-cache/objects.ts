/** The objects in the database: the change log, the function that prunes it, and the names of the trigger functions. */
import { revokeDefaultGrants } from "../coordination/postgres/schema.ts";
import { shortHash } from "./column-values.ts";
import { digest } from "./sql.ts";

export const logName = "ringcache_changes";
export const pruneName = "ringcache_prune";
/** A change stays in the log for at least this long after its commit. */
export const retention = "10 min";

/** Raise it to have the installed functions replaced. Those of release 0.8.0 and earlier have no revision. */
const revision = 1;
export const revisionComment: string = `-- Revision ${revision}`;

/** An SQL condition on a function's source. A later revision counts too, so that two releases don't undo each other's upgrades. */
export function isCurrentSql(source: string): string {
  return `coalesce(substring(${source} FROM '-- Revision ([0-9]{1,9})')::int >= ${revision}, false)`;
}

/** An SQL condition: a trigger's function needs the guard against MERGE but lacks it, as in release 0.6.0. */
export const missesMerges: string = `(strpos(prosrc, 'PG_CONTEXT') = 0 AND current_setting('server_version_num')::int >= 150000
  AND tgrelid IN (SELECT partrelid FROM pg_partitioned_table))`;

/** An SQL condition on one of ringcache's triggers: `"auto"` has turned it off, so it counts as absent. See `retireSql`. */
export const isRetired = "tgqual IS NOT NULL";

/** An expression for the server's start time, in microseconds. */
export const serverStart = "floor(date_part('epoch', pg_postmaster_start_time()) * 1e6)::bigint";

/** An expression for the server's start time and the database's OID, with which {@link Objects.origin} begins. */
export const originSql: string = `(SELECT pg_catalog.concat(${serverStart}, '/', oid, '/')
  FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database())`;

/** Quoted names and SQL fragments. The URL parser admits no schema name that needs escaping. */
export class Objects {
  readonly schema: string;
  readonly log: string;
  readonly prune: string;
  /** A trigger function's name is this prefix plus its body's digest, so it never changes under an open transaction. */
  readonly functionPrefix: string;
  /** A condition on `pg_proc`: the trigger function is as it was installed, and its owner may write to the log. */
  readonly isWorking: string;
  /** A query for the trigger functions' OIDs. */
  readonly triggerFunctions: string;
  /** A trigger's name is this prefix plus its event. */
  readonly triggerPrefix: string;
  /**
   * An SQL expression that changes whenever the log may have lost rows, or transaction IDs may be reused: with a restart,
   * failover or restore, and with any DDL on the log. A backend crash empties the log, so the missing head row reveals it.
   */
  readonly origin: string;
  /** The arguments of the advisory lock that serializes pruning. */
  readonly pruneLock: string;

  constructor(schema: string) {
    this.schema = schema;
    this.log = `"${schema}".${logName}`;
    this.prune = `"${schema}".${pruneName}`;
    this.functionPrefix = `ringcache_log_${shortHash(schema).slice(0, 8)}_`;
    this.isWorking = `prosecdef AND proname = '${this.functionPrefix}' || ${digest("prosrc")} AND (
      SELECT has_schema_privilege(proowner, n.oid, 'USAGE') AND has_table_privilege(proowner, c.oid, 'INSERT')
        AND NOT (relrowsecurity AND (relforcerowsecurity OR relowner <> proowner))
      FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = '${schema}' AND relname = '${logName}')`;
    this.triggerFunctions = `SELECT oid FROM pg_proc WHERE proname ~ '^${this.functionPrefix}'`;
    this.triggerPrefix = `${schema.slice(0, 50)}_log_`;
    this.origin = `(SELECT concat_ws('/', ${serverStart}, d.oid, c.oid, c.xmin, n.xmin)
      FROM pg_database d, pg_class c JOIN pg_namespace n ON n.oid = relnamespace
      WHERE datname = current_database() AND c.oid = '${this.log}'::regclass)`;
    this.pruneLock = `'pg_class'::regclass::int, '${this.log}'::regclass::int`;
  }

  /** An SQL condition that raises no error if the log is missing or hidden. */
  mayUseLog(privilege: "SELECT" | "INSERT"): string {
    return `CASE WHEN pg_catalog.has_schema_privilege(pg_catalog.to_regnamespace('"${this.schema}"'), 'USAGE')
      THEN pg_catalog.has_table_privilege(pg_catalog.to_regclass('${this.log}'), '${privilege}') END`;
  }

  /**
   * The log has one row per statement, where NULL `hashes` mean all rows. The *head* row (`xid` 0) is in the same table so
   * that emptying the log is noticed. The table is unlogged, which saves WAL and keeps it out of publications.
   */
  createLog(): string {
    return `CREATE UNLOGGED TABLE ${this.log} (xid xid8 NOT NULL, relation oid, hashes bytea[], head jsonb, details text[])
      WITH (vacuum_truncate = false);
    CREATE INDEX ON ${this.log} (xid);
    INSERT INTO ${this.log} (xid, head) VALUES ('0', jsonb_build_object('pending_at', now()));
    ${revokeDefaultGrants(this.log)}`;
  }

  /**
   * The prune function deletes only rows visible in the head's snapshot `pruned`, which was `pending` for a retention
   * period, and returns whether more are left. It replaces a head with another origin, which starts a new generation.
   * It spares the ledger's rows (`xid` 1). A batch resumes at `next_xid`, because the index keeps the deleted rows while any older transaction is open.
   *
   * Under REPEATABLE READ, the head may be outdated, and deleting it then fails. A missing head gives no such protection,
   * so a trigger only adds an empty one. A second head makes readers start a new generation.
   */
  createPrune(): string {
    const { log } = this;
    return `CREATE OR REPLACE FUNCTION ${this.prune}(retention interval, rows_max int) RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_bitmapscan = off SET enable_indexscan = on SET enable_tidscan = on AS $prune$
    ${revisionComment}
    DECLARE origin text; heads jsonb[]; state jsonb; pruned pg_snapshot; deleted int; last_xid numeric;
    BEGIN
      IF NOT pg_try_advisory_xact_lock(${this.pruneLock}) THEN RETURN false; END IF;
      origin := ${this.origin};
      IF origin IS NULL THEN RAISE serialization_failure USING MESSAGE = 'the change log is newer than the snapshot'; END IF;
      heads := ARRAY(SELECT head FROM ${log} WHERE xid = '0');
      IF heads = '{}' AND pg_trigger_depth() > 0 THEN
        INSERT INTO ${log} (xid, head) VALUES ('0', '{"is_abandoned": true}');
        RETURN false;
      END IF;
      IF cardinality(heads) = 1 AND heads[1]->>'origin' = origin THEN state := heads[1];
      ELSE
        DELETE FROM ${log} WHERE xid >= pg_snapshot_xmax(pg_current_snapshot());
        state := jsonb_build_object('origin', origin, 'generation', gen_random_uuid(),
          'pending', pg_current_snapshot(), 'pending_at', '-infinity');
      END IF;
      IF (state->>'pending_at')::timestamptz <= clock_timestamp() - retention THEN
        state := state - 'next_xid' || jsonb_build_object('pruned', state->'pending', 'pending', pg_current_snapshot(),
          'pending_at', clock_timestamp());
      END IF;
      pruned := state->>'pruned';
      WITH batch AS (DELETE FROM ${log} WHERE ctid = ANY (ARRAY(SELECT ctid FROM ${log}
        WHERE xid >= coalesce(state->>'next_xid', '2')::xid8 AND xid < pg_snapshot_xmax(pruned) AND pg_visible_in_snapshot(xid, pruned)
        ORDER BY xid LIMIT rows_max)) RETURNING xid)
      SELECT count(*), max(xid::text::numeric) INTO deleted, last_xid FROM batch;
      state := state || jsonb_strip_nulls(jsonb_build_object('next_xid', last_xid, 'is_abandoned', pg_trigger_depth() > 0 AND deleted = rows_max));
      IF ARRAY[state] <> heads THEN
        DELETE FROM ${log} WHERE xid = '0';
        INSERT INTO ${log} (xid, head) VALUES ('0', state);
      END IF;
      RETURN deleted = rows_max;
    END $prune$;`;
  }
}
