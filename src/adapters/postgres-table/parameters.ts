/** The text that `pg` sends for a value, and the text that PostgreSQL returns for it afterwards. */
import { types } from "node:util";
import { dateOf } from "../../base/runtime.ts";
import type { Column, Definition } from "./definition.ts";
import { spellings } from "./keys.ts";

export function isJson(type: string): boolean {
  return type === "json" || type === "jsonb";
}

/** What `pg` sends for a parameter. Throws a TypeError where that would be garbage, or would lose the value's content. */
export function textOf({ prepareValue }: Definition, type: string, value: unknown): string | null {
  if (typeof value === "function" || typeof value === "symbol")
    throw new TypeError(`it is a ${typeof value}`);
  if (types.isDate(value) && Number.isNaN(+value)) throw new TypeError("it is an invalid date");
  // `pg` returns a JSON array as an array, but would send that as a PostgreSQL array.
  const sent = isJson(type) && Array.isArray(value) ? JSON.stringify(value) : prepareValue(value, 0);
  if (sent === null || sent === undefined) return null;
  if (typeof sent !== "string") {
    if (type !== "bytea") throw new TypeError("only a bytea column takes bytes");
    return `\\x${(sent as Buffer).toString("hex")}`;
  }
  if (sent.includes("\0")) throw new TypeError("it has a NUL character");
  if (typeof value === "object" && sent.includes("{}")) JSON.stringify(value, refuseEmptied);
  return sent.toWellFormed();
}

function refuseEmptied(_: string, value: unknown): unknown {
  if (typeof value === "bigint" || Object(value).toPostgres !== undefined) return undefined;
  if (types.isMap(value) || types.isSet(value) || types.isPromise(value))
    throw new TypeError("pg would turn a Map, a Set or a promise into {}");
  return value;
}

/**
 * Predicts the text that the column returns once it has been given `text`. Parsers read only that form, and a prediction also
 * shows that the column takes the value. Undefined if only PostgreSQL can tell. Throws a TypeError for JSON that `jsonb` can't hold.
 */
export function outputOf(column: Column, text: string, type: string = column.type): string | undefined {
  if (column.labels.includes(text) && !type.endsWith("[]")) return text;
  return Object.hasOwn(outputs, type) ? outputs[type]!(text, column.modifier) : undefined;
}

/** Like {@link outputOf}, for a column of an array type. */
export function arrayOutputOf(
  definition: Definition,
  column: Column,
  values: readonly unknown[],
): string | undefined {
  const type = column.type.slice(0, -2);
  const elements = Array.from(values, (value) => {
    if (Array.isArray(value)) return undefined;
    const text = textOf(definition, type, value);
    const output = text === null ? undefined : outputOf(column, text, type);
    if (output === undefined) return text === null ? "NULL" : undefined;
    return /^$|^null$|[{}",\\\s]/i.test(output) ? `"${output.replace(/["\\]/g, "\\$&")}"` : output;
  });
  return elements.includes(undefined) ? undefined : `{${elements}}`;
}

/** `modifier` is the type modifier, or -1. That of a length or of `numeric` includes a header of 4. */
type Output = (text: string, modifier: number) => string | undefined;

const ifMatches = (pattern: RegExp) => (text: string) => (pattern.test(text) ? text : undefined);
const asKey = (type: string) => (text: string) => spellings[type]!(text, Infinity);

const outputs: Readonly<Record<string, Output>> = {
  text: (text) => text,
  citext: (text) => text,
  "character varying": (text, modifier) => (modifier < 0 || text.length <= modifier - 4 ? text : undefined),
  bpchar: (text, modifier) => ([...text].length === modifier - 4 ? text : undefined),
  smallint: asKey("smallint"),
  integer: asKey("integer"),
  bigint: asKey("bigint"),
  uuid: (text) => (text.length === 36 ? asKey("uuid")(text) : undefined),
  boolean: (text) => (text === "true" || text === "false" ? text[0] : undefined),
  bytea: ifMatches(/^\\x(?:[\da-f]{2})*$/),
  numeric: numericOf,
  real: (text) => (/^-?[\d.]{1,6}$/.test(text) && `${Number(text)}` === text ? text : undefined),
  "double precision": (text) => (`${Number(text)}` === text ? text : undefined),
  json: (text) => jsonOf(text),
  jsonb: (text) => jsonOf(text, /\\u(?:0000|d[89a-f])/i.test(text) ? refuseUnstorable : undefined),
  date: (text) => asKey("date")(text) ?? timeOf(text, -1)?.slice(0, 10),
  "timestamp without time zone": (text, modifier) => timeOf(text, modifier)?.slice(0, 23),
  "timestamp with time zone": timeOf,
};

/** Decodes the modifier of `numeric`. A negative scale becomes a large one. */
export function digitsOf(modifier: number): { precision: number; scale: number } {
  return modifier < 0
    ? { precision: Infinity, scale: 0 }
    : { precision: (modifier - 4) >> 16, scale: (modifier - 4) & 0xffff };
}

function numericOf(text: string, modifier: number): string | undefined {
  const [, whole, fraction = ""] = /^-?(0|[1-9]\d{0,99})(?:\.(\d{1,99}))?$/.exec(text) ?? [];
  if (whole === undefined || Object.is(Number(text), -0)) return undefined;
  if (modifier < 0) return text;
  const { precision, scale } = digitsOf(modifier);
  if (fraction.length > scale || whole.length > precision - scale) return undefined;
  return text + (fraction === "" && scale > 0 ? "." : "") + "0".repeat(scale - fraction.length);
}

function jsonOf(text: string, check?: typeof refuseUnstorable): string | undefined {
  try {
    JSON.parse(text, check);
    return text;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

function refuseUnstorable(name: string, value: unknown): unknown {
  for (const text of [name, value])
    if (typeof text === "string" && (text.includes("\0") || !text.isWellFormed()))
      throw new TypeError("jsonb can't hold a NUL character or half a surrogate pair");
  return value;
}

/** For what `pg` sends for a date, and for its ISO form. The result keeps their offset and trailing zeros, unlike PostgreSQL's. */
function timeOf(text: string, precision: number): string | undefined {
  const [, local, offset] =
    /^([1-9][\d-]{9}T[\d:]{8}\.\d{3})(Z|[+-](?:0\d|1[0-4]):[0-5]\d)$/.exec(text) ?? [];
  if (local === undefined || (precision >= 0 && precision < 3)) return undefined;
  if (dateOf(`${local}Z`).toJSON() !== `${local}Z`) return undefined;
  return local.replace("T", " ") + (offset === "Z" ? "+00" : offset);
}
