/** Formats a value as text that suits both PostgreSQL and the parsers of `pg`, which read only PostgreSQL's output. */
import { types } from "node:util";
import type { dateOf } from "../../base/runtime.ts";

/** Throws a TypeError for a value that PostgreSQL would never accept. */
export function textOf(value: unknown, type: string): string {
  if (typeof value === "function" || typeof value === "symbol")
    throw new TypeError(`it is a ${typeof value}`);
  if (
    /^(smallint|integer|bigint)$/.test(type) &&
    typeof value !== "object" &&
    !/^\s*[+-]?\d+\s*$/.test(`${value}`)
  )
    throw new TypeError("it is no integer");
  if (isJson(type) && typeof value !== "bigint") return jsonOf(value);
  if (typeof value === "string" && value.includes("\0")) refuseNul();
  if (typeof value !== "object") return Object.is(value, -0) ? "-0" : String(value);
  if (ArrayBuffer.isView(value))
    return `\\x${Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("hex")}`;
  if (types.isDate(value)) return dateTextOf(value, type);
  if (Array.isArray(value) && type.endsWith("[]")) return arrayOf(value, type.slice(0, -2));
  return objectOf(value as Record<string, unknown>, type);
}

export function isJson(type: string): boolean {
  return type === "json" || type === "jsonb";
}

function objectOf(fields: Record<string, unknown>, type: string): string {
  if (type === "interval") return intervalOf(fields as Record<string, number>);
  if (type === "point") return `(${fields.x},${fields.y})`;
  if (type === "circle") return `<(${fields.x},${fields.y}),${fields.radius}>`;
  if (typeof fields.toPostgres === "function") return String(fields.toPostgres(String));
  const json = typeof fields.toJSON === "function" ? fields.toJSON() : fields;
  return typeof json === "string" ? textOf(json, type) : jsonOf(json);
}

/** `jsonb` refuses half a surrogate pair, so it becomes U+FFFD, as in a text column. */
function jsonOf(value: unknown): string {
  const json = JSON.stringify(value);
  if (json.includes("{}")) JSON.stringify(value, refuseEmptied);
  return json.replace(/\\(?:\\|u0000|ud[89a-f]..)/g, (escaped) => {
    if (escaped === "\\u0000") refuseNul();
    return escaped === "\\\\" ? escaped : "\ufffd";
  });
}

function refuseEmptied(_: string, value: unknown): unknown {
  if (types.isMap(value) || types.isSet(value) || types.isPromise(value))
    throw new TypeError("JSON would turn a Map, a Set or a promise into {}");
  return value;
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
  if (Number.isNaN(+date)) throw new TypeError("it is an invalid date");
  const zone = type === "date" || type === "timestamp without time zone" ? "" : "UTC";
  const [year, month, day, hours, minutes, seconds, ms] = dateFields.map((name) =>
    date[`get${zone}${name}`](),
  );
  const time = ` ${pad(hours!)}:${pad(minutes!)}:${pad(seconds!)}.${pad(ms!, 3)}${zone && "+00"}`;
  const [yearOfEra, era] = year! > 0 ? [year!, ""] : [1 - year!, " BC"];
  return `${pad(yearOfEra, 4)}-${pad(month! + 1)}-${pad(day!)}${type === "date" ? "" : time}${era}`;
}

const dateFields = ["FullYear", "Month", "Date", "Hours", "Minutes", "Seconds", "Milliseconds"] as const;

function intervalOf(fields: Record<string, number>): string {
  const { years = 0, months = 0, days = 0, ...clock } = fields;
  const { hours = 0, minutes = 0, seconds = 0, milliseconds = 0, ...others } = clock;
  for (const name in others) throw new TypeError(`an interval has no field ${name}`);
  const total = (hours * 60 + minutes) * 60 + seconds + milliseconds / 1_000;
  const size = Math.abs(total);
  const time = `${pad(size / 3_600)}:${pad((size / 60) % 60)}:${(size % 60).toFixed(6).padStart(9, "0")}`;
  return `${years} years ${months} mons ${days} days ${total < 0 ? "-" : "+"}${time}`;
}

function pad(value: number, digits = 2): string {
  return String(Math.floor(value)).padStart(digits, "0");
}

function refuseNul(): never {
  throw new TypeError("it has a NUL character");
}
