/** Reads a table's definition from the catalog. */
import { crc32 } from "node:zlib";
import { RingcacheError } from "../../base/errors.ts";
import { described } from "../../config/options.ts";
import type { PrepareValue } from "../../query-cache/analysis/prepare-value.ts";
import { spellings } from "./keys.ts";
import type { Connection, TextResult, TextRow } from "./pool.ts";

export interface Column {
  readonly name: string;
  /** The quoted name. */
  readonly sql: string;
  readonly oid: number;
  /** Without a domain or a length, because an explicit cast to those would truncate text. */
  readonly type: string;
  /** With those. */
  readonly declaredType: string;
  /** The type modifier, or -1. */
  readonly modifier: number;
  /** Those of an enum, or of an array of one. */
  readonly labels: readonly string[];
  /** False for the key, which a save always writes. */
  readonly isGenerated: boolean;
  /** NOT NULL. */
  readonly isRequired: boolean;
  /** The text of a constant default, or null without a default. Undefined if the database computes the value. */
  readonly initial: string | null | undefined;
  /** These two are false for a generated column, and if the role lacks the privilege or a policy. */
  readonly mayInsert: boolean;
  readonly mayUpdate: boolean;
}

export interface Definition extends Pick<Connection, "parserOf"> {
  readonly prepareValue: PrepareValue;
  /** The qualified and quoted name. */
  readonly sql: string;
  readonly mayDelete: boolean;
  /** Whether a trigger runs before each row is inserted. */
  readonly hasInsertTrigger: boolean;
  /** Identifies the database, the table and the value's column in stored rows. Its first byte never occurs in UTF-8. */
  readonly mark: Buffer;
  readonly key: Column;
  /** Undefined if the value is the row. */
  readonly value: Column | undefined;
  /** The columns that queries return: all, or only `key` and `value`. */
  readonly columns: ReadonlyMap<string, Column>;
}

/** Whether row security lets the role run a command on any row at all. */
const hasPolicy = (command: string): string => `(NOT row_security_active(c.oid) OR EXISTS (
  SELECT FROM pg_policy, unnest(polroles) r WHERE polrelid = c.oid AND polpermissive AND polcmd IN ('*', '${command}')
    AND CASE r WHEN 0 THEN true ELSE pg_has_role(r, 'USAGE') END))`;
const tableSql = `SELECT format('%I.%I', nspname, relname) AS sql, pg_is_in_recovery() AS is_replica, current_database(),
    ${hasPolicy("a")} AS may_insert, ${hasPolicy("w")} AS may_update,
    ${hasPolicy("d")} AND has_table_privilege(c.oid, 'DELETE') AS may_delete,
    EXISTS (SELECT FROM pg_trigger WHERE tgtype & 7 = 7
      AND tgrelid IN (SELECT c.oid UNION SELECT relid FROM pg_partition_tree(c.oid))) AS has_insert_trigger,
    (SELECT attname FROM pg_constraint JOIN pg_attribute ON attrelid = conrelid AND conkey = ARRAY[attnum]
      LEFT JOIN pg_collation o ON o.oid = attcollation
      WHERE conrelid = c.oid AND contype = 'p' AND attgenerated = '' AND collisdeterministic IS NOT FALSE) AS key
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE c.oid = coalesce(to_regclass($1), to_regclass($2))`;
/** Whether the parse tree of a default has only immutable functions. */
const isImmutableSql = `tree !~ 'SQLVALUEFUNCTION|COERCEVIAIO' AND NOT EXISTS (
  SELECT FROM regexp_matches(tree, 'funcid ([0-9]+)', 'g') m JOIN pg_proc p ON p.oid = m[1]::oid WHERE provolatile <> 'i')`;
/** A default whose sequence the role may not use is as good as none. */
const lacksSequenceSql = `EXISTS (SELECT FROM pg_depend JOIN pg_class s ON s.oid = refobjid
  WHERE classid = 'pg_attrdef'::regclass AND objid = d.oid
    AND CASE relkind WHEN 'S' THEN NOT has_sequence_privilege(s.oid, 'USAGE, UPDATE') END)`;
const columnsSql = `SELECT quote_ident(name) AS sql, format_type(f.oid, -1) AS type,
    format_type(atttypid, atttypmod) AS declared_type, attgenerated <> '' OR attidentity = 'a' AS is_generated,
    attnotnull OR typnotnull AS is_required,
    CASE WHEN attgenerated <> '' OR attidentity <> '' THEN NULL WHEN tree IS NULL OR ${lacksSequenceSql} THEN 'NULL'
      WHEN ${isImmutableSql} THEN coalesce(pg_get_expr(adbin, adrelid), pg_get_expr(typdefaultbin, 0)) END AS constant,
    has_column_privilege(attrelid, attnum, 'INSERT') AS may_insert, has_column_privilege(attrelid, attnum, 'UPDATE') AS may_update,
    (SELECT json_agg(enumlabel) FROM pg_enum WHERE enumtypid IN (f.oid, typelem)) AS labels
  FROM unnest($2::text[], $3::oid[]) WITH ORDINALITY f(name, oid, place)
  LEFT JOIN pg_attribute ON attrelid = $1::regclass AND attname = name
  LEFT JOIN pg_type t ON t.oid = atttypid LEFT JOIN pg_attrdef d ON adrelid = attrelid AND adnum = attnum,
  coalesce(adbin::text, typdefaultbin::text) tree ORDER BY place`;

