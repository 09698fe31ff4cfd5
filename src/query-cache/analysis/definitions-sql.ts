/** Catalog queries for the *definitions*: the functions, operators, types, names and roles that results depend on. */
import { isRetired, type Objects } from "../objects.ts";
import { digest, literal, textArray } from "../sql.ts";
import { Effect } from "./effect.ts";

/** The highest effect among the objects of each name. */
type Effects = Readonly<Record<string, Effect>> | null;

export interface DefinitionsReply {
  /** The value of {@link versionSql}. */
  readonly version: string;
  /** The value of {@link rolesSql}. */
  readonly roles: string;
  /** The value of {@link referenceSystemsSql}. */
  readonly reference_systems: string | null;
  /** A time after the snapshot of this reply, in seconds since 1970 on the database's clock. */
  readonly read_at: number;
  readonly functions: Effects;
  /** The functions whose first argument can be a row. */
  readonly row_functions: Effects;
  readonly operators: Effects;
  /** The names of the set-returning functions and operators. */
  readonly set_returning: readonly string[];
  /** The views and the tables with policies, with the effect of reading them. */
  readonly relations: Effects;
  /** For each name of a table with ringcache's triggers, all schemas that have a relation of that name. */
  readonly namesakes: Readonly<Record<string, readonly string[]>> | null;
  /** The OIDs of the types whose text depends only on the value and the session's settings. */
  readonly plain_types: readonly string[];
  /** The names of the plain types that are safe to cast to. Domains aren't: their constraints can call any function. */
  readonly cast_types: readonly string[];
  /** A user-defined function that any statement may call without naming it, through a cast or an operator class. */
  readonly implicit_function: string | null;
  /** The OID of one function from each shared library whose code a pure statement can execute. */
  readonly libraries: readonly string[];
}

/** Built-in functions with an overload that isn't immutable, but depends only on settings and on the objects in {@link versionSql}. */
const contextFunctions =
  `array_to_json array_to_string concat concat_ws convert_from convert_to date date_part date_trunc extract
  format generate_series json_agg json_build_array json_build_object json_object_agg jsonb_agg jsonb_build_array jsonb_build_object
  jsonb_object_agg length make_timestamptz overlaps phraseto_tsquery plainto_tsquery quote_literal quote_nullable row_to_json timezone
  to_char to_date to_json to_jsonb to_number to_timestamp to_tsquery to_tsvector ts_headline websearch_to_tsquery`.split(
    /\s+/,
  );

/** The same for the extensions unaccent, pg_trgm (its operators, whose thresholds are settings) and PostGIS. */
const extensionContextFunction = "^(unaccent|((strict_)?word_)?similarity_(commutator_)?op|st_asgeojson)$";

/** Functions of PostGIS and its companions that are declared immutable, but use tables other than `spatial_ref_sys`, or run given SQL. */
const tableFunction =
  "^((debug_)?standardize_address|(pagc_)?normalize_address|pprint_addy|is_pretype|geocode_intersection|get_tract|_checkedgelinking|_?st_mapalgebra.*|st_fromflatgeobuftotable)$";

/** Volatile functions of PostgreSQL and its extensions that change neither rows nor the session's context. */
const harmlessFunction =
  "^(random|gen_random_|gen_salt$|pgp_(sym|pub)_encrypt|uuid_generate_|uuidv|st_(clusterkmeans|generatepoints)$|clock_timestamp$|timeofday$|(next|curr|last|set)val$|pg_sleep|pg_notify$|pg_is_in_recovery$|pg_.*_size$)";

/** Objects with lower OIDs are built in. */
const firstUserOid = 16384;
/** A value of `pg_trigger.tgtype`. */
const afterTruncate = 32;

function isFromExtension(catalog: string, oid: string): string {
  return `EXISTS (SELECT FROM pg_depend WHERE classid = '${catalog}'::regclass AND objid = ${oid} AND deptype = 'e')`;
}

function namesakes({ triggerFunctions }: Objects): string {
  return `pg_class WHERE relpersistence <> 't' AND relname = ANY (ARRAY(SELECT relname FROM pg_class
    WHERE oid = ANY (ARRAY(SELECT tgrelid FROM pg_trigger WHERE tgfoid = ANY (ARRAY(${triggerFunctions})) AND NOT ${isRetired}))))`;
}

