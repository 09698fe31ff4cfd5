/** Derives a key from a function's arguments. Equal data gives the same key in every process and release. */
import { hash } from "node:crypto";
import { types } from "node:util";
import { RingcacheError } from "../../base/errors.ts";
import { builtInOf } from "./built-ins.ts";

/** Bounds the recursion, and so also detects circular references. */
export const depthMax = 200;

/** Throws KEY_INVALID. */
export function digestOf(value: unknown): string {
  return hashOf(textOf(value));
}

/** A SHA-256 in base64url, which has no braces that would form a hash tag. */
export function hashOf(text: string): string {
  return hash("sha256", text, "base64url");
}

/** A canonical text of the value's data. `argument-form.ts` has what it omits. Throws KEY_INVALID. */
export function textOf(value: unknown, depth = 0, fieldName = ""): string {
  if (typeof value === "string") return JSON.stringify(value);
  if (typeof value === "bigint") return `${value}n`;
  if (typeof value === "function" || typeof value === "symbol") throw refusal(`a ${typeof value}`);
  if (typeof value !== "object" || value === null) return String(value);
  if (depth === depthMax) throw refusal("a circular reference");
  const inner = (part: unknown): string => textOf(part, depth + 1);
  if (Array.isArray(value)) return listTextOf(value, depth);
  if (builtInOf(value) === "Object" && !("toJSON" in value)) return fieldsTextOf(value, depth, fieldName);
  if (types.isDate(value)) return `Time(${value.getTime()})`;
  if (types.isRegExp(value)) return `RegExp(${inner(String(value))})`;
  if (types.isUint8Array(value)) return `Bytes(${hash("sha256", value, "base64url")})`;
  if (types.isMap(value) || types.isSet(value))
    return `${types.isMap(value) ? "Map" : "Set"}(${Array.from(value as Set<unknown>, inner)
      .sort()
      .join()})`;
  const { toJSON } = value as { toJSON?: unknown };
  if (typeof toJSON === "function") return inner(toJSON.call(value));
  // An object with methods or accessors may have private state, so two that differ could look equal.
  if (hasMethods(value))
    throw refusal(`an instance of ${value.constructor?.name || "a class"}, which has methods but no toJSON`);
  return fieldsTextOf(value, depth, fieldName);
}

/** Whether the list has only strings and finite positive numbers. */
export function isIdList(list: readonly unknown[]): boolean {
  const { length } = list;
  for (let i = 0; i < length; i++) {
    const id = list[i];
    if (typeof id === "number" ? !(id > 0 && id < Infinity) : typeof id !== "string") return false;
  }
  return true;
}

function listTextOf(list: readonly unknown[], depth: number): string {
  // A list of IDs has the same text as JSON, which is much faster to produce.
  if (isIdList(list)) return JSON.stringify(list);
  let text = "[";
  for (let i = 0; i < list.length; i++) text += (i === 0 ? "" : ",") + textOf(list[i], depth + 1);
  return `${text}]`;
}

function fieldsTextOf(value: object, depth: number, fieldName: string): string {
  if (Object.getOwnPropertySymbols(value).length > 0) throw refusal("an object with symbols as keys");
  const fields = Object.keys(value).map((name) => ({ name, quoted: JSON.stringify(name) }));
  if (fields.length > 1 && !isSortOrder(value, fieldName))
    fields.sort((a, b) => (a.quoted < b.quoted ? -1 : 1));
  // Sorting or joining the fields' texts would copy them.
  let text = "";
  for (const { name, quoted } of fields) {
    const field: unknown = Reflect.get(value, name);
    if (field !== undefined) text += `${text && ","}${quoted}:${textOf(field, depth + 1, name)}`;
  }
  return `{${text}}`;
}

/** Whether the object lists sort columns, whose order matters: `{ name: "ASC" }` in SQL's ORMs, or `sort: { name: 1 }` in MongoDB. */
function isSortOrder(value: unknown, fieldName = ""): boolean {
  if (typeof value === "string") return /^(asc(ending)?|desc(ending)?|first|last)\b/i.test(value);
  if (typeof value !== "object" || value === null || Array.isArray(value)) return false;
  const isMongo = fieldName === "sort" || fieldName === "$sort";
  let directions = 0;
  for (const part of Object.values(value)) {
    if (part === undefined) continue;
    if (!isSortOrder(part) && !(isMongo && (part === 1 || part === -1))) return false;
    directions++;
  }
  return directions > 0;
}

export function hasMethods(value: object): boolean {
  // `Object.prototype` is recognized by its position, because each realm has its own.
  for (
    let own = Object.getPrototypeOf(value);
    own && Object.getPrototypeOf(own);
    own = Object.getPrototypeOf(own)
  ) {
    if (Reflect.ownKeys(own).some((name) => name !== "constructor")) return true;
  }
  return false;
}

function refusal(what: string): RingcacheError {
  return new RingcacheError(
    "KEY_INVALID",
    `a key can't be derived from ${what}: pass plain data, or select it with the option key of memoize`,
  );
}
