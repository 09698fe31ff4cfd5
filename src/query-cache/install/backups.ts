/** Keeps an installation from harming dumps and restores. */
import { backupWarningOf } from "../../coordination/postgres/setup/backup-roles.ts";
import { refuseDuringRestore } from "../../coordination/postgres/setup/restores.ts";
import type { Database } from "../database.ts";
import { isRetired, logName, type Objects } from "../objects.ts";
import type { QueryWarnings } from "../query-warnings.ts";

/** Runs an installation. If that creates the log, it warns of the roles whose dumps then fail. */
export async function runInstallation(
  database: Database,
  { schema }: Objects,
  warnings: QueryWarnings,
  sql: string,
): Promise<void> {
  const log = await database.query(
    `SELECT FROM pg_class WHERE relnamespace = to_regnamespace('"${schema}"') AND relname = '${logName}'`,
  );
  await database.query(sql);
  if (log !== undefined) return;
  const warning = await backupWarningOf((select) => database.query(select), schema, logName);
  if (warning !== undefined) warnings.degraded(warning);
}

/**
 * A dump has the trigger functions before the tables, the triggers after the data, and the privileges at its end. This shows
 * an unfinished restore even while `psql` is idle. The trigger for updates is a table's last.
 */
function awaitsTriggers({ triggerFunctions }: Objects): string {
  return `application_name = 'psql' AND EXISTS (SELECT FROM pg_proc p WHERE oid IN (${triggerFunctions}) AND proacl IS NULL
    AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgfoid = p.oid AND (tgtype = 16 AND tgenabled = 'A' OR ${isRetired})))`;
}

/** Ends a transaction of `install()`, and undoes it during a restore. One that has changed nothing succeeds. */
export function restoreGuardSql(objects: Objects): string {
  return `; DO $$ BEGIN IF pg_current_xact_id_if_assigned() IS NOT NULL THEN
    ${refuseDuringRestore({ orSession: awaitsTriggers(objects) })}
  END IF; END $$`;
}

/**
 * Fails during a restore. `"auto"` can wait, so it also gives way to any write of `psql`, and to a dump, which
 * fails if a trigger or function disappears before it has locked their table.
 */
export function autoGuardSql(objects: Objects, isThorough: boolean): string {
  const orSession = `application_name = 'pg_dump' OR application_name = 'psql' AND backend_xid IS NOT NULL OR ${awaitsTriggers(objects)}`;
  return `; DO $$ ${refuseDuringRestore({ isThorough, orSession })} $$`;
}
