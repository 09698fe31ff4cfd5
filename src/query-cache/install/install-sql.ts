/** The SQL that adds and removes ringcache's objects. Each is one statement, so that any migration tool can run it. */
import { createOwnedSchema, setNewOwner } from "../../coordination/postgres/setup/owner.ts";
import { logName, type Objects } from "../objects.ts";
import { grantSql } from "../privileges.ts";
import { digest, literal, textArray } from "../sql.ts";
import type { WatchedTable } from "../tables.ts";
import {
  isOwnerSql,
  lacksDetailsSql,
  lockModeSql,
  mayUpgradePruneSql,
  needsDropSql,
  planSql,
} from "./plan-sql.ts";
import { hashesSql, triggerBodySql } from "./trigger-sql.ts";

/** Marks a schema that `uninstall` may drop. */
const schemaComment = "Created for ringcache/postgres";
/** Marks the triggers that `"auto"` may remove. */
const autoComment = "Added automatically by ringcache/postgres";
/** An advisory lock that serializes concurrent installs and uninstalls. The key is arbitrary. */
const installLockSql = "PERFORM pg_advisory_xact_lock(1919512167, 1);";

/** How long an automatic removal waits for its lock, which is rarely free on a busy table. Writers queue meanwhile. */
const retireWaitMs = 50;

const planned =
  "jsonb_to_recordset(plan) AS planned (relation regclass, columns text[], mode text, is_own boolean)";

/**
 * Locks the tables of the query `locks`, which has the columns `relation` and `mode`. Writers queue behind a waiting lock, so
 * each attempt takes at most `waitMs`. That is also less than the default `deadlock_timeout`, which could abort a writer.
 * With 0 attempts, it doesn't wait at all. Nor does an attempt during a dump, whose parallel workers fail behind a waiting lock.
 */
function lockAll(locks: string, attempts = 10, waitMs = 500): string {
  if (attempts === 0) return `FOR item IN ${locks} LOOP ${lockOne("item", "'NOWAIT'")} END LOOP;`;
  return `DECLARE usual_timeout text := current_setting('lock_timeout'); deadline timestamptz; wanted record; no_wait text;
  BEGIN
    FOR attempt IN 1..${attempts} LOOP
      BEGIN
        PERFORM pg_stat_clear_snapshot();
        SELECT 'NOWAIT' INTO no_wait FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'pg_dump';
      EXCEPTION WHEN insufficient_privilege THEN NULL;
      END;
      BEGIN
        deadline := clock_timestamp() + interval '${waitMs} ms';
        FOR wanted IN ${locks} LOOP
          PERFORM set_config('lock_timeout', greatest(1, date_part('epoch', deadline - clock_timestamp()) * 1000)::int::text, true);
          ${lockOne("wanted", "no_wait")}
        END LOOP;
        EXIT;
      EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
        IF attempt = ${attempts} THEN
          RAISE lock_not_available USING MESSAGE = format('timeout while waiting for a lock on %s: retry when its long transactions have ended', wanted.relation);
        END IF;
        PERFORM pg_sleep(0.25);
      END;
    END LOOP;
    PERFORM set_config('lock_timeout', usual_timeout, true);
  END;`;
}

/** `option` is an expression. A dropped table prints as its OID. The check follows the lock too, because a new table may have taken its name. */
function lockOne(row: string, option: string): string {
  const isDropped = `${row}.relation::text ~ '^[0-9]'`;
  return `IF NOT ${isDropped} THEN EXECUTE format('LOCK ONLY %s IN %s MODE %s', ${row}.relation, ${row}.mode, ${option}); END IF;
          IF ${isDropped} THEN RAISE undefined_table USING MESSAGE = 'a table has just been dropped: retry'; END IF;`;
}

/** For a migration: {@link addMissingSql}, and then {@link upgradeSql} unless that fails. */
export function installSql(objects: Objects, tables: readonly WatchedTable[], role: string): string {
  return block(`${addMissing(objects, tables, role)}
  ${unmark(objects, tables)}
  BEGIN
    ${upgrade(objects, tables, 3)}
  EXCEPTION WHEN OTHERS OR query_canceled THEN RAISE WARNING 'ringcache has not upgraded its triggers, which still work: %', SQLERRM;
  END;`);
}