/** An expression that changes with the roles' memberships and attributes. It doesn't depend on the session. */
export const rolesSql: string =
  digest(`pg_catalog.concat(ARRAY(SELECT xmin FROM pg_catalog.pg_auth_members ORDER BY xmin::text::bigint),
  ARRAY(SELECT (oid, rolname, rolsuper, rolinherit) FROM pg_catalog.pg_roles ORDER BY oid))`);

/** PostGIS's `spatial_ref_sys`, and whether this role sees its rows. */
const referenceTableSql = `(SELECT c.oid, has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')
    AND NOT row_security_active(c.oid) AS is_readable
  FROM pg_extension JOIN pg_class c ON c.oid = ANY (extconfig) WHERE extname = 'postgis') reference_table`;
const isReferenceTableHidden = `EXISTS (SELECT FROM ${referenceTableSql} WHERE NOT is_readable)`;

/**
 * An expression that changes with the rows of `spatial_ref_sys`, or is null without them. They count as definitions, because names
 * don't reveal their readers: those include `to_json` of a geometry, its input function, and the geography overloads of `ST_Distance`
 * and `<->`. The table may not exist, and `ts_stat` is the only function that executes a given query in every build of PostgreSQL.
 */
const referenceSystemsSql = `(SELECT ${digest(`ARRAY(SELECT word FROM ts_stat(format(
    'SELECT array_to_tsvector(ARRAY[concat(xmin, ''/'', count(*))]) FROM %s GROUP BY xmin', oid::regclass)) ORDER BY word COLLATE "C")::text`)}
  FROM ${referenceTableSql} WHERE is_readable)`;

/** Changes when a view or one of its columns is renamed, which leaves its rule as it is. Null without views. */
const viewNamesSql = `(SELECT string_agg(concat(c.xmin, ARRAY(SELECT xmin FROM pg_attribute WHERE attrelid = c.oid ORDER BY attnum)), '' ORDER BY c.oid)
  FROM pg_rewrite r JOIN pg_class c ON c.oid = ev_class WHERE r.oid >= ${firstUserOid} AND relkind = 'v')`;

/**
 * An SQL expression that changes with the definitions and the roles' privileges. It is the same for all roles that see `spatial_ref_sys`.
 * Only its second word changes when a table gets its triggers, unless another relation has the same name.
 * Below feature level 11, it must have the value that release 0.10.0 computes, because both store it in the same cursor.
 */
export function versionSql(objects: Objects, hasLevel11: boolean): string {
  const rows = [
    ...["operator", "cast", "amproc", "collation", "rewrite"].map(
      (name) => `pg_${name} WHERE oid >= ${firstUserOid}`,
    ),
    ...["enum", "policy", "extension", "ts_config", "ts_config_map", "ts_dict"].map((name) => `pg_${name}`),
    `pg_proc WHERE (oid >= ${firstUserOid} OR proacl IS NOT NULL)
      AND NOT (prorettype = 'trigger'::regtype AND starts_with(proname, '${objects.functionPrefix}'))`,
    `pg_type WHERE oid >= ${firstUserOid} AND typrelid = 0 AND typelem = 0`,
    "pg_namespace WHERE nspname !~ '^pg_(toast_)?temp_'",
    "pg_database WHERE datname = current_database()",
  ];
  const versions = rows.map((from) => `ARRAY(SELECT xmin::text::bigint FROM ${from} ORDER BY 1)`);
  if (hasLevel11) versions.push(viewNamesSql);
  const names = (condition: string): string =>
    `ARRAY(SELECT (relnamespace, relname) FROM names WHERE ${condition} ORDER BY relnamespace, relname)`;
  return `(WITH names AS (SELECT relnamespace, relname, count(*) OVER (PARTITION BY relname) FROM ${namesakes(objects)})
    SELECT ${digest(`concat(${versions.join(", ")}, ${rolesSql}, ${referenceSystemsSql}, ${names("count > 1")})`)} || ' ' || ${digest(`concat(${names("count = 1")})`)})`;
}

