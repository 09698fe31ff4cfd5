/** Resolves a statement's names on its own connection, because only that session knows its server, search path and role. */
import { originSql } from "./objects.ts";
import type { UnwatchedCause } from "./refusals.ts";
import { literal } from "./sql.ts";
import type { QualifiedName } from "./tables.ts";

export interface Relation extends QualifiedName {
  readonly oid: string;
  /** Why a statement that reads it can't be cached. */
  readonly obstacle: UnwatchedCause | null;
  /** It is a view, and what it reads is listed too. */
  readonly is_followed: boolean;
  /** Row-level security applies to the connection's role. */
  readonly is_filtered: boolean;
}

export interface Resolved {
  /** See {@link originSql}. */
  readonly origin: string;
  readonly relations: Relation[];
}

/**
 * An expression for {@link Resolved} as JSON. A name that doesn't exist, such as that of a CTE, is skipped. With `followsViews`, it
 * includes what views read, which takes several times as long to plan.
 */
export function resolveSql(sqlNames: Iterable<string>, followsViews = false): string {
  const named = `ARRAY[${Array.from(sqlNames, (name) => `pg_catalog.to_regclass(${literal(name)})`)}]::pg_catalog.oid[]`;
  const reached = `ARRAY(WITH RECURSIVE found (oid) AS (SELECT pg_catalog.unnest(${named})
    UNION SELECT pg_catalog.unnest(ARRAY(SELECT refobjid FROM pg_catalog.pg_depend
      WHERE classid = 'pg_catalog.pg_rewrite'::regclass AND refclassid = 'pg_catalog.pg_class'::regclass
        AND objid = (SELECT oid FROM pg_catalog.pg_rewrite WHERE ev_class = found.oid AND ev_type = '1'))) FROM found) TABLE found)`;
  const schema = "relnamespace::pg_catalog.regnamespace::text";
  return `pg_catalog.json_build_object('origin', ${originSql}, 'relations', ARRAY(SELECT pg_catalog.json_build_object(
    'oid', oid, 'name', ${schema} || '.' || pg_catalog.quote_ident(relname), 'schema', (pg_catalog.parse_ident(${schema}))[1], 'relation', relname,
    'is_followed', ${followsViews} AND relkind = 'v', 'is_filtered', pg_catalog.row_security_active(oid),
    'obstacle', CASE WHEN relpersistence = 't' THEN 'temporary' WHEN ${schema} ~ '^(pg_|information_schema$)' THEN 'systemTable'
      WHEN relkind IN ('v', 'm') THEN 'view' WHEN relkind NOT IN ('r', 'p') THEN 'unsupported' WHEN relrowsecurity THEN 'rowSecurity' END)
    FROM pg_catalog.pg_class WHERE oid = ANY (${followsViews ? reached : named})))`;
}