/** Adds what is missing for these tables, and lets `role` read the log if that role exists. */
export function addMissingSql(objects: Objects, tables: readonly WatchedTable[], role: string): string {
  return block(`${addMissing(objects, tables, role)} ${unmark(objects, tables)}`);
}

/** Upgrades the log, its prune function, and those triggers of these tables that work but predate a column or a release. */
export function upgradeSql(objects: Objects, tables: readonly WatchedTable[]): string {
  return block(`${setNewOwner(objects.schema)} ${upgrade(objects, tables, 1)}`);
}

/** Adds or upgrades the triggers of one table without waiting for its lock. */
export function autoInstallSql(objects: Objects, sqlName: string, role: string, isMarked: boolean): string {
  const tables = [{ sqlName, hasSchema: true, columns: undefined }];
  const mark = `COMMENT ON TRIGGER "${objects.triggerPrefix}insert" ON ${sqlName} IS '${autoComment}'`;
  return (
    block(`${addMissing(objects, tables, role, 0)} ${upgrade(objects, tables, 0)}`) + (isMarked ? mark : "")
  );
}

/** Lets each table's owner execute its trigger function. See {@link deniedFunctionsSql}. */
export function grantFunctionsSql(objects: Objects): string {
  return block(grantFunctions(objects));
}

/**
 * Lists as JSON the OIDs of the tables with triggers: those that the role owns, and those that `"auto"` hasn't marked.
 * `needs_drop` has those whose triggers can't be replaced in place. `lacks_grants` says whether {@link grantFunctionsSql} has work to do.
 */
export function ownershipSql(objects: Objects): string {
  const { triggerFunctions } = objects;
  return `WITH tables AS (SELECT tgrelid AS oid, bool_or(obj_description(oid, 'pg_trigger') = '${autoComment}') AS is_marked
      FROM pg_trigger WHERE tgfoid IN (${triggerFunctions}) AND tgrelid NOT IN (SELECT inhrelid FROM pg_inherits) GROUP BY tgrelid)
    SELECT to_json(ARRAY(SELECT oid::text FROM tables WHERE is_marked IS NULL OR NOT is_marked)) AS manual,
      to_json(ARRAY(SELECT oid::text FROM tables JOIN pg_class USING (oid)
        WHERE pg_has_role(relowner, 'USAGE') AND has_schema_privilege(relnamespace, 'USAGE'))) AS own,
      to_json(ARRAY(SELECT tgrelid::text FROM pg_trigger WHERE ${needsDropSql(objects)})) AS needs_drop,
      EXISTS (${deniedFunctionsSql(objects)}) AS lacks_grants`;
}

/**
 * `GRANT` and `REVOKE … ON ALL FUNCTIONS` fail for a role that has no privilege on one of them. The privilege gives a table's owner
 * nothing new: it can make the function run anyway, and the function calls no user-defined code.
 */
function deniedFunctionsSql({ triggerFunctions }: Objects): string {
  return `SELECT DISTINCT tgfoid::regprocedure AS signature, relowner::regrole AS grantee
    FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid JOIN pg_proc p ON p.oid = tgfoid
    WHERE tgfoid IN (${triggerFunctions}) AND NOT has_function_privilege(relowner, tgfoid, 'EXECUTE')
      AND pg_has_role(proowner, 'USAGE') AND has_schema_privilege(pronamespace, 'USAGE')`;
}

function grantFunctions(objects: Objects): string {
  return `FOR item IN ${deniedFunctionsSql(objects)} LOOP
    EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s', item.signature, item.grantee);
  END LOOP;`;
}

/** Makes automatic triggers manual, because an application that lists their tables wouldn't add them again. */
function unmark({ triggerFunctions }: Objects, tables: readonly WatchedTable[]): string {
  return `FOR item IN SELECT tgname, tgrelid::regclass FROM pg_trigger
    WHERE tgrelid = ANY (${textArray(tables.map(({ sqlName }) => sqlName))}::regclass[]) AND tgfoid IN (${triggerFunctions})
      AND obj_description(oid, 'pg_trigger') = '${autoComment}' AND ${isOwnerSql("tgrelid")} LOOP
    EXECUTE format('COMMENT ON TRIGGER %I ON %s IS NULL', item.tgname, item.tgrelid);
  END LOOP;`;
}

