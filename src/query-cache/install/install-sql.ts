/** The SQL that adds and removes ringcache's objects. Each is one statement, so that any migration tool can run it. */
import { layoutSql, triggersSql } from "../catalog-sql.ts";
import { supportedOutputs } from "../column-values.ts";
import { logName, missesMerges, type Objects } from "../objects.ts";
import { grantSql } from "../privileges.ts";
import { digest, literal, textArray } from "../sql.ts";
import type { WatchedTable } from "../tables.ts";
import { hashesSql, triggerBodySql } from "./trigger-sql.ts";

/** Marks a schema that `uninstall` may drop. */
const schemaComment = "Created for ringcache/postgres";
/** An advisory lock that serializes concurrent installs and uninstalls. The key is arbitrary. */
const installLockSql = "PERFORM pg_advisory_xact_lock(1919512167, 1);";

/**
 * The columns of the table `root` that are watched by default: those of its primary, unique and foreign keys, and integers or UUIDs
 * that are named like one. Earlier releases didn't watch the latter, so only an upgrade adds them to existing triggers.
 */
const defaultColumnsSql = `SELECT attname::text FROM pg_attribute JOIN pg_type t ON t.oid = atttypid LEFT JOIN pg_collation l ON l.oid = attcollation
        WHERE attrelid = root AND typoutput::text = ANY (${textArray(supportedOutputs)})
          AND collisdeterministic IS NOT false AND attgenerated <> 'v'
          AND (attnum IN (SELECT unnest(indkey[:indnkeyatts - 1]) FROM pg_index WHERE indrelid = root AND indisunique
              UNION SELECT unnest(conkey) FROM pg_constraint WHERE conrelid = root AND contype = 'f')
            OR attname ~ '(^|_)(id|Id|ID)$|[a-z0-9]I[dD]$' AND typoutput::text ~ '^(int|uuid)'
              AND (is_upgrade OR root NOT IN (SELECT tgrelid FROM triggers)))`;

const planned =
  "jsonb_to_recordset(plan) AS planned (root oid, relation regclass, columns text[], mode text)";
/** Sets `lock_timeout` to the time that is left until `deadline`. */
const limitLockWait =
  "PERFORM set_config('lock_timeout', greatest(1, date_part('epoch', deadline - clock_timestamp()) * 1000)::int::text, true);";

/**
 * Locks the tables of the query `locks`, which has the columns `relation` and `mode`. Writers queue behind a waiting lock, so
 * each attempt takes at most 500 ms. That is also less than the default `deadlock_timeout`, which could abort a writer.
 */
function lockAll(locks: string): string {
  return `DECLARE usual_timeout text := current_setting('lock_timeout'); deadline timestamptz; wanted record;
  BEGIN
    FOR attempt IN 1..10 LOOP
      BEGIN
        deadline := clock_timestamp() + interval '500 ms';
        FOR wanted IN ${locks} LOOP
          ${limitLockWait}
          EXECUTE format('LOCK ONLY %s IN %s MODE', wanted.relation, wanted.mode);
        END LOOP;
        EXIT;
      EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
        IF attempt = 10 THEN
          RAISE lock_not_available USING MESSAGE = format('timeout while waiting for a lock on %s: retry when its long transactions have ended', wanted.relation);
        END IF;
        PERFORM pg_sleep(0.25);
      END;
    END LOOP;
    PERFORM set_config('lock_timeout', usual_timeout, true);
  END;`;
}

/**
 * Adds what is missing for these tables, and lets `role` read the log if that role exists. A second pass upgrades triggers that
 * work but are less precise. It never fails: it waits for locks for 500 ms in all, and skips a table together with its members.
 */
