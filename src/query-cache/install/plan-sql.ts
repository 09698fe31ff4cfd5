/** Queries for the tables whose triggers an installation or an upgrade must replace. */
import { layoutSql, triggersSql } from "../catalog-sql.ts";
import { supportedOutputs } from "../column-values.ts";
import { isCurrentSql, missesMerges, type Objects, pruneName } from "../objects.ts";
import { literal, textArray } from "../sql.ts";
import type { WatchedTable } from "../tables.ts";
import { hidesMerges } from "./trigger-sql.ts";

/**
 * A JSON expression that lists the member tables whose triggers must change. Columns that their root already logs stay logged, for
 * other versions of the application. Outdated triggers are left to the table's owner, so that another role's `install()` succeeds.
 */
export function planSql(objects: Objects, tables: readonly WatchedTable[], isUpgrade: boolean): string {
  const rows = tables.map(
    ({ sqlName, columns }) =>
      `(${literal(sqlName)}::regclass::oid, ${columns ? textArray(columns.values()) : "NULL::text[]"})`,
  );
  return `(WITH RECURSIVE requested (root, columns) AS (${rows.length === 0 ? "SELECT 0::oid, NULL::text[] WHERE false" : "VALUES"}
    ${rows.join(",\n    ")}),
  members (root, oid) AS (SELECT root, root FROM requested
    UNION SELECT root, inhrelid FROM members JOIN pg_inherits ON inhparent = oid),
  triggers AS (${triggersSql(objects)}),
  wanted AS (SELECT oid, min(root) AS root,
      array_agg(DISTINCT name COLLATE "C" ORDER BY name COLLATE "C") FILTER (WHERE name IS NOT NULL) || '{}'::text[] AS columns
    FROM members LEFT JOIN (SELECT root, unnest(coalesce(columns, ARRAY(${defaultColumnsSql(isUpgrade)}))) AS name FROM requested
      UNION SELECT attrelid, attname::text FROM triggers JOIN pg_attribute ON attrelid = tgrelid
        WHERE columns @> to_jsonb(attname::text)) names USING (root)
    GROUP BY oid)
  SELECT jsonb_agg(jsonb_build_object('root', root, 'relation', oid, 'columns', columns, 'is_own', ${isOwnerSql("root")}, 'mode',
      ${lockModeSql(objects, "w.oid")}) ORDER BY oid)
    FROM wanted w WHERE 4 <> (SELECT count(*) FROM triggers t JOIN pg_proc p ON p.oid = tgfoid
      WHERE tgrelid = w.oid AND is_enabled AND t.columns = to_jsonb(w.columns) AND ${objects.isWorking}
        AND ${
          isUpgrade
            ? `strpos(prosrc, ${layoutSql("w.oid")}) > 0 AND ${isCurrentSql("prosrc")}
          AND (strpos(prosrc, ${literal(hidesMerges)}) > 0 OR NOT ${hidesMerges})`
            : `NOT (${missesMerges} AND ${isOwnerSql("w.oid")})`
        }))`;
}

/** A condition on `pg_trigger`: the trigger is ringcache's, and can't be replaced in place, as on PostgreSQL 13 or after a renaming. */
export function needsDropSql({ triggerFunctions, triggerPrefix }: Objects): string {
  const names = ["insert", "update", "delete", "truncate"].map((event) => triggerPrefix + event);
  return `tgfoid IN (${triggerFunctions}) AND (current_setting('server_version_num')::int < 140000 OR tgname <> ALL (${textArray(names)}))`;
}

/** The lock with which a table's triggers are changed. Standbys replay only ACCESS EXCLUSIVE, which then waits for their queries or cancels them. */
export function lockModeSql(objects: Objects, relation: string): string {
  return `CASE WHEN ${relation} IN (SELECT tgrelid FROM pg_trigger WHERE ${needsDropSql(objects)}) THEN 'ACCESS EXCLUSIVE' ELSE 'SHARE ROW EXCLUSIVE' END`;
}

/** Lists as `json` the SQL names of those of these tables that need an upgrade, and says whether the log does. Any table's upgrade includes the prune function. */
export function outdatedSql(objects: Objects, tables: readonly WatchedTable[]): string {
  return `SELECT ${lacksDetailsSql(objects)} AS is_log_outdated, to_json(ARRAY(SELECT name FROM unnest(${textArray(tables.map(({ sqlName }) => sqlName))}) name
    WHERE ${mayUpgradePruneSql(objects)} OR name::regclass IN (SELECT root FROM jsonb_to_recordset(${planSql(objects, tables, true)}) AS planned (root oid)))) AS json`;
}

export function lacksDetailsSql({ log }: Objects): string {
  return `NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = '${log}'::regclass AND attname = 'details')`;
}

/** Whether the prune function is outdated, and the role may replace it. */
export function mayUpgradePruneSql({ schema }: Objects): string {
  return `EXISTS (SELECT FROM pg_proc WHERE pronamespace = to_regnamespace('"${schema}"') AND proname = '${pruneName}'
    AND NOT ${isCurrentSql("prosrc")} AND pg_has_role(proowner, 'USAGE') AND has_schema_privilege(pronamespace, 'CREATE'))`;
}

export function isOwnerSql(relation: string): string {
  return `(SELECT pg_has_role(relowner, 'USAGE') FROM pg_class WHERE oid = ${relation})`;
}

/**
 * The columns of the table `root` that are watched by default: those of its primary, unique and foreign keys, and integers or UUIDs
 * that are named like one. Existing triggers work without the latter, so only an upgrade adds them there.
 */
function defaultColumnsSql(isUpgrade: boolean): string {
  return `SELECT attname::text FROM pg_attribute JOIN pg_type t ON t.oid = atttypid LEFT JOIN pg_collation l ON l.oid = attcollation
        WHERE attrelid = root AND typoutput::text = ANY (${textArray(supportedOutputs)})
          AND collisdeterministic IS NOT false AND attgenerated <> 'v'
          AND (attnum IN (SELECT unnest(indkey[:indnkeyatts - 1]) FROM pg_index WHERE indrelid = root AND indisunique
              UNION SELECT unnest(conkey) FROM pg_constraint WHERE conrelid = root AND contype = 'f')
            OR attname ~ '(^|_)(id|Id|ID)$|[a-z0-9]I[dD]$' AND typoutput::text ~ '^(int|uuid)'
              ${isUpgrade ? "" : "AND root NOT IN (SELECT tgrelid FROM triggers)"})`;
}