function block(statements: string): string {
  return `DO $ringcache$
DECLARE plan jsonb; step record; item record; body text; routine text; replaced oid[]; new_owner regrole;
BEGIN
  ${installLockSql}
  ${statements}
END $ringcache$;
`;
}

function addMissing(
  objects: Objects,
  tables: readonly WatchedTable[],
  role: string,
  attempts?: number,
): string {
  return `${ensureLog(objects, role)}
  plan := ${planSql(objects, tables, false)};
  ${lockAll(`SELECT * FROM ${planned}`, attempts)}
  ${replaceTriggers(objects, planned)}`;
}

/** The log is locked last, because writers lock it after their table. */
function upgrade(objects: Objects, tables: readonly WatchedTable[], attempts: number): string {
  const { log } = objects;
  const locks = `SELECT relation, mode FROM ${planned} WHERE is_own
    UNION ALL SELECT '${log}', 'ACCESS EXCLUSIVE' WHERE ${lacksDetailsSql(objects)}`;
  return `IF ${lacksDetailsSql(objects)} AND NOT ${isOwnerSql(`'${log}'::regclass`)} THEN
    RAISE insufficient_privilege USING MESSAGE = 'only the owner of the change log can upgrade it';
  END IF;
  plan := ${planSql(objects, tables, true)};
  ${lockAll(locks, attempts)}
  IF ${lacksDetailsSql(objects)} THEN ALTER TABLE ${log} ADD details text[]; END IF;
  IF ${mayUpgradePruneSql(objects)} THEN ${objects.createPrune()} END IF;
  ${replaceTriggers(objects, `${planned} WHERE is_own`)}`;
}

/** Creates the schema, log and prune function if missing. A node may be creating the schema concurrently. */
function ensureLog(objects: Objects, role: string): string {
  const { schema, log, prune } = objects;
  return `IF to_regnamespace('"${schema}"') IS NULL THEN
    BEGIN
      ${setNewOwner(schema)}
      ${createOwnedSchema(schema)}
      COMMENT ON SCHEMA "${schema}" IS '${schemaComment}';
    EXCEPTION WHEN unique_violation OR duplicate_schema THEN NULL;
    END;
  END IF;
  ${setNewOwner(schema)}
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
 * Sets `routine` to the function for `step.columns`. It belongs in the table's schema, so that a dump without ringcache's schema
 * restores without errors. Each owner gets its own, because a role may not attach another's. An owner that may not create
 * objects in that schema can receive the function only elsewhere. Its settings keep a writer's from having each call planned, or
 * compiled by JIT, as a plan is that was cached under `enable_nestloop = off`.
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
        SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off SET plan_cache_mode = force_generic_plan AS %2$L;
        REVOKE ALL ON FUNCTION %1$s FROM PUBLIC', routine, body);
      EXECUTE (SELECT format(CASE WHEN has_schema_privilege(new_owner, pronamespace, 'CREATE') OR current_setting('is_superuser')::boolean
        THEN 'ALTER FUNCTION %1$s.%2$s OWNER TO %4$s'
        ELSE 'ALTER FUNCTION %1$s.%2$s SET SCHEMA %3$I; ALTER FUNCTION %3$I.%2$s OWNER TO %4$s; ALTER FUNCTION %3$I.%2$s SET SCHEMA %1$s'
        END, pronamespace::regnamespace, proname, '${objects.schema}', new_owner) FROM pg_proc WHERE oid = to_regprocedure(routine || '()'));
    END IF;`;
}

/** A trigger with transition tables can have only one event. ENABLE ALWAYS also covers `session_replication_role = replica`. */
function replaceTriggers(objects: Objects, steps: string): string {
  const { triggerFunctions, triggerPrefix } = objects;
  return `FOR step IN SELECT * FROM ${steps} LOOP
    ${dropTriggers(`pg_trigger WHERE tgrelid = step.relation AND ${needsDropSql(objects)}`)}
    replaced := ARRAY(SELECT tgfoid FROM pg_trigger WHERE tgrelid = step.relation AND tgfoid IN (${triggerFunctions}));
    ${ensureTriggerFunction(objects)}
    FOR item IN VALUES ('insert', 'REFERENCING NEW TABLE changed_rows'), ('delete', 'REFERENCING OLD TABLE changed_rows'),
      ('update', 'REFERENCING OLD TABLE old_rows NEW TABLE new_rows'), ('truncate', '')
    LOOP
      EXECUTE format('CREATE %7$s TRIGGER %1$I AFTER %2$s ON %3$s %4$s FOR EACH STATEMENT EXECUTE FUNCTION %5$s(%6$L);
        ALTER TABLE ONLY %3$s ENABLE ALWAYS TRIGGER %1$I',
        '${triggerPrefix}' || item.column1, item.column1, step.relation, item.column2, routine, to_jsonb(step.columns),
        CASE WHEN replaced <> '{}' THEN 'OR REPLACE' END);
    END LOOP;
    FOR item IN SELECT DISTINCT unnest(replaced) AS tgfoid LOOP ${dropUnusedFunction} END LOOP;
  END LOOP;
  ${grantFunctions(objects)}`;
}

