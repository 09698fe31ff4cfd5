/** Reads a table's definition from the catalog, and gives each key of the table one spelling. */
import { RingcacheError } from "../../base/errors.ts";
import { dateOf } from "../../base/runtime.ts";
import { described } from "../../config/options.ts";
import type { Connection, TextResult } from "./pool.ts";

export interface Column {
  /** Quoted. */
  readonly sql: string;
  readonly oid: number;
  /** Without a domain or a length, because an explicit cast to those would truncate text. */
  readonly type: string;
  readonly lengthMax: number;
  /** False if it is generated. */
  readonly isWritable: boolean;
}

export interface Definition {
  /** Qualified and quoted. */
  readonly sql: string;
  readonly columns: ReadonlyMap<string, Column>;
  readonly keyName: string;
  readonly key: Column;
  readonly hasDroppedColumns: boolean;
  parserOf(oid: number): (text: string) => unknown;
}

/** The exact name comes first, because ORMs create names such as `Cart`. */
const tableSql = `SELECT format('%I.%I', nspname, relname) AS sql, pg_is_in_recovery() AS is_replica,
    EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attisdropped) AS has_dropped,
    (SELECT attname FROM pg_constraint JOIN pg_attribute ON attrelid = conrelid AND conkey = ARRAY[attnum]
      LEFT JOIN pg_collation o ON o.oid = attcollation
      WHERE conrelid = c.oid AND contype = 'p' AND attgenerated = '' AND collisdeterministic IS NOT FALSE) AS key
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE c.oid = coalesce(to_regclass(quote_ident($1)), to_regclass($1))`;
const columnsSql = `SELECT name, f.oid, quote_ident(name) AS sql, format_type(f.oid, -1) AS type, atttypmod,
    attgenerated = '' AND attidentity <> 'a' AS is_writable
  FROM unnest($2::text[], $3::oid[]) WITH ORDINALITY f(name, oid, place)
  JOIN pg_attribute ON attrelid = $1::regclass AND attname = name ORDER BY place`;

/** Throws OPTION_INVALID for an unsuitable table. */
export async function readDefinition({ query, parserOf }: Connection, name: string): Promise<Definition> {
  const [table] = (await query(tableSql, [name])).rows;
  if (table === undefined) throw unsuitable(name, "it doesn't exist in the search path");
  if (table.is_replica === "t") throw unsuitable(name, "the database is a replica, which may be behind");
  if (table.key === null)
    throw unsuitable(
      name,
      "it needs a primary key of one column that is neither generated nor case-insensitive",
    );
  // A result names the base type of a domain.
  const { fields } = await query(`SELECT * FROM ${table.sql} LIMIT 0`);
  const values = [table.sql, fields.map(({ name }) => name), fields.map(({ dataTypeID }) => dataTypeID)];
  const columns = new Map<string, Column>();
  for (const { name, oid, sql, type, atttypmod, is_writable } of (await query(columnsSql, values)).rows) {
    const lengthMax = Number(atttypmod) < 0 ? Infinity : Number(atttypmod) - 4;
    columns.set(name!, {
      sql: sql!,
      oid: Number(oid),
      type: type!,
      lengthMax,
      isWritable: is_writable === "t",
    });
  }
  const key = columns.get(table.key!)!;
  if (!Object.hasOwn(spellings, key.type))
    throw unsuitable(
      name,
      `its key has the type ${key.type}, but must be an integer, text, a UUID or a date`,
    );
  return {
    sql: table.sql!,
    columns,
    keyName: table.key!,
    key,
    hasDroppedColumns: table.has_dropped === "t",
    parserOf,
  };
}

export function unsuitable(name: string, why: string): RingcacheError {
  return new RingcacheError("OPTION_INVALID", `postgresTable can't use ${described(name)}: ${why}`);
}

/** Whether the result of a `SELECT *` still has these columns. */
export function matches({ columns }: Definition, { fields }: TextResult): boolean {
  return (
    fields.length === columns.size &&
    fields.every(({ name, dataTypeID }) => columns.get(name)?.oid === dataTypeID)
  );
}

/** Returns PostgreSQL's spelling of a key, or undefined if the column can't hold it. */
type Spelling = (key: string, column: Column) => string | undefined;

function integerOf(bits?: number): Spelling {
  return (key) => {
    const value = /^[+-]?\d{1,1000}$/.test(key) ? BigInt(key) : undefined;
    return value !== undefined && (bits === undefined || BigInt.asIntN(bits, value) === value)
      ? `${value}`
      : undefined;
  };
}

const textOf: Spelling = (key, { lengthMax }) =>
  key === "" || key.includes("\0") || (key.length > lengthMax && [...key].length > lengthMax)
    ? undefined
    : key;

/** By type. Two spellings of a key would be two entries for one row. */
const spellings: Readonly<Record<string, Spelling>> = {
  smallint: integerOf(16),
  integer: integerOf(32),
  bigint: integerOf(64),
  numeric: (key, column) => integerOf()(key.replace(/\.0*$/, ""), column),
  text: textOf,
  "character varying": textOf,
  bpchar: (key, column) => textOf(key.replace(/(?<! ) +$/, ""), column),
  uuid: (key) =>
    /^\{?([\da-f]{8})-?([\da-f]{4})-?([\da-f]{4})-?([\da-f]{4})-?([\da-f]{12})\}?$/
      .exec(key.toLowerCase())
      ?.slice(1)
      .join("-"),
  date: (key) =>
    /^(?!0000)\d{4}-\d\d-\d\d$/.test(key) && dateOf(key).toJSON()?.startsWith(key) ? key : undefined,
};

/** Throws KEY_INVALID. */
export function keyOf({ key: column, sql }: Definition, key: string): string {
  const spelled = spellings[column.type]!(key, column);
  if (spelled !== undefined) return spelled;
  const message = `${described(key)} can't be a key of ${sql}, whose column ${column.sql} has the type ${column.type}`;
  throw new RingcacheError("KEY_INVALID", message);
}