export function installSql(objects: Objects, tables: Iterable<WatchedTable>, role: string): string {
  const rows = Array.from(
    tables,
    ({ sqlName, columns }) =>
      `(${literal(sqlName)}::regclass::oid, ${columns ? textArray(columns.values()) : "NULL::text[]"})`,
  );
  return `DO $ringcache$
DECLARE plan jsonb; is_upgrade boolean; family oid; step record; item record; body text; routine text; new_owner regrole;
  original_timeout text := current_setting('lock_timeout'); deadline timestamptz;
BEGIN
  ${installLockSql}
  ${ensureLog(objects, role)}
  FOREACH is_upgrade IN ARRAY ARRAY[false, true] LOOP
    BEGIN
      WITH RECURSIVE requested (root, columns) AS (${rows.length === 0 ? "SELECT 0::oid, NULL::text[] WHERE false" : "VALUES"}
        ${rows.join(",\n        ")}),
      members (root, oid) AS (SELECT root, root FROM requested
        UNION SELECT root, inhrelid FROM members JOIN pg_inherits ON inhparent = oid),
      ${planOfMembers(objects)}
      IF NOT is_upgrade THEN ${lockAll(`SELECT * FROM ${planned}`)} END IF;
      deadline := clock_timestamp() + interval '300 ms';
      FOR family IN SELECT DISTINCT root FROM ${planned} LOOP
        BEGIN
          FOR step IN SELECT * FROM ${planned} WHERE root = family LOOP
            IF is_upgrade THEN ${limitLockWait} END IF;
            ${ensureTriggerFunction(objects)}
            ${replaceTriggers(objects)}
          END LOOP;
        EXCEPTION WHEN OTHERS THEN IF NOT is_upgrade THEN RAISE; END IF;
        END;
      END LOOP;
      -- The log is locked last, because writers lock it after their table.
      IF is_upgrade AND NOT ${hasDetailsSql(objects)} THEN
        SET LOCAL lock_timeout = 200;
        ALTER TABLE ${objects.log} ADD details text[];
      END IF;
    EXCEPTION WHEN OTHERS OR query_canceled THEN IF NOT is_upgrade THEN RAISE; END IF;
    END;
  END LOOP;
  PERFORM set_config('lock_timeout', original_timeout, true);
END $ringcache$;
`;
}

function hasDetailsSql({ log }: Objects): string {
  return `EXISTS (SELECT FROM pg_attribute WHERE attrelid = '${log}'::regclass AND attname = 'details')`;
}

/** A condition on `pg_proc`: the function compares the columns that the table `relation` has now. */
function comparesColumnsSql(relation: string): string {
  return `strpos(prosrc, ${layoutSql(relation)}) > 0`;
}

/** A query whose column `names` lists those of these tables that have triggers, but log no usable details. */
export function outdatedTablesSql(objects: Objects, sqlNames: readonly string[]): string {
  return `SELECT string_agg(DISTINCT tgrelid::regclass::text, ', ') AS names FROM (${triggersSql(objects)}) t JOIN pg_proc p ON p.oid = tgfoid
    WHERE tgrelid IN (SELECT to_regclass(unnest(${textArray(sqlNames)}))) AND NOT (${hasDetailsSql(objects)} AND ${comparesColumnsSql("tgrelid")})`;
}

/**
 * Creates the schema, log and prune function if missing. A node may be creating the schema concurrently. A superuser's
 * objects go to the schema's owner, who could otherwise run code as that superuser by replacing the log.
 */
function ensureLog(objects: Objects, role: string): string {
  const { schema, log, prune } = objects;
  return `IF to_regnamespace('"${schema}"') IS NULL THEN
    BEGIN
      CREATE SCHEMA "${schema}";
      COMMENT ON SCHEMA "${schema}" IS '${schemaComment}';
    EXCEPTION WHEN unique_violation OR duplicate_schema THEN NULL;
    END;
  END IF;
  SELECT CASE WHEN current_setting('is_superuser')::boolean THEN nspowner ELSE quote_ident(current_user)::regrole::oid END
    INTO new_owner FROM pg_namespace WHERE nspname = '${schema}';
  IF (SELECT NOT (has_schema_privilege(new_owner, relnamespace, 'USAGE') AND has_table_privilege(new_owner, oid, 'INSERT'))
    FROM pg_class WHERE relnamespace = '"${schema}"'::regnamespace AND relname = '${logName}') THEN
    RAISE insufficient_privilege USING MESSAGE = format('the owner of the change log must grant access: ${grantSql(objects, "%1$s")}', new_owner);
  END IF;
  IF to_regclass('${log}') IS NULL THEN
    ${objects.createLog()}
    EXECUTE format('ALTER TABLE ${log} OWNER TO %s', new_owner);
  END IF;
  IF to_regproc('${prune}') IS NULL THEN
    ${objects.createPrune()}
    GRANT EXECUTE ON FUNCTION ${prune} TO PUBLIC;
    EXECUTE format('ALTER FUNCTION ${prune} OWNER TO %s', new_owner);
  END IF;
  IF NOT has_table_privilege(to_regrole(quote_ident(${literal(role)})), '${log}', 'DELETE') THEN
    EXECUTE format('${grantSql(objects, "%1$I")}', ${literal(role)});
  END IF;`;
}

