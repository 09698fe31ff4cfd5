/**
 * The stored form of a row: the table's `mark`, a line that lists the columns which have changed since the row was last saved, and
 * its cells. A save writes only those columns, so it undoes no change that a trigger or another program has made to the others.
 */
import { isDeepStrictEqual } from "node:util";
import { RingcacheError } from "../../base/errors.ts";
import { described, isPlainObject } from "../../config/options.ts";
import { jsonSerializer, type Serializer } from "../../library/encoding/serializers.ts";
import { type Cell, cellOf, isObject, parameterOf, refuse, refuseColumn, valueIn } from "./cells.ts";
import { type Column, type Definition, keyOf } from "./definition.ts";
import type { TextResult, TextRow } from "./pool.ts";

export type Row = Record<string, unknown>;

interface Stored {
  readonly cells: Readonly<Record<string, Cell>>;
  readonly changed: readonly string[];
}

/** The stored row from which a value derives. A loaded one has none. */
const bases = new WeakMap<object, Stored>();

/** Its `encode` throws FIELD_INVALID. A primitive value of one column is plain JSON, so that its owner can increment it. */
export function serializerOf(table: { readonly definition: Definition }): Serializer<unknown> {
  /** Columns of cached rows that the definition lacks, because they have been added or dropped since. */
  const cachedNames = new Set<string>();
  return {
    encode(value) {
      const { definition } = table;
      const row = definition.value ? { [definition.value.name]: value } : (value as Row);
      const cells = { ...row } as Record<string, Cell>;
      for (const name of Object.keys(cells)) {
        if (!definition.columns.has(name) && !cachedNames.has(name)) refuseColumn(definition, name);
        cells[name] = cellOf(definition, name, row[name]);
      }
      if (definition.value && !isObject(cells[definition.value.name]))
        return jsonSerializer.encode(cells[definition.value.name]);
      const base = bases.get(row);
      const isChanged = (name: string): boolean =>
        base !== undefined &&
        (base.changed.includes(name) || !isDeepStrictEqual(base.cells[name], cells[name]));
      return bytesOf(definition, Object.keys(cells).filter(isChanged), jsonSerializer.encode(cells));
    },
    decode(bytes) {
      const { definition } = table;
      const { mark, value: column } = definition;
      if (mark.compare(bytes, 0, Math.min(mark.length, bytes.length)) !== 0)
        return primitiveIn(definition, bytes);
      const cellsAt = bytes.indexOf("\n", mark.length) + 1;
      const cells = jsonSerializer.decode(bytes.subarray(cellsAt)) as Stored["cells"];
      const row: Row = { ...cells };
      for (const name of Object.keys(row)) {
        if (!definition.columns.has(name)) cachedNames.add(name);
        row[name] = valueIn(definition, cells[name]!);
      }
      bases.set(row, { cells, changed: JSON.parse(bytes.toString("utf8", mark.length, cellsAt)) });
      return column ? row[column.name] : row;
    },
  };
}

function bytesOf({ mark }: Definition, changed: readonly string[], cells: Uint8Array): Buffer {
  return Buffer.concat([mark, Buffer.from(`${JSON.stringify(changed)}\n`), cells]);
}

function primitiveIn({ value: column, mark, sql }: Definition, bytes: Buffer): unknown {
  const value = column && bytes[0] !== mark[0] ? jsonSerializer.decode(bytes) : {};
  if (!isObject(value)) return value;
  const message = `an entry of this backed cache isn't from ${sql} of this database: give each table its own name, and each database its own cluster, or call clear()`;
  throw new RingcacheError("VALUE_UNDECODABLE", message);
}

/** The stored row without its list of changed columns. */
export function withoutChanges(definition: Definition, bytes: Buffer): Buffer {
  const { mark } = definition;
  if (!bytes.subarray(0, mark.length).equals(mark)) return bytes;
  return bytesOf(definition, [], bytes.subarray(bytes.indexOf("\n", mark.length) + 1));
}

export function changedIn(row: Row): readonly string[] {
  return bases.get(row)?.changed ?? Object.keys(row);
}

/** The row that results from writing `value`. Throws FIELD_INVALID. */
export function merged(definition: Definition, key: string, value: unknown, before: unknown): Row {
  if (!isPlainObject(value))
    refuse(`a value must be a plain object with the row's columns, not ${described(value)}`);
  const given = parameterOf(definition, definition.key, (value as Row)[definition.key.name] ?? null);
  if (given !== null && given !== key && keyOf(definition, given) !== key)
    refuse(`the row for ${described(key)} of ${definition.sql} has another key: ${described(given)}`);
  const { cells = {}, changed = [] } = bases.get(before as object) ?? {};
  const row: Row = { ...cells, ...value };
  for (const name of Object.keys(row)) {
    if ((value as Row)[name] !== undefined) continue;
    if (Object.hasOwn(cells, name)) row[name] = valueIn(definition, cells[name]!);
    else delete row[name];
  }
  // The value of a `set` lists all its columns, so they are written even if they equal the cached ones.
  bases.set(row, { cells, changed: changed.concat(bases.get(value)?.changed ?? []) });
  return row;
}

/** The values of a query's rows, by key. */
export function valuesIn(definition: Definition, { rows, fields }: TextResult): Map<string, unknown> {
  const { key, value: column } = definition;
  const valueOfRow = (texts: TextRow): unknown => {
    const row: Row = { ...texts };
    for (const { name, dataTypeID } of fields)
      if (texts[name] !== null) row[name] = valueIn(definition, [dataTypeID, texts[name]!]);
    return column ? (counterIn(column, texts[column.name]) ?? row[column.name] ?? undefined) : row;
  };
  return new Map(rows.map((texts) => [keyOf(definition, texts[key.name]!), valueOfRow(texts)]));
}

/** `pg` returns these types as strings, which `increment` can't add to. */
function counterIn({ type }: Column, text: string | null | undefined): number | undefined {
  const isInteger = (type === "bigint" || type === "numeric") && /^-?\d+$/.test(text ?? "");
  return isInteger && Number.isSafeInteger(Number(text)) ? Number(text) : undefined;
}
