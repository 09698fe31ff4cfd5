/** Queries of PostgreSQL's catalog: which tables have working triggers, and whether any of that has changed. */
import { isRetired, missesMerges, type Objects } from "./objects.ts";
import { digest, textArray } from "./sql.ts";

/** A table with all its partitions or children, which are called its members. */
export interface CatalogTable {
  /** The schema-qualified name, quoted where necessary. */
  readonly name: string;
  /** The parts of `name`, without quotes. */
  readonly schema: string;
  readonly relation: string;
  readonly has_row_security: boolean;
  /** Whether the table is in the first schema of the search path. */
  readonly is_in_first_schema: boolean;
  /** The requested names that resolve to this table. */
  readonly requested_as: readonly string[];
  /** The members' OIDs, including the table's own. */
  readonly members: readonly string[];
  /** Changes with any DDL on a member. */
  readonly fingerprint: string;
  readonly obstacle: "view" | "foreign" | "unsupported" | "subscribed" | "replicated" | "child" | null;
  /** A member that lacks a working trigger. */
  readonly untracked: string | null;
  /** A column that the table's triggers log, but that has been dropped or renamed. */
  readonly missing_column: string | null;
  readonly columns: readonly CatalogColumn[] | null;
  readonly primary_key: readonly string[];
  /** See {@link layoutSql}. */
  readonly layout: string;
}

export interface CatalogColumn {
  readonly name: string;
  readonly type: string;
  /** The type's OID. */
  readonly type_id: string;
  /** The type's output function. */
  readonly output: string;
  /** The enum labels, if the type is an enum or a domain over one. */
  readonly labels: readonly string[];
  readonly is_deterministic: boolean;
  readonly is_virtual: boolean;
  readonly is_logged: boolean;
}

/** A query for ringcache's triggers, with the columns that each logs. `tgtype` is a bit mask with one bit per event. */
export function triggersSql({ triggerFunctions }: Objects): string {
  return `SELECT t.oid, t.xmin, tgrelid, tgname, tgfoid, tgtype,
      tgenabled = 'A' AND tgtype IN (4, 8, 16, 32) AS is_enabled,
      convert_from(nullif(btrim(tgargs, decode('00', 'hex')), ''), getdatabaseencoding())::jsonb AS columns
    FROM pg_trigger t WHERE tgfoid = ANY (ARRAY(${triggerFunctions})) AND NOT ${isRetired}`;
}

/** An expression for the names of the columns in a table's primary key. */
export function primaryKeySql(relation: string): string {
  return `ARRAY(SELECT a.attname FROM pg_constraint JOIN pg_attribute a ON a.attrelid = conrelid AND a.attnum = ANY (conkey)
    WHERE conrelid = ${relation} AND contype = 'p' ORDER BY 1)`;
}

/** An expression for a digest of the format of the log's details, and of the names of a table's stored columns and primary key. */
export function layoutSql(relation: string): string {
  return digest(`concat('details 1', ${primaryKeySql(relation)},
    ARRAY(SELECT a.attname FROM pg_attribute a WHERE a.attrelid = ${relation} AND a.attnum > 0 AND NOT a.attisdropped
      AND a.attgenerated <> 'v' ORDER BY 1))`);
}

/** The rows of `pg_enum` for the types that the query `types` returns, through any depth of domains and arrays. */
function enumLabelsSql(types: string): string {
  return `pg_enum WHERE enumtypid = ANY (ARRAY(WITH RECURSIVE types (id) AS (${types}
    UNION SELECT (SELECT coalesce(nullif(typbasetype, 0), typelem) FROM pg_type WHERE oid = id) FROM types) TABLE types))`;
}

/**
 * Whether an extension replicates into this database; only the publisher knows into which tables. Replication origins are
 * server-wide, so this also checks the size of the subscription table, which unlike its rows needs no privileges.
 */
