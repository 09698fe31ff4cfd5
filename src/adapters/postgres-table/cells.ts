/**
 * Converts a column's value between PostgreSQL's text, what `pg` returns, and its stored form. The cache holds text, which each
 * reader parses, so a value depends on no time zone or serializer. It holds a primitive instead if that determines the text.
 */
import { isDeepStrictEqual } from "node:util";
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { described } from "../../config/options.ts";
import type { Column, Definition } from "./definition.ts";
import { arrayOutputOf, isJson, outputOf, textOf } from "./parameters.ts";

type Text = readonly [oid: number, text: string];
/** The stored form of a column's value. */
export type Cell = Text | string | number | bigint | boolean | null;

/** A value that the application writes to a column, as it was at the call. */
export interface Given {
  /** The content of an object may have changed since. */
  readonly value: unknown;
  /** What `pg` sends for it. Undefined if the value is an unchanged object that `pg` can't send. */
  readonly text: string | null | undefined;
  /** Undefined if only PostgreSQL can tell what the column makes of the text. */
  readonly cell: Cell | undefined;
}

/** The text from which an object was parsed. */
const origins = new WeakMap<object, Text>();

export function valueIn(definition: Definition, cell: Cell): unknown {
  if (!isObject(cell)) return cell;
  const value = definition.parserOf(cell[0])(cell[1]);
  if (isObject(value)) origins.set(value, cell);
  return value;
}

/** The text that saves a cell. */
export function textIn({ type }: Column, cell: Cell): string | null {
  if (cell === null) return null;
  if (isObject(cell)) return cell[1];
  if (typeof cell === "string" && isJson(type)) return JSON.stringify(cell.toWellFormed());
  return typeof cell === "boolean" && type === "boolean" ? `${cell}`[0]! : `${cell}`;
}

/** The cell and the value for a text that PostgreSQL returns. */
export function parsed(definition: Definition, column: Column, text: string | null): [Cell, unknown] {
  if (text === null) return [null, null];
  const cell: Text = [column.oid, text];
  const value =
    (column === definition.value ? counterIn(column, text) : undefined) ?? valueIn(definition, cell);
  return [!isObject(value) && textIn(column, value as Cell) === text ? (value as Cell) : cell, value];
}

/** `pg` returns these types as strings, which `increment` can't add to. */
function counterIn({ type }: Column, text: string): number | undefined {
  const isInteger = (type === "bigint" || type === "numeric") && /^-?\d+$/.test(text);
  return isInteger && Number.isSafeInteger(Number(text)) ? Number(text) : undefined;
}

/** An unchanged object that was read keeps its text, and with it microseconds and big numbers. Throws FIELD_INVALID. */
export function givenOf(definition: Definition, name: string, value: unknown): Given {
  const column = definition.columns.get(name) ?? refuseColumn(definition, name);
  const origin = isObject(value) ? origins.get(value) : undefined;
  if (origin?.[0] === column.oid) {
    const given = { value, text: textIfAny(definition, column.type, value), cell: origin };
    if (holds(definition, column.type, origin, given)) return given;
  }
  try {
    const text = textOf(definition, column.type, value);
    if (text === null) return { value, text, cell: null };
    const isArray = Array.isArray(value) && column.type.endsWith("[]");
    const output = isArray ? arrayOutputOf(definition, column, value) : outputOf(column, text);
    if (output === undefined) return { value, text, cell: undefined };
    // Parsing only serves to find a primitive cell.
    if (isObject(value) && isJson(column.type)) return { value, text, cell: [column.oid, output] };
    const [cell, read] = parsed(definition, column, output);
    // A parser that keeps a time as text needs PostgreSQL's exact form.
    return {
      value,
      text,
      cell: column.type.startsWith("timestamp") && typeof read === "string" ? undefined : cell,
    };
  } catch (cause) {
    refuse(`can't write ${described(name)} of ${definition.sql}: ${messageOf(cause)}`, cause);
  }
}

function textIfAny(definition: Definition, type: string, value: unknown): string | null | undefined {
  try {
    return textOf(definition, type, value);
  } catch {
    return undefined;
  }
}

/**
 * Whether reading the cell returns the value. Objects are compared by what `pg` sends, because `isDeepStrictEqual` doesn't see
 * the content of Temporal values and private fields.
 */
export function holds(
  definition: Definition,
  type: string,
  cell: Cell,
  given: Pick<Given, "value"> & Partial<Given>,
): boolean {
  const { value } = given;
  const read = isObject(cell) ? definition.parserOf(cell[0])(cell[1]) : cell;
  if (!isObject(read) || !isObject(value)) return Object.is(read, value);
  const text = given.text ?? textIfAny(definition, type, value);
  // The text says nothing about such an object, so only the one that was read can be unchanged.
  if (text === undefined || text === "{}")
    return origins.get(value) === cell && isDeepStrictEqual(read, value);
  // A clone of an interval has lost its `toPostgres`.
  return text === textIfAny(definition, type, read) || (type === "interval" && text === JSON.stringify(read));
}

/** Whether the column's `text` reads like the cell. */
export function readsAs(definition: Definition, column: Column, text: string | null, cell: Cell): boolean {
  const own = textIn(column, cell);
  if (own === text || own === null || text === null) return own === text;
  const value = valueIn(definition, cell);
  // `jsonb` reorders the fields.
  if (isJson(column.type) && isObject(value)) return isDeepStrictEqual(JSON.parse(own), JSON.parse(text));
  return holds(definition, column.type, [column.oid, text], { value });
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