/**
 * Sets `plan` to the member tables whose triggers must change. Columns that their root already logs stay logged, for other
 * versions of the application. Outdated triggers are left to the table's owner, so that another role's `install()` succeeds.
 */
function planOfMembers(objects: Objects): string {
  const isOwner = (relation: string): string =>
    `(SELECT pg_has_role(relowner, 'USAGE') FROM pg_class WHERE oid = ${relation})`;
  return `triggers AS (${triggersSql(objects)}),
  wanted AS (SELECT oid, min(root) AS root,
      array_agg(DISTINCT name COLLATE "C" ORDER BY name COLLATE "C") FILTER (WHERE name IS NOT NULL) || '{}'::text[] AS columns
    FROM members LEFT JOIN (SELECT root, unnest(coalesce(columns, ARRAY(${defaultColumnsSql}))) AS name FROM requested
      UNION SELECT attrelid, attname::text FROM triggers JOIN pg_attribute ON attrelid = tgrelid
        WHERE columns @> to_jsonb(attname::text)) names USING (root)
    GROUP BY oid)
  SELECT jsonb_agg(jsonb_build_object('root', root, 'relation', oid, 'columns', columns, 'mode',
      CASE WHEN oid IN (SELECT tgrelid FROM triggers) THEN 'ACCESS EXCLUSIVE' ELSE 'SHARE ROW EXCLUSIVE' END) ORDER BY oid)
    INTO plan FROM wanted w
    WHERE 4 <> (SELECT count(*) FROM triggers t JOIN pg_proc p ON p.oid = tgfoid
      WHERE tgrelid = w.oid AND is_enabled AND t.columns = to_jsonb(w.columns) AND ${objects.isWorking}
        AND NOT (${missesMerges} AND ${isOwner("w.oid")}) AND (NOT is_upgrade OR ${comparesColumnsSql("w.oid")}))
      AND (NOT is_upgrade OR ${isOwner("root")} AND (${hasDetailsSql(objects)} OR ${isOwner(`'${objects.log}'::regclass`)}));`;
}

/**
 * Sets `routine` to the function for `step.columns`. It belongs in the table's schema, so that a dump without ringcache's schema
 * restores without errors. Each role gets its own, because it may not attach another's.
 */
function ensureTriggerFunction(objects: Objects): string {
  return `-- Fails if a column doesn't exist.
    EXECUTE format('SELECT %s FROM (SELECT (NULL::%s).*) changed', ${hashesSql("step.columns")},
      (SELECT reltype::regtype FROM pg_class WHERE oid = step.relation));
    body := ${triggerBodySql(objects, "step.relation", "step.columns")} || ' -- Owner: ' || ${digest("new_owner::text")};
    SELECT CASE WHEN has_schema_privilege(relnamespace, 'CREATE') THEN relnamespace::regnamespace::text ELSE '"${objects.schema}"' END
      || '.${objects.functionPrefix}' || ${digest("body")} INTO routine FROM pg_class WHERE oid = step.relation;
    IF NOT EXISTS (SELECT FROM pg_proc WHERE oid = to_regprocedure(routine || '()') AND ${objects.isWorking}) THEN
      EXECUTE format('CREATE OR REPLACE FUNCTION %1$s() RETURNS trigger LANGUAGE plpgsql
        SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS %2$L;
        REVOKE ALL ON FUNCTION %1$s FROM PUBLIC; ALTER FUNCTION %1$s OWNER TO %3$s', routine, body, new_owner);
    END IF;`;
}