const isReplicated = `(EXISTS (SELECT FROM pg_replication_origin WHERE roname !~ '^pg_')
  AND EXISTS (SELECT FROM pg_extension WHERE extname IN ('pglogical', 'spock', 'bdr', 'pgactive') AND 0 IS DISTINCT FROM
    (SELECT pg_relation_size(oid) FROM pg_class WHERE relnamespace = extnamespace AND relname = 'subscription' AND relkind = 'r')))`;

const tableVersionSql = "c.oid, ' ', c.xmin, ' ', relnamespace::regnamespace";

/** Expressions for the versions of what belongs to the tables whose OID equals `table`. Cursors store their values for one table. */
function partsVersionSql(table: string): string {
  return `ARRAY(SELECT xmin FROM pg_attribute WHERE attrelid = ${table} AND attnum > 0 ORDER BY attrelid, attnum),
    ARRAY(SELECT xmin FROM ${enumLabelsSql(`SELECT atttypid FROM pg_attribute WHERE attrelid = ${table} AND attnum > 0 AND atttypid >= 16384`)} ORDER BY oid),
    ARRAY(SELECT (oid, xmin) FROM pg_trigger WHERE tgrelid = ${table} AND NOT tgisinternal ORDER BY oid),
    ARRAY(SELECT f FROM functions f WHERE oid = ANY (ARRAY(SELECT tgfoid FROM pg_trigger WHERE tgrelid = ${table})) ORDER BY oid),
    ARRAY(SELECT (inhrelid, xmin) FROM pg_inherits WHERE inhparent = ${table} OR inhrelid = ${table} ORDER BY inhrelid, inhparent),
    ARRAY(SELECT xmin FROM pg_policy WHERE polrelid = ${table} ORDER BY oid),
    EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = ${table}), (TABLE replication)`;
}

/**
 * The WITH clause for {@link fingerprintSql} and {@link tablesSql}. It covers the tables with triggers, whoever installed them,
 * and those in `sqlNames`, or without that list, requests the former. Row versions reveal a change that has been undone, such as disabling a trigger for one update.
 */
export function catalogSql(objects: Objects, sqlNames: readonly string[] | undefined): string {
  const requested = sqlNames
    ? `SELECT name, to_regclass(name)::oid AS oid FROM unnest(${textArray(sqlNames)}) name`
    : `SELECT oid::regclass::text AS name, oid FROM (SELECT tgrelid FROM triggers EXCEPT SELECT inhrelid FROM pg_inherits) roots (oid) ORDER BY oid`;
  return `WITH RECURSIVE
    requested AS MATERIALIZED (${requested}),
    replication AS MATERIALIZED (SELECT ${isReplicated}),
    triggers AS (${triggersSql(objects)}),
    functions AS MATERIALIZED (SELECT p.oid, p.xmin, ${objects.isWorking} AS is_working
      FROM pg_proc p WHERE p.oid = ANY (ARRAY(SELECT DISTINCT tgfoid FROM triggers))),
    relations AS MATERIALIZED (SELECT tgrelid AS oid FROM triggers UNION SELECT oid FROM requested),
    versions AS (SELECT c.oid, ${digest(`concat(${tableVersionSql}, ${partsVersionSql("c.oid")})`)} AS version
      FROM pg_class c WHERE c.oid = ANY (ARRAY(TABLE relations)))`;
}

/** An expression that changes whenever the result of {@link tablesSql} does. It is cheaper, because it reads each catalog once. */
export const fingerprintSql: string =
  digest(`concat(current_schema(), ARRAY(SELECT (oid, name) FROM requested),
  ARRAY(SELECT srrelid FROM pg_subscription_rel WHERE srrelid = ANY (ARRAY(TABLE relations)) ORDER BY 1),
  ARRAY(SELECT concat(${tableVersionSql}) FROM pg_class c WHERE c.oid = ANY (ARRAY(TABLE relations)) ORDER BY c.oid),
  ${partsVersionSql("ANY (ARRAY(TABLE relations))")})`);

/**
 * An expression that changes if a write to one of the tables in the array `oids` may no longer be logged, or its name may mean another
 * table. It takes a small part of the time of {@link fingerprintSql}.
 */
