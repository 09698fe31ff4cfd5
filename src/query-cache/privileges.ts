/** Adds the GRANT statements for a role's missing privileges to "permission denied" errors. */
import { RingcacheError } from "../base/errors.ts";
import { SqlState, sqlStateOf } from "../coordination/postgres/errors.ts";
import type { Database } from "./database.ts";
import { logName, type Objects, pruneName } from "./objects.ts";
import { textArray } from "./sql.ts";

export interface Access {
  /** The watched tables. */
  readonly sqlNames: readonly string[];
  /** Only for an installation: the OIDs of the tables whose triggers must change. */
  readonly altered?: readonly string[];
}

/** The GRANT statements that let a role read and prune the log. `role` must already be quoted. */
export function grantSql({ schema, log }: Objects, role: string): string {
  return `GRANT USAGE ON SCHEMA "${schema}" TO ${role}; GRANT SELECT, INSERT, DELETE ON ${log} TO ${role};`;
}

export function isDenied(error: unknown): error is RingcacheError {
  return error instanceof RingcacheError && sqlStateOf(error.cause) === SqlState.insufficientPrivilege;
}

/** Adds the missing grants, if any are found, to a permission error. Returns any other error unchanged. */
export async function addMissingGrants(
  error: unknown,
  database: Database,
  objects: Objects,
  access: Access,
): Promise<unknown> {
  if (!isDenied(error)) return error;
  const { cause, message } = error;
  const grants = await missingGrantsOf(database, objects, access).catch(() => undefined);
  if (grants === undefined) return error;
  return new RingcacheError(
    "DATABASE_REFUSED",
    `${message.replace(/: GRANT .*/, "")}. The role needs: ${grants}`,
    { cause },
  );
}

export async function missingGrantsOf(
  database: Database,
  objects: Objects,
  access: Access,
): Promise<string | undefined> {
  return (await database.query(missingGrantsSql(objects, access)))!.grants ?? undefined;
}

/** A query for the missing grants. It searches the catalog, because resolving a name needs USAGE on its schema. */
function missingGrantsSql(objects: Objects, { sqlNames, altered }: Access): string {
  const { schema, prune } = objects;
  const toRead = [
    `'GRANT USAGE ON SCHEMA %2$s TO %1$I;', quote_ident(nspname) FROM pg_namespace, unnest(${textArray(sqlNames)}) name, parse_ident(name) parts
      WHERE cardinality(parts) = 2 AND nspname = parts[1] AND NOT has_schema_privilege(oid, 'USAGE')`,
    `'${grantSql(objects, "%1$I")}', '' FROM log, unnest(ARRAY['SELECT', 'INSERT', 'DELETE']) privilege
      WHERE NOT (has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(oid, privilege))`,
    `'GRANT EXECUTE ON FUNCTION ${prune} TO %1$I;', '' FROM pg_proc
      WHERE pronamespace = (TABLE home) AND proname = '${pruneName}' AND NOT has_function_privilege(oid, 'EXECUTE')`,
  ];
  const toInstall = [
    `'GRANT USAGE ON LANGUAGE plpgsql TO %1$I;', '' WHERE NOT has_language_privilege('plpgsql', 'USAGE')`,
    `'GRANT CREATE ON DATABASE %2$I TO %1$I;', current_database()::text
      WHERE NOT EXISTS (TABLE home) AND NOT has_database_privilege(current_database(), 'CREATE')`,
    `'GRANT USAGE, CREATE ON SCHEMA "${schema}" TO %1$I;', '' FROM home
      WHERE NOT (has_schema_privilege(oid, 'USAGE') AND has_schema_privilege(oid, 'CREATE')) AND NOT EXISTS (TABLE log)`,
    `'GRANT CREATE ON SCHEMA %2$s TO %1$I;', relnamespace::regnamespace::text FROM altered
      WHERE NOT has_schema_privilege(relnamespace, 'CREATE') AND NOT has_schema_privilege((SELECT relnamespace FROM log), 'CREATE')`,
    `'GRANT UPDATE, TRIGGER ON %2$s TO %1$I;', name FROM altered
      WHERE is_own AND NOT (has_table_privilege(oid, 'TRIGGER') AND has_table_privilege(oid, 'UPDATE, DELETE, TRUNCATE'))`,
    `'GRANT %2$I TO %1$I;', rolname::text FROM altered WHERE NOT is_own AND NOT rolsuper`,
    `'ALTER TABLE %2$s OWNER TO %1$I;', name FROM altered WHERE NOT is_own AND rolsuper`,
  ];
  return `WITH home AS (SELECT oid FROM pg_namespace WHERE nspname = '${schema}'),
    log AS (SELECT oid, relnamespace FROM pg_class WHERE relnamespace = (TABLE home) AND relname = '${logName}'),
    altered AS (SELECT c.oid, relnamespace, format('%s.%I', relnamespace::regnamespace, relname) AS name,
        rolname, rolsuper, pg_has_role(relowner, 'USAGE') AS is_own
      FROM pg_class c JOIN pg_roles r ON r.oid = relowner WHERE c.oid = ANY (${textArray(altered ?? [])}::oid[])),
    missing (pattern, object) AS (SELECT ${[...toRead, ...(altered ? toInstall : [])].join(" UNION SELECT ")})
    SELECT string_agg(format(pattern, current_user, object), ' ' ORDER BY pattern, object) AS grants FROM missing`;
}
