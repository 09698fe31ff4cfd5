/** Reads a table's definition from the catalog. */
import { crc32 } from "node:zlib";
import { RingcacheError } from "../../base/errors.ts";
import { described } from "../../config/options.ts";
import { spellings } from "./keys.ts";
import type { Connection, TextResult } from "./pool.ts";

export interface Column {
  readonly name: string;
  /** The quoted name. */
  readonly sql: string;
  readonly oid: number;
  /** Without a domain or a length, because an explicit cast to those would truncate text. */
  readonly type: string;
  readonly lengthMax: number;
  /** False for the key and for a generated column. */
  readonly isWritable: boolean;
}

export interface Definition extends Pick<Connection, "parserOf"> {
  /** The qualified and quoted name. */
  readonly sql: string;
  /** Identifies the database, the table and the value's column in stored rows. Its first byte never occurs in UTF-8. */
  readonly mark: Buffer;
  readonly key: Column;
  /** Undefined if the value is the row. */
  readonly value: Column | undefined;
  /** The columns that queries return: all, or only `key` and `value`. */
  readonly columns: ReadonlyMap<string, Column>;
}

const tableSql = `SELECT format('%I.%I', nspname, relname) AS sql, pg_is_in_recovery() AS is_replica, current_database(),
    (SELECT attname FROM pg_constraint JOIN pg_attribute ON attrelid = conrelid AND conkey = ARRAY[attnum]
      LEFT JOIN pg_collation o ON o.oid = attcollation
      WHERE conrelid = c.oid AND contype = 'p' AND attgenerated = '' AND collisdeterministic IS NOT FALSE) AS key
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE c.oid = coalesce(to_regclass($1), to_regclass($2))`;
const columnsSql = `SELECT quote_ident(name) AS sql, format_type(f.oid, -1) AS type,
    attgenerated <> '' OR attidentity = 'a' AS is_generated
  FROM unnest($2::text[], $3::oid[]) WITH ORDINALITY f(name, oid, place)
  LEFT JOIN pg_attribute ON attrelid = $1::regclass AND attname = name ORDER BY place`;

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
  const all = await readColumns(connection, table.sql!, table.key);
  const key = all.find((column) => column.name === table.key);
  if (key === undefined)
    refuseTable(name, "it needs a primary key of one column that is neither generated nor case-insensitive");
  if (!Object.hasOwn(spellings, key.type))
    refuseTable(name, `its key has the type ${key.type}, but must be an integer, text, a UUID or a date`);
  const value = all.find((column) => column.name === valueName);
  if (valueName !== undefined && !value?.isWritable)
    refuseTable(name, `it has no column ${described(valueName)} that can be written`);
  const columns = new Map((value ? [key, value] : all).map((column) => [column.name, column]));
  const { parserOf } = connection;
  const mark = Buffer.alloc(5, 0xc0);
  mark.writeUInt32BE(crc32(`${table.current_database} ${table.sql} ${valueName}`), 1);
  return { sql: table.sql!, mark, key, value, columns, parserOf };
}

/** Takes the types from a result, which names the base type of a domain. */
async function readColumns({ query }: Connection, table: string, keyName: unknown): Promise<Column[]> {
  const { fields } = await query(`SELECT * FROM ${table} LIMIT 0`);
  const values = [table, fields.map(({ name }) => name), fields.map(({ dataTypeID }) => dataTypeID)];
  return (await query(columnsSql, values)).rows.map(({ sql, type, is_generated }, i) => {
    const { name, dataTypeID: oid, dataTypeModifier } = fields[i]!;
    const lengthMax = dataTypeModifier < 0 ? Infinity : dataTypeModifier - 4;
    const isWritable = is_generated !== "t" && name !== keyName;
    return { name, sql: sql!, oid, type: type!, lengthMax, isWritable };
  });
}

export function refuseTable(name: string, why: string): never {
  throw new RingcacheError("OPTION_INVALID", `postgresTable can't use ${described(name)}: ${why}`);
}

/** Whether a query's result still has the definition's columns. */
export function matches({ columns }: Definition, { fields }: TextResult): boolean {
  const isKnown = fields.every(({ name, dataTypeID }) => columns.get(name)?.oid === dataTypeID);
  return isKnown && fields.length === columns.size;
}

/** Returns the only spelling of a key. Throws KEY_INVALID. */
export function keyOf({ key: { sql: column, type, lengthMax }, sql }: Definition, key: string): string {
  const spelled = spellings[type]!(key, lengthMax);
  if (spelled !== undefined) return spelled;
  const message = `${described(key)} can't be a key of ${sql}, whose column ${column} has the type ${type}`;
  throw new RingcacheError("KEY_INVALID", message);
}