/** Each function's effect by its declaration. A user-defined function is never pure, because PostgreSQL doesn't verify its volatility. */
const functionsSql = `SELECT p.oid, proname AS name, proargtypes[0] AS first_type, is_trusted, CASE
    WHEN is_trusted AND provolatile <> 'v' AND (proname ~ '${tableFunction}' OR starts_with(proname, 'st_') AND ${isReferenceTableHidden})
      THEN ${Effect.readOnly}
    WHEN p.oid < ${firstUserOid} AND proname = ANY (${textArray(contextFunctions)})
      OR is_trusted AND proname ~ '${extensionContextFunction}' THEN ${Effect.pure}
    WHEN NOT is_trusted THEN CASE provolatile WHEN 'v' THEN ${Effect.catalog} ELSE ${Effect.rows} END
    WHEN provolatile = 'i' AND proname !~ '^pg_|acl' THEN ${Effect.pure}
    WHEN provolatile <> 'v' OR proname ~ '${harmlessFunction}' THEN ${Effect.readOnly}
    WHEN proname ~ '^(set_(config|limit)$|pg_advisory_unlock)' THEN ${Effect.session}
    WHEN proname ~ '^pg_(try_)?advisory_' THEN ${Effect.lock}
    ELSE ${Effect.catalog} END AS effect
  FROM pg_proc p, LATERAL (SELECT p.oid < ${firstUserOid} OR ${isFromExtension("pg_proc", "p.oid")}) origin (is_trusted)`;

/** Searching this much source text takes about 0.4 s of a catch-up's timeout. The shortest bodies are searched first. */
const sourceBytesMax = 1_000_000;

/**
 * The user-defined functions that have no effect beyond those of the objects that they use. PostgreSQL rejects writes, locks and
 * commands in a non-volatile function, unless it inlines one that returns a set. Dynamic SQL and Unicode escapes hide names.
 */
