/**
 * Converts between PostgreSQL's text and the values that `pg` returns. The cache holds an object, such as a date, as that text, and
 * each reader parses it. A value thus depends on no time zone or serializer, and is written back exactly unless it was changed.
 */
import { isDeepStrictEqual, types } from "node:util";
import { messageOf, RingcacheError } from "../../base/errors.ts";
import type { dateOf } from "../../base/runtime.ts";
import { described } from "../../config/options.ts";
import type { Column, Definition } from "./definition.ts";

type Fields = Record<string, unknown>;
type Text = readonly [oid: number, text: string];
/** The stored form of a column's value. */
export type Cell = Text | string | number | bigint | boolean | null;

/** The text from which an object was parsed. */
const origins = new WeakMap<object, Text>();

export function valueIn(definition: Definition, cell: Cell): unknown {
  if (typeof cell !== "object" || cell === null) return cell;
  const value = definition.parserOf(cell[0])(cell[1]);
  if (typeof value === "object" && value !== null) origins.set(value, cell);
  return value;
}

/** Throws FIELD_INVALID. A column that the definition lacks can have only an unchanged or a primitive value. */
export function cellOf(definition: Definition, name: string, value: unknown): Cell {
  const column = definition.columns.get(name);
  try {
    if (typeof value === "string" && value.includes("\0")) throw new TypeError("it has a NUL character");
    if (typeof value !== "object" || value === null) return value as Cell;
    const origin = origins.get(value);
    const isUnchanged = origin !== undefined && isDeepStrictEqual(valueIn(definition, origin), value);
    if (isUnchanged && (column === undefined || column.oid === origin[0])) return origin;
    if (column === undefined) throw new TypeError("there is no such column");
    return [column.oid, textOf(value, column.type)];
  } catch (cause) {
    const message = `can't write ${described(name)} of ${definition.sql}: ${messageOf(cause)}`;
    throw new RingcacheError("FIELD_INVALID", message, { cause });
  }
}

/** The parameter that writes a cell. */
export function parameterOf(cell: Cell, { type }: Column): string | null {
  return cell === null ? null : typeof cell === "object" ? cell[1] : textOf(cell, type);
}

export function isJson(type: string): boolean {
  return type === "json" || type === "jsonb";
}

/** The text must suit both PostgreSQL and the parsers of `pg`, which read only PostgreSQL's output. */
function textOf(value: unknown, type: string): string {
  if (isJson(type)) return jsonOf(value);
  if (typeof value !== "object") return String(value);
  if (ArrayBuffer.isView(value))
    return `\\x${Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("hex")}`;
  if (types.isDate(value)) return dateTextOf(value, type);
  if (Array.isArray(value) && type.endsWith("[]")) return arrayOf(value, type.slice(0, -2));
  const fields = value as Fields;
  if (type === "interval") return intervalOf(fields as Record<string, number>);
  if (type === "point") return `(${fields.x},${fields.y})`;
  if (type === "circle") return `<(${fields.x},${fields.y}),${fields.radius}>`;
  if (typeof fields.toPostgres === "function") return String(fields.toPostgres(String));
  const json = typeof fields.toJSON === "function" ? fields.toJSON() : value;
  return typeof json === "string" ? json : jsonOf(json);
}

/** `jsonb` refuses half a surrogate pair, so it becomes U+FFFD, as in a text column. */
function jsonOf(value: unknown): string {
  return JSON.stringify(value).replace(/\\(?:\\|u0000|ud[89a-f]..)/g, (escaped) => {
    if (escaped === "\\u0000") throw new TypeError("it has a NUL character");
    return escaped === "\\\\" ? escaped : "\ufffd";
  });
}

function arrayOf(values: readonly unknown[], type: string): string {
  const elementOf = (value: unknown): string => {
    if (value === null || value === undefined) return "NULL";
    if (Array.isArray(value) && !isJson(type)) return arrayOf(value, type);
    return `"${textOf(value, type).replace(/["\\]/g, "\\$&")}"`;
  };
  return `{${Array.from(values, elementOf)}}`;
}

/** As in `pg`, a type without a time zone has the local time. */
function dateTextOf(date: ReturnType<typeof dateOf>, type: string): string {
  if (type !== "date" && type !== "timestamp without time zone")
    return date.toISOString().replace("T", " ").replace("Z", "+00");
  if (Number.isNaN(+date)) throw new RangeError("it is an invalid date");
  const day = `${String(date.getFullYear()).padStart(4, "0")}-${pad(date.getMonth() + 1)}-${pad(date.getDate())}`;
  const seconds = (date.getSeconds() + date.getMilliseconds() / 1_000).toFixed(3).padStart(6, "0");
  return type === "date" ? day : `${day} ${pad(date.getHours())}:${pad(date.getMinutes())}:${seconds}`;
}

function intervalOf(fields: Record<string, number>): string {
  const { years = 0, months = 0, days = 0, hours = 0, minutes = 0, seconds = 0, milliseconds = 0 } = fields;
  const total = (hours * 60 + minutes) * 60 + seconds + milliseconds / 1_000;
  const size = Math.abs(total);
  const time = `${pad(size / 3_600)}:${pad((size / 60) % 60)}:${(size % 60).toFixed(6).padStart(9, "0")}`;
  return `${years} years ${months} mons ${days} days ${total < 0 ? "-" : "+"}${time}`;
}

function pad(value: number): string {
  return String(Math.floor(value)).padStart(2, "0");
}
