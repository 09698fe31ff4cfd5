/** Resolves a statement's names on its own connection, because only that session knows its server, search path and role. */
import { isRetired, type Objects, originSql } from "./objects.ts";
import type { UnwatchedCause } from "./refusals.ts";
import { textArray } from "./sql.ts";
import type { QualifiedName } from "./tables.ts";

export interface Relation extends QualifiedName {
  readonly oid: string;
  /** Why a statement that reads it can't be cached. */
  readonly obstacle: UnwatchedCause | null;
  /** False for a materialized view. */
  readonly is_view: boolean;
  /** Row-level security applies to the connection's role. */
  readonly is_filtered: boolean;
}

export interface Resolved {
  /** See {@link originSql}. */
  readonly origin: string;
  /** Includes what the views among them read. Those without triggers come first. */
  readonly relations: readonly Relation[];
}

/** An expression for {@link Resolved} as JSON. A name that doesn't exist, such as that of a CTE, is skipped. */
export function resolveSql({ functionPrefix }: Objects, sqlNames: Iterable<string>): string {
  return `(WITH RECURSIVE found (oid) AS (SELECT pg_catalog.to_regclass(pg_catalog.unnest(${textArray(sqlNames)}))::pg_catalog.oid
      UNION SELECT pg_catalog.unnest(ARRAY(SELECT refobjid FROM pg_catalog.pg_depend
        WHERE classid = 'pg_catalog.pg_rewrite'::regclass AND refclassid = 'pg_catalog.pg_class'::regclass
          AND objid = (SELECT oid FROM pg_catalog.pg_rewrite WHERE ev_class = found.oid AND ev_type = '1'))) FROM found)
    SELECT pg_catalog.json_build_object('origin', ${originSql}, 'relations', coalesce(pg_catalog.json_agg(pg_catalog.json_build_object(
      'oid', c.oid, 'name', pg_catalog.format('%I.%I', nspname, relname), 'schema', nspname, 'relation', relname,
      'is_view', relkind = 'v', 'is_filtered', pg_catalog.row_security_active(c.oid),
      'obstacle', CASE WHEN relpersistence = 't' THEN 'temporary' WHEN nspname ~ '^(pg_|information_schema$)' THEN 'systemTable'
        WHEN relkind IN ('v', 'm') THEN 'view' WHEN relkind NOT IN ('r', 'p') THEN 'unsupported' WHEN relrowsecurity THEN 'rowSecurity' END)
      ORDER BY EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = c.oid AND NOT ${isRetired}
        AND tgfoid::pg_catalog.regproc::text ~ '${functionPrefix}'), relname), '[]'))
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace WHERE c.oid = ANY (ARRAY(TABLE found)))`;
}