/** Throws OPTION_INVALID for an unsuitable table. */
export async function readDefinition(
  connection: Connection,
  name: string,
  valueName?: string,
): Promise<Definition> {
  // The exact name comes first, because ORMs create names such as `Cart`.
  const exactName = name.includes('"') ? name : `"${name.replaceAll(".", '"."')}"`;
  const [table] = (await connection.query(tableSql, [exactName, name])).rows;
  if (table === undefined) refuseTable(name, "it doesn't exist in the search path");
  if (table.is_replica === "t") refuseTable(name, "the database is a replica, which may be behind");
  const all = await readColumns(connection, table);
  const key = all.find((column) => column.name === table.key);
  if (key === undefined)
    refuseTable(name, "it needs a primary key of one column that is neither generated nor case-insensitive");
  if (!Object.hasOwn(spellings, key.type))
    refuseTable(name, `its key has the type ${key.type}, but must be an integer, text, a UUID or a date`);
  const value = all.find((column) => column.name === valueName);
  if (valueName !== undefined && (value?.isGenerated !== false || value === key))
    refuseTable(name, `it has no column ${described(valueName)} that can be written`);
  const columns = new Map((value ? [key, value] : all).map((column) => [column.name, column]));
  const [parserOf, prepareValue] = [connection.parserOf, connection.prepareValue()];
  const [mayDelete, hasInsertTrigger] = [table.may_delete === "t", table.has_insert_trigger === "t"];
  const mark = Buffer.alloc(5, 0xc0);
  mark.writeUInt32BE(crc32(`${table.current_database} ${table.sql} ${valueName}`), 1);
  return { sql: table.sql!, mark, key, value, columns, parserOf, prepareValue, mayDelete, hasInsertTrigger };
}

/** Names the database and its server. A standby keeps the server's identifier when it is promoted. */
export async function readDatabase({ query }: Connection): Promise<string> {
  const { rows } = await query("SELECT current_database(), system_identifier FROM pg_control_system()");
  return `the database ${rows[0]!.current_database} of server ${rows[0]!.system_identifier}`;
}

/** Takes the types from a result, which names the base type of a domain. */
async function readColumns({ query }: Connection, table: TextRow): Promise<Column[]> {
  const { fields } = await query(`SELECT * FROM ${table.sql} LIMIT 0`);
  const values = [table.sql, fields.map(({ name }) => name), fields.map(({ dataTypeID }) => dataTypeID)];
  const { rows } = await query(columnsSql, values);
  const constants = rows.flatMap(({ constant, declared_type: type }, i) =>
    constant === null ? [] : [`(${constant})${constant === "NULL" ? "" : `::${type}`} AS c${i}`],
  );
  // A default that its column refuses fails only the inserts that need it.
  const [initials] = (await query(`SELECT ${constants}`).catch(() => undefined))?.rows ?? [];
  return rows.map((row, i) => {
    const { name, dataTypeID: oid, dataTypeModifier: modifier } = fields[i]!;
    const isGenerated = row.is_generated === "t" && name !== table.key;
    const may = (right: string): boolean => !isGenerated && row[right] === "t" && table[right] === "t";
    return {
      name,
      sql: row.sql!,
      oid,
      type: row.type!,
      declaredType: row.declared_type!,
      modifier,
      labels: JSON.parse(row.labels ?? "[]"),
      isGenerated,
      isRequired: row.is_required === "t",
      initial: initials?.[`c${i}`],
      mayInsert: may("may_insert"),
      mayUpdate: may("may_update"),
    };
  });
}

export function refuseTable(name: string, why: string): never {
  throw new RingcacheError("OPTION_INVALID", `postgresTable can't use ${described(name)}: ${why}`);
}

/** Whether a query's result still has the definition's columns. */
export function matches({ columns }: Definition, { fields }: TextResult): boolean {
  const isKnown = fields.every(({ name, dataTypeID, dataTypeModifier }) => {
    const column = columns.get(name);
    return column?.oid === dataTypeID && column.modifier === dataTypeModifier;
  });
  return isKnown && fields.length === columns.size;
}

/** Returns the only spelling of a key. Throws KEY_INVALID. */
export function keyOf({ key: { sql: column, type, modifier }, sql }: Definition, key: string): string {
  const spelled = spellings[type]!(key, modifier < 0 ? Infinity : modifier - 4);
  if (spelled !== undefined) return spelled;
  const message = `${described(key)} can't be a key of ${sql}, whose column ${column} has the type ${type}`;
  throw new RingcacheError("KEY_INVALID", message);
}
