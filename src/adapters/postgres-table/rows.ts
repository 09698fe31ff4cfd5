/**
 * Converts between PostgreSQL's text, the values that `pg` returns, and their stored form. The cache holds an object, such as a date,
 * as text, and each reader parses it. A value thus depends on no time zone or serializer.
 */
import { isDeepStrictEqual } from "node:util";
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { described, isPlainObject } from "../../config/options.ts";
import { jsonSerializer, type Serializer } from "../../library/encoding/serializers.ts";
import { type Column, type Definition, keyOf } from "./definition.ts";
import type { TextResult, TextRow } from "./pool.ts";
import { isJson, textOf } from "./text.ts";

export type Row = Record<string, unknown>;
type Text = readonly [oid: number, text: string];
/** The stored form of a column's value. */
type Cell = Text | string | number | bigint | boolean | null;

/** Precedes a stored row or {@link Text}. It never occurs in UTF-8, so neither is taken for another backed cache's JSON. */
const objectMark = 0xc0;

/** The text from which an object was parsed. */
const origins = new WeakMap<object, Text>();

/** Its `encode` throws FIELD_INVALID. */
export function serializerOf(table: { readonly definition: Definition }): Serializer<unknown> {
  /** Columns of cached rows that the definition lacks, because they have been added or dropped since. */
  const cachedNames = new Set<string>();
  return {
    encode(value) {
      const { definition } = table;
      if (definition.value) return bytesOf(cellOf(definition, definition.value.name, value));
      const cells = { ...(value as Row) };
      for (const name of Object.keys(cells)) {
        if (!definition.columns.has(name) && !cachedNames.has(name)) refuseColumn(definition, name);
        cells[name] = cellOf(definition, name, cells[name]);
      }
      return bytesOf(cells);
    },
    decode(bytes) {
      const { definition } = table;
      const stored = jsonSerializer.decode(bytes[0] === objectMark ? bytes.subarray(1) : bytes);
      if (isObject(stored) !== (bytes[0] === objectMark) || isPlainObject(stored) === !!definition.value) {
        const message = `an entry of ${definition.sql} is from another kind of backed cache with this name: call clear(), or use a new name`;
        throw new RingcacheError("VALUE_UNDECODABLE", message);
      }
      if (definition.value) return valueIn(definition, stored as Cell);
      const row = stored as Row;
      for (const name of Object.keys(row)) {
        if (!definition.columns.has(name)) cachedNames.add(name);
        row[name] = valueIn(definition, row[name] as Cell);
      }
      return row;
    },
  };
}

function bytesOf(stored: unknown): Uint8Array {
  const bytes = jsonSerializer.encode(stored);
  return isObject(stored) ? Buffer.concat([Buffer.of(objectMark), bytes]) : bytes;
}

/** The row that results from writing `value`. Throws FIELD_INVALID. */
export function merged(definition: Definition, key: string, value: unknown, before: unknown): Row {
  if (!isPlainObject(value))
    refuse(`a value must be a plain object with the row's columns, not ${described(value)}`);
  const given = parameterOf(definition, definition.key, (value as Row)[definition.key.name] ?? null);
  if (given !== null && given !== key && keyOf(definition, given) !== key)
    refuse(`the row for ${described(key)} of ${definition.sql} has another key: ${described(given)}`);
  const defined = Object.entries(value).filter(([, one]) => one !== undefined);
  return { ...(before as Row), ...Object.fromEntries(defined) };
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

/**
 * The text that writes a value. It is the column's `current` text if the value is merely what JavaScript makes of that, which
 * preserves microseconds, big numbers and JSON's null.
 */
export function parameterOf(
  definition: Definition,
  column: Column,
  value: unknown,
  current?: string | null,
): string | null {
  const format = (one: unknown): string | null => (one === null ? null : textOf(one, column.type));
  const cell = cellOf(definition, column.name, value);
  const text = Array.isArray(cell) ? cell[1] : format(cell);
  if (typeof current !== "string" || current === text) return text;
  const parsed = definition.parserOf(column.oid)(current);
  return isDeepStrictEqual(parsed, value) && format(parsed) === text ? current : text;
}

function valueIn(definition: Definition, cell: Cell): unknown {
  if (!isObject(cell)) return cell;
  const value = definition.parserOf(cell[0])(cell[1]);
  if (isObject(value)) origins.set(value, cell);
  return value;
}

/** Throws FIELD_INVALID. */
function cellOf(definition: Definition, name: string, value: unknown): Cell {
  if (value === null) return null;
  const column = definition.columns.get(name);
  try {
    if (isObject(value)) return objectCellOf(definition, column, value);
    // Formatting checks the value. JSON would lose the sign of a zero.
    const text = textOf(value, column?.type ?? "text");
    return column && Object.is(value, -0) ? [column.oid, text] : (value as Cell);
  } catch (cause) {
    refuse(`can't write ${described(name)} of ${definition.sql}: ${messageOf(cause)}`, cause);
  }
}

/** If the definition lacks the column, only an unchanged object can be stored. */
function objectCellOf({ parserOf }: Definition, column: Column | undefined, value: object): Cell {
  const origin = origins.get(value);
  const hasSameType = origin !== undefined && (column === undefined || column.oid === origin[0]);
  if (hasSameType && isDeepStrictEqual(parserOf(origin[0])(origin[1]), value)) return origin;
  if (column === undefined) throw new TypeError("there is no such column");
  const text = textOf(value, column.type);
  // A parser turns unexpected text into null, NaN or false, so such text stays a string for PostgreSQL to judge.
  return isJson(column.type) || isObject(parserOf(column.oid)(text)) ? [column.oid, text] : text;
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}

export function refuseColumn({ sql }: Definition, name: string): never {
  refuse(`${sql} has no column ${described(name)}`);
}

function refuse(message: string, cause?: unknown): never {
  throw new RingcacheError("FIELD_INVALID", message, { cause });
}