const dropUnusedFunction = `IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgfoid = item.tgfoid)
      AND (SELECT pg_has_role(proowner, 'USAGE') FROM pg_proc WHERE oid = item.tgfoid) THEN
      EXECUTE format('DROP FUNCTION %s', item.tgfoid::regprocedure);
    END IF;`;

function dropTriggers(triggers: string): string {
  return `FOR item IN SELECT tgname, tgrelid, tgfoid FROM ${triggers} LOOP
    EXECUTE format('DROP TRIGGER %I ON %s', item.tgname, item.tgrelid::regclass);
    ${dropUnusedFunction}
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

const unwanted = "pg_trigger WHERE oid = ANY (unwanted)";

/** Drops the triggers of these tables and their members, and the functions that no other table uses. */
export function uninstallTablesSql(objects: Objects, sqlNames: readonly string[]): string {
  const locks = `SELECT DISTINCT tgrelid::regclass AS relation, 'ACCESS EXCLUSIVE' AS mode FROM ${unwanted}`;
  return removalSql(objects, sqlNames, `${lockAll(locks)} ${dropTriggers(unwanted)}`);
}

/**
 * Turns a table's triggers off, and drops only those that can't be replaced. Disabling isn't enough: PostgreSQL would still copy
 * each write's rows for them, and `ENABLE TRIGGER ALL` would undo it.
 */
export function retireSql(objects: Objects, sqlName: string): string {
  const locks = `SELECT DISTINCT tgrelid::regclass AS relation, ${lockModeSql(objects, "tgrelid")} AS mode FROM ${unwanted}`;
  const statements = `${lockAll(locks, 1, retireWaitMs)}
  ${dropTriggers(`${unwanted} AND ${needsDropSql(objects)}`)}
  FOR item IN SELECT tgname, tgrelid::regclass, tgfoid::regprocedure FROM ${unwanted} LOOP
    EXECUTE format('CREATE OR REPLACE TRIGGER %1$I AFTER TRUNCATE ON %2$s FOR EACH STATEMENT WHEN (false) EXECUTE FUNCTION %3$s;
      ALTER TABLE ONLY %2$s DISABLE TRIGGER %1$I', item.tgname, item.tgrelid, item.tgfoid);
  END LOOP;`;
  return removalSql(objects, [sqlName], statements);
}

/**
 * Runs `statements` on the {@link unwanted} triggers. It logs a change of the unknown relation 0, which makes every reader check
 * the catalog instead of taking the absence of rows for the absence of writes.
 */
function removalSql(
  { log, triggerFunctions }: Objects,
  sqlNames: readonly string[],
  statements: string,
): string {
  return `DO $ringcache$
DECLARE unwanted oid[]; item record;
BEGIN
  ${installLockSql}
  WITH RECURSIVE members (oid) AS (SELECT unnest(${textArray(sqlNames)})::regclass::oid
    UNION SELECT inhrelid FROM members JOIN pg_inherits ON inhparent = oid)
  SELECT array_agg(oid) INTO unwanted FROM pg_trigger WHERE tgrelid IN (TABLE members) AND tgfoid IN (${triggerFunctions});
  ${statements}
  BEGIN
    INSERT INTO ${log} (xid, relation) SELECT pg_current_xact_id(), 0 WHERE unwanted IS NOT NULL;
  EXCEPTION WHEN undefined_table OR invalid_schema_name OR insufficient_privilege THEN NULL;
  END;
END $ringcache$;
`;
}