/** A trigger with transition tables can have only one event. ENABLE ALWAYS also covers `session_replication_role = replica`. */
function replaceTriggers({ schema, triggerFunctions }: Objects): string {
  return `FOR item IN SELECT tgname FROM pg_trigger WHERE tgrelid = step.relation AND tgfoid IN (${triggerFunctions}) LOOP
      EXECUTE format('DROP TRIGGER %I ON %s', item.tgname, step.relation);
    END LOOP;
    FOR item IN VALUES ('insert', 'REFERENCING NEW TABLE changed_rows'), ('delete', 'REFERENCING OLD TABLE changed_rows'),
      ('update', 'REFERENCING OLD TABLE old_rows NEW TABLE new_rows'), ('truncate', '')
    LOOP
      EXECUTE format('CREATE TRIGGER %1$I AFTER %2$s ON %3$s %4$s FOR EACH STATEMENT EXECUTE FUNCTION %5$s(%6$L);
        ALTER TABLE ONLY %3$s ENABLE ALWAYS TRIGGER %1$I',
        '${schema.slice(0, 50)}_log_' || item.column1, item.column1, step.relation, item.column2, routine, to_jsonb(step.columns));
    END LOOP;`;
}

/** Removes the objects for all tables. The schema stays if it has other objects, such as the coordination table. */
export function uninstallSql({ schema, log, prune, triggerFunctions }: Objects): string {
  const locks = `SELECT DISTINCT tgrelid::regclass AS relation, 'ACCESS EXCLUSIVE' AS mode
      FROM pg_trigger WHERE tgfoid IN (${triggerFunctions})
    UNION ALL SELECT existing, 'ACCESS EXCLUSIVE' FROM to_regclass('${log}') existing WHERE existing IS NOT NULL`;
  return `DO $ringcache$
DECLARE routine regprocedure;
BEGIN
  ${installLockSql}
  ${lockAll(locks)}
  FOR routine IN ${triggerFunctions} LOOP EXECUTE format('DROP FUNCTION %s CASCADE', routine); END LOOP;
  DROP FUNCTION IF EXISTS ${prune};
  DROP TABLE IF EXISTS ${log};
  IF obj_description(to_regnamespace('"${schema}"'), 'pg_namespace') = '${schemaComment}' THEN
    BEGIN DROP SCHEMA "${schema}"; EXCEPTION WHEN dependent_objects_still_exist THEN NULL; END;
  END IF;
END $ringcache$;
`;
}

/** Removes the triggers of these tables and their members, and the functions that no other table uses. */
export function uninstallTablesSql({ triggerFunctions }: Objects, sqlNames: readonly string[]): string {
  const triggers = "pg_trigger WHERE oid = ANY (unwanted)";
  return `DO $ringcache$
DECLARE unwanted oid[]; item record;
BEGIN
  ${installLockSql}
  WITH RECURSIVE members (oid) AS (SELECT unnest(${textArray(sqlNames)})::regclass::oid
    UNION SELECT inhrelid FROM members JOIN pg_inherits ON inhparent = oid)
  SELECT array_agg(oid) INTO unwanted FROM pg_trigger WHERE tgrelid IN (TABLE members) AND tgfoid IN (${triggerFunctions});
  ${lockAll(`SELECT DISTINCT tgrelid::regclass AS relation, 'ACCESS EXCLUSIVE' AS mode FROM ${triggers}`)}
  FOR item IN SELECT tgname, tgrelid, tgfoid FROM ${triggers} LOOP
    EXECUTE format('DROP TRIGGER %I ON %s', item.tgname, item.tgrelid::regclass);
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgfoid = item.tgfoid)
      AND (SELECT pg_has_role(proowner, 'USAGE') FROM pg_proc WHERE oid = item.tgfoid) THEN
      EXECUTE format('DROP FUNCTION %s', item.tgfoid::regprocedure);
    END IF;
  END LOOP;
END $ringcache$;
`;
}
