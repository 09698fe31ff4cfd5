/** The objects in the database: the change log, the trigger function that appends to it, and the function that prunes it. */
import { revokeDefaultGrants } from "../coordination/postgres/schema.ts";
import { shortHash } from "./column-values.ts";
import { digest } from "./sql.ts";

export const logName = "ringcache_changes";
export const pruneName = "ringcache_prune";
/** A change stays in the log for at least this long after its commit. */
export const retention = "10 min";
/** If no reader has pruned the log for this long, the triggers prune it. */
const abandonedAfter = "30 min";
/** A statement that changes more rows is logged as a change of all rows. */
const rowsMax = 100;
/** A longer query isn't searched for MERGE, because each statement of a script would search all of it. */
const queryBytesMax = 100_000;

/**
 * Part of a partitioned table's trigger function. There, the transition tables of a MERGE omit the rows that change partition,
 * and can have an inserted row in place of an updated one. A trigger isn't told the command, so an update counts as a change
 * of all rows unless the client has sent it directly, which leaves one line of context, and its text rules out MERGE.
 */
export const mergeGuard: string = `
      IF TG_OP = 'UPDATE' AND current_setting('server_version_num')::int >= 150000 THEN
        DECLARE callers text;
        BEGIN
          GET DIAGNOSTICS callers = PG_CONTEXT;
          IF strpos(callers, chr(10)) > 0 OR coalesce(octet_length(current_query()) > ${queryBytesMax}, true)
            OR current_query() COLLATE "C" ~* '[[:<:]](merge|execute)[[:>:]]' THEN hashes := NULL; END IF;
        END;
      END IF;`;

/** An SQL condition: a trigger's function needs {@link mergeGuard} but lacks it, as in release 0.6.0. */
export const missesMerges: string = `(strpos(prosrc, 'PG_CONTEXT') = 0 AND current_setting('server_version_num')::int >= 150000
  AND tgrelid IN (SELECT partrelid FROM pg_partitioned_table))`;

/** An expression for the server's start time, in microseconds. */
export const serverStart = "floor(date_part('epoch', pg_postmaster_start_time()) * 1e6)::bigint";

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
    this.origin = `(SELECT concat_ws('/', ${serverStart}, d.oid, c.oid, c.xmin, n.xmin)
      FROM pg_database d, pg_class c JOIN pg_namespace n ON n.oid = relnamespace
      WHERE datname = current_database() AND c.oid = '${this.log}'::regclass)`;
    this.pruneLock = `'pg_class'::regclass::int, '${this.log}'::regclass::int`;
  }

  /**
   * The log has one row per statement, where NULL `hashes` mean all rows. The *head* row (`xid` 0) is in the same table so
   * that emptying the log is noticed. The table is unlogged, which saves WAL and keeps it out of publications.
   */
  createLog(): string {
    return `CREATE UNLOGGED TABLE ${this.log} (xid xid8 NOT NULL, relation oid, hashes bytea[], head jsonb)
      WITH (vacuum_truncate = false);
    CREATE INDEX ON ${this.log} (xid);
    INSERT INTO ${this.log} (xid, head) VALUES ('0', jsonb_build_object('pending_at', now()));
    ${revokeDefaultGrants(this.log)}`;
  }

  /**
   * The prune function deletes only rows visible in the head's snapshot `pruned`, which was `pending` for a retention
   * period, and returns whether more are left. It replaces a head with another origin, which starts a new generation.
   */
  createPrune(): string {
    const { log } = this;
    return `CREATE FUNCTION ${this.prune}(retention interval, rows_max int) RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $prune$
    DECLARE origin text; state jsonb; pruned pg_snapshot; deleted int;
    BEGIN
      IF NOT pg_try_advisory_xact_lock(${this.pruneLock}) THEN RETURN false; END IF;
      origin := ${this.origin};
      SELECT (array_agg(head))[1] INTO state FROM ${log} WHERE xid = '0' HAVING count(*) = 1;
      IF state->>'origin' IS DISTINCT FROM origin THEN
        DELETE FROM ${log} WHERE xid >= pg_snapshot_xmax(pg_current_snapshot());
        state := jsonb_build_object('origin', origin, 'generation', gen_random_uuid(),
          'pending', pg_current_snapshot(), 'pending_at', '-infinity');
      END IF;
      IF (state->>'pending_at')::timestamptz <= clock_timestamp() - retention THEN
        state := state || jsonb_build_object('pruned', state->'pending', 'pending', pg_current_snapshot(),
          'pending_at', clock_timestamp(), 'is_abandoned', pg_trigger_depth() > 0);
        DELETE FROM ${log} WHERE xid = '0';
        INSERT INTO ${log} (xid, head) VALUES ('0', state);
      END IF;
      pruned := state->>'pruned';
      DELETE FROM ${log} WHERE ctid = ANY (ARRAY(SELECT ctid FROM ${log}
        WHERE xid > '0' AND xid < pg_snapshot_xmax(pruned) AND pg_visible_in_snapshot(xid, pruned) ORDER BY xid LIMIT rows_max));
      GET DIAGNOSTICS deleted = ROW_COUNT;
      RETURN deleted = rows_max;
    END $prune$;`;
  }

  /**
   * A trigger function's body, as a pattern for SQL's `format` with the list of hash expressions, and {@link mergeGuard} or
   * nothing. Each set of columns has its own function, because dynamic SQL would be planned for every write.
   *
   * It must never fail that write. If it can't read a column, it logs a change of all rows; if it can't log at all, readers
   * see that in the catalog. The INSERT is outside the exception block, where it would use a subtransaction ID per statement.
   * About one call in 251 prunes an abandoned log, unless that could cause a serialization failure.
   */
  triggerBody(): string {
    const { log } = this;
    const hashesIn = (rows: string, countMax: number): string =>
      `hashes := ARRAY(SELECT ARRAY[%1$s] FROM (${rows} LIMIT ${countMax + 1}) changed);
          IF array_length(hashes, 1) > ${countMax} THEN hashes := NULL; END IF;`;
    return `
    DECLARE may_log boolean; hashes bytea[];
    BEGIN
      BEGIN
        LOCK ${log} IN ROW EXCLUSIVE MODE;
        may_log := has_table_privilege('${log}'::regclass, 'INSERT') AND NOT row_security_active('${log}'::regclass);
        IF TG_OP = 'UPDATE' THEN
          ${hashesIn("TABLE old_rows UNION ALL TABLE new_rows", 2 * rowsMax)}
        ELSIF TG_OP <> 'TRUNCATE' THEN
          ${hashesIn("TABLE changed_rows", rowsMax)}
        END IF;
        IF mod(date_part('microseconds', clock_timestamp())::int, 251) = 0 THEN
          PERFORM ${this.prune}('${abandonedAfter}', 1000)
          WHERE current_setting('transaction_isolation') = 'read committed' AND coalesce(
            (SELECT (head->'is_abandoned')::boolean OR (head->>'pending_at')::timestamptz < now() - interval '${abandonedAfter}'
              FROM ${log} WHERE xid = '0' LIMIT 1),
            pg_postmaster_start_time() < now() - interval '${abandonedAfter}');
        END IF;
      EXCEPTION
        WHEN undefined_table OR invalid_schema_name OR insufficient_privilege THEN NULL;
        WHEN OTHERS THEN may_log := coalesce(may_log, true);
      END;%2$s
      IF may_log AND hashes IS DISTINCT FROM '{}' THEN
        INSERT INTO ${log} (xid, relation, hashes) VALUES (pg_current_xact_id(), TG_RELID, hashes);
      END IF;
      RETURN NULL;
    END`;
  }
}
