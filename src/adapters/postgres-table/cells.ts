/**
 * Converts a column's value between PostgreSQL's text, what `pg` returns, and its stored form. The cache holds an object, such as a
 * date, as text, and each reader parses it. A value thus depends on no time zone or serializer.
 */
import { isDeepStrictEqual } from "node:util";
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { described } from "../../config/options.ts";
import type { Column, Definition } from "./definition.ts";
import { isJson, textOf } from "./text.ts";

type Text = readonly [oid: number, text: string];
/** The stored form of a column's value. */
export type Cell = Text | string | number | bigint | boolean | null;

/** The text from which an object was parsed. */
const origins = new WeakMap<object, Text>();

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

export function valueIn(definition: Definition, cell: Cell): unknown {
  if (!isObject(cell)) return cell;
  const value = definition.parserOf(cell[0])(cell[1]);
  if (isObject(value)) origins.set(value, cell);
  return value;
}

/** Throws FIELD_INVALID. */
export function cellOf(definition: Definition, name: string, value: unknown): Cell {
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

export function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}

export function refuseColumn({ sql }: Definition, name: string): never {
  refuse(`${sql} has no column ${described(name)}`);
}

export function refuse(message: string, cause?: unknown): never {
  throw new RingcacheError("FIELD_INVALID", message, { cause });
}