export function loggingVersionSql({ log }: Objects, oids: string): string {
  return digest(`concat(
    ARRAY(SELECT concat(xmin, relnamespace::regnamespace, pg_table_is_visible(oid)) FROM pg_class WHERE oid = ANY (${oids} || '${log}'::regclass::oid) ORDER BY oid),
    ARRAY(SELECT xmin FROM pg_trigger WHERE tgrelid = ANY (${oids}) ORDER BY tgrelid, tgname),
    ARRAY(SELECT inhrelid FROM pg_inherits WHERE inhparent = ANY (${oids}) ORDER BY 1))`);
}

const qualifiedName = "concat(relnamespace::regnamespace, '.', quote_ident(relname))";

/** An expression for the {@link CatalogTable}s, as JSON. */
export const tablesSql: string = `(WITH RECURSIVE
  members (root, oid) AS (
    SELECT oid, oid FROM versions WHERE oid IN (SELECT oid FROM requested)
      OR oid NOT IN (SELECT inhrelid FROM pg_inherits JOIN versions ON oid = inhparent)
    UNION SELECT root, inhrelid FROM members JOIN pg_inherits ON inhparent = oid),
  tracked AS MATERIALIZED (SELECT tgrelid AS oid, min(columns::text)::jsonb AS columns
    FROM triggers JOIN functions f ON f.oid = tgfoid JOIN pg_proc p ON p.oid = tgfoid
    WHERE is_enabled AND is_working AND NOT ${missesMerges}
    GROUP BY tgrelid HAVING bit_or(tgtype) = 60 AND count(DISTINCT columns) = 1),
  families AS (SELECT root, array_agg(oid::text) AS members, array_agg(DISTINCT columns) AS logged,
      ${digest("string_agg(version, '' ORDER BY oid)")} AS fingerprint,
      min(${qualifiedName}) FILTER (WHERE columns IS NULL) AS untracked,
      min(CASE WHEN relkind IN ('v', 'm') THEN 'view' WHEN relkind = 'f' THEN 'foreign'
        WHEN relkind NOT IN ('r', 'p') OR relpersistence = 't' THEN 'unsupported'
        WHEN oid IN (SELECT srrelid FROM pg_subscription_rel) THEN 'subscribed' WHEN (TABLE replication) THEN 'replicated'
        WHEN (SELECT count(*) FROM pg_inherits WHERE inhrelid = oid) > (oid <> root)::int THEN 'child' END) AS obstacle
    FROM members JOIN pg_class USING (oid) LEFT JOIN versions USING (oid) LEFT JOIN tracked USING (oid) GROUP BY root)
  SELECT coalesce(json_agg(described), '[]') FROM (
    SELECT ${qualifiedName} AS name, members, fingerprint, obstacle, untracked,
      (SELECT nspname FROM pg_namespace WHERE oid = relnamespace) AS schema, relname AS relation, relrowsecurity AS has_row_security,
      relnamespace::regnamespace::text = quote_ident(current_schema()) AS is_in_first_schema,
      ARRAY(SELECT name FROM requested WHERE oid = root) AS requested_as,
      ${primaryKeySql("root")} AS primary_key, ${layoutSql("root")} AS layout,
      (SELECT min(name) FROM unnest(logged) list, jsonb_array_elements_text(list) name
        WHERE NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = root AND attname = name::name)) AS missing_column,
      (SELECT json_agg(json_build_object('name', attname, 'type', atttypid::regtype, 'type_id', atttypid, 'output', typoutput,
          'labels', ARRAY(SELECT enumlabel FROM ${enumLabelsSql("SELECT atttypid WHERE atttypid >= 16384")}),
          'is_deterministic', collisdeterministic IS NOT false, 'is_virtual', attgenerated = 'v',
          'is_logged', to_jsonb(attname::text) <@ ALL (logged)))
        FROM pg_attribute JOIN pg_type t ON t.oid = atttypid LEFT JOIN pg_collation l ON l.oid = attcollation
        WHERE attrelid = root AND attnum > 0 AND root IN (SELECT oid FROM requested)) AS columns
    FROM families JOIN pg_class ON oid = root) described)`;