const bodiesSql = `SELECT oid, prosrc, concat(proargdefaults, to_jsonb(p) ->> 'prosqlbody') AS tree,
    sum(octet_length(prosrc)) OVER (ORDER BY octet_length(prosrc), oid) AS total_bytes
  FROM pg_proc p JOIN declared USING (oid), LATERAL (SELECT lanname FROM pg_language WHERE oid = prolang) languages
  WHERE NOT is_trusted AND provolatile <> 'v' AND lanname IN ('sql', 'plpgsql') AND prosrc !~* ${literal(String.raw`\mexecute\M|u&"`)}
    AND NOT (proretset AND lanname = 'sql' AND prosrc ~* ${literal(String.raw`\m(insert|update|delete|merge|share)\M`)})`;

/** The functions that a statement can call without naming them. */
const implicitSql = `SELECT oid, name FROM declared WHERE NOT is_trusted
  AND oid IN (SELECT castfunc FROM pg_cast JOIN pg_type t ON t.oid = casttarget WHERE typtype <> 'm' UNION SELECT amproc FROM pg_amproc)`;

/**
 * Which objects each view, policy and body may use. A node is a function's OID, a relation's negated OID, or 0 for the casts, operators
 * and domains, all of which any body may use. Expression trees are searched because `pg_depend` omits built-in functions.
 * Source text may use every object whose name starts with one of its words, even in a comment, so no quoting can hide a name.
 */
const usesSql = `trees (node, tree) AS (SELECT -ev_class::bigint, ev_action::text FROM pg_rewrite WHERE ev_type = '1' AND oid >= ${firstUserOid}
    UNION ALL SELECT -polrelid::bigint, polqual::text FROM pg_policy WHERE polcmd IN ('r', '*')
    UNION ALL SELECT oid::bigint, tree FROM bodies UNION ALL SELECT 0, conbin::text FROM pg_constraint WHERE contypid >= ${firstUserOid}),
  first_words (used, word) AS MATERIALIZED (SELECT used, coalesce(substring(lower(name) FROM '[a-z0-9_]+'), '') FROM (
    SELECT oid::bigint, proname FROM pg_proc WHERE prorettype <> 'trigger'::regtype AND 'internal'::regtype <> ALL (proargtypes)
    UNION ALL SELECT -oid::bigint, relname FROM pg_class WHERE -oid::bigint IN (SELECT node FROM trees)) objects (used, name)),
  words (node, word) AS MATERIALIZED (SELECT DISTINCT oid::bigint, left(word, 63)
    FROM bodies, regexp_split_to_table(lower(' ' || prosrc), '[^a-z0-9_]+') word),
  uses (node, used) AS MATERIALIZED (SELECT node, found[2]::bigint * CASE found[1] WHEN 'relid' THEN -1 ELSE 1 END
      FROM trees, regexp_matches(tree, ':(relid|funcid|opfuncid|aggfnoid|winfnoid) ([1-9][0-9]*)', 'g') found
    UNION SELECT node, used FROM words JOIN first_words USING (word) UNION SELECT oid::bigint, 0 FROM bodies
    UNION SELECT 0, oid::bigint FROM implicit UNION SELECT 0, oprcode::oid::bigint FROM pg_operator WHERE oid >= ${firstUserOid})`;

/** Propagates side effects to the nodes that use them. A word may match by chance, so a body gets at most `Effect.rows`. */
const effectsSql = `effects (node, effect) AS (SELECT oid::bigint, effect FROM declared WHERE effect > ${Effect.readOnly} AND oid NOT IN (SELECT oid FROM bodies)
    UNION SELECT node, ${Effect.lock} FROM trees WHERE strpos(tree, ':hasForUpdate true') > 0
    UNION SELECT node, ${Effect.rows} FROM trees WHERE strpos(tree, ':hasModifyingCTE true') > 0
    UNION SELECT uses.node, CASE WHEN uses.node > 0 THEN least(effect, ${Effect.rows}) ELSE effect END FROM uses JOIN effects ON effects.node = used),
  functions AS MATERIALIZED (SELECT oid, name, first_type, coalesce(effects.effect, least(declared.effect, ${Effect.readOnly})) AS effect
    FROM declared LEFT JOIN effects ON node = oid::bigint)`;

/** The plain types. Excludes `aclitem` and most `reg` types (they print catalog names) and `timetz` (date-dependent). */
const typesSql = `types (oid) AS (SELECT oid FROM pg_type t WHERE typtype = 'e' OR typtype IN ('b', 'r', 'm') AND typcategory <> 'A'
      AND typname !~ '^(reg(?!config$)|aclitem$|timetz$)' AND (oid < ${firstUserOid} OR ${isFromExtension("pg_type", "t.oid")})
      AND NOT (typname IN ('geometry', 'geography', 'raster') AND ${isReferenceTableHidden})
    UNION SELECT t.oid FROM pg_type t JOIN types ON types.oid = coalesce(nullif(typbasetype, 0), typelem))`;

/** One statement, whose column `json` is a {@link DefinitionsReply}. The built-in operators all depend only on settings. */
export function definitionsSql(objects: Objects, version: string): string {
  const byName = (rows: string): string =>
    `(SELECT json_object_agg(name, effect) FROM (SELECT name, max(effect) AS effect FROM (${rows}) objects (name, effect) GROUP BY name) names)`;
  return `WITH RECURSIVE declared AS MATERIALIZED (${functionsSql}), implicit AS (${implicitSql}),
    bodies AS (SELECT * FROM (${bodiesSql}) candidates WHERE total_bytes <= ${sourceBytesMax}),
    ${usesSql}, ${effectsSql}, ${typesSql}
  SELECT to_json(reply) AS json FROM (SELECT ${version} AS version, ${rolesSql} AS roles,
    ${referenceSystemsSql} AS reference_systems, date_part('epoch', clock_timestamp()) AS read_at,
    ${byName("SELECT name, effect FROM functions")} AS functions,
    ${byName("SELECT name, effect FROM functions JOIN pg_type t ON t.oid = first_type WHERE typcategory = 'C' OR typname ~ '^(any|record$)'")} AS row_functions,
    ${byName(`SELECT oprname, CASE WHEN o.oid < ${firstUserOid} THEN ${Effect.pure} ELSE effect END FROM pg_operator o JOIN functions f ON f.oid = oprcode`)} AS operators,
    ${byName("SELECT relname, effect FROM effects JOIN pg_class ON node = -oid::bigint WHERE relkind <> 'm'")} AS relations,
    (SELECT json_object_agg(relname, schemas) FROM (SELECT relname, array_agg((SELECT nspname FROM pg_namespace WHERE oid = relnamespace)) AS schemas
      FROM ${namesakes(objects)} GROUP BY relname) names) AS namesakes,
    ARRAY(SELECT proname FROM pg_proc WHERE proretset
      UNION SELECT oprname FROM pg_operator JOIN pg_proc p ON p.oid = oprcode WHERE proretset) AS set_returning,
    ARRAY(TABLE types) AS plain_types,
    ARRAY(SELECT typname FROM pg_type WHERE typtype <> 'c' AND (typcategory <> 'A' OR typtype = 'd')
      GROUP BY typname HAVING bool_and(typtype <> 'd' AND oid IN (TABLE types))) AS cast_types,
    (SELECT min(name) FROM implicit) AS implicit_function,
    ARRAY(SELECT min(oid) FROM pg_proc WHERE oid >= ${firstUserOid} AND probin IS NOT NULL AND has_function_privilege(oid, 'EXECUTE')
      AND (provolatile = 'i' OR oid IN (SELECT amhandler FROM pg_am UNION SELECT prsstart FROM pg_ts_parser UNION SELECT tmpllexize FROM pg_ts_template))
      GROUP BY probin) AS libraries) reply`;
}

/** Lists the extensions' settings as `json`. A session knows those of a library once it has validated one of its functions. */
export function extensionSettingsSql(functionOid: string): string {
  return `SELECT fmgr_c_validator(${functionOid});
    SELECT to_json(ARRAY(SELECT name FROM pg_settings WHERE name LIKE '%.%' AND context ~ 'user|backend')) AS json`;
}

/** An expression that changes with the result of {@link unloggedTablesSql}, because triggers and the like depend on their table. */
export function targetsVersionSql(names: ReadonlySet<string>): string {
  return digest(`ARRAY(SELECT (oid, xmin, ARRAY(SELECT xmin FROM pg_attribute WHERE attrelid = c.oid),
      ARRAY(SELECT xmin FROM pg_depend WHERE refclassid = 'pg_class'::regclass AND refobjid = c.oid))
    FROM pg_class c WHERE relname = ANY (${textArray(names)}::name[]))::text`);
}

/**
 * Lists as `json` those of `names` whose writes change nothing else: every relation so named is a plain table without triggers,
 * rules, cascades, children or policies, and its types, defaults, constraints and indexes call no function with side effects.
 */
export function unloggedTablesSql(names: ReadonlySet<string>): string {
  const trees = `SELECT adbin::text FROM pg_attrdef WHERE adrelid = c.oid UNION ALL SELECT conbin::text FROM pg_constraint WHERE conrelid = c.oid
    UNION ALL SELECT concat(indexprs, indpred) FROM pg_index WHERE indrelid = c.oid`;
  return `SELECT ${targetsVersionSql(names)} AS version, to_json(ARRAY(SELECT relname FROM (SELECT relname, relkind = 'r' AND NOT (relhasrules OR relhassubclass OR relrowsecurity)
      AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgtype <> ${afterTruncate}
        AND (NOT tgisinternal OR tgfoid::regproc::text !~ '^("RI_FKey_(check|noaction|restrict)_|unique_key_recheck$)'))
      AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND atttypid >= ${firstUserOid} AND (
        SELECT (SELECT typtype FROM pg_type WHERE oid = coalesce(nullif(t.typelem, 0), t.oid)) FROM pg_type t WHERE oid = atttypid) NOT IN ('b', 'e'))
      AND NOT EXISTS (SELECT FROM (${trees}) trees (tree), regexp_matches(tree, ':(?:op)?funcid ([0-9]+)|COERCETODOMAIN', 'g') found
        WHERE coalesce((SELECT effect FROM (${functionsSql}) f WHERE oid = found[1]::oid), ${Effect.rows}) > ${Effect.readOnly}) AS is_unlogged
    FROM pg_class c WHERE relname = ANY (${textArray(names)}::name[])) relations GROUP BY relname HAVING bool_and(is_unlogged))) AS json`;
}
