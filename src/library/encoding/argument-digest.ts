/** Derives a key from a function's arguments. Equal data gives the same key in every process and release. */
import { hash } from "node:crypto";
import { types } from "node:util";
import { RingcacheError } from "../../base/errors.ts";

/** Bounds the recursion, and so also detects circular references. */
const depthMax = 200;

/** A SHA-256 in base64url, which has no braces that would form a hash tag. Throws KEY_INVALID. */
export function digestOf(value: unknown): string {
  return hash("sha256", textOf(value, 0), "base64url");
}

/** A canonical text, from which the value could be parsed again. Distinct values therefore never share one. */
function textOf(value: unknown, depth: number, fieldName = ""): string {
  if (typeof value === "string") return JSON.stringify(value);
  if (typeof value === "bigint") return `${value}n`;
  if (typeof value === "function" || typeof value === "symbol") throw refusal(`a ${typeof value}`);
  if (typeof value !== "object" || value === null) return String(value);
  if (depth === depthMax) throw refusal("a circular reference");
  const inner = (part: unknown): string => textOf(part, depth + 1);
  if (Array.isArray(value))
    return value.findIndex(isBeyondJson) === -1
      ? JSON.stringify(value)
      : `[${Array.from(value, inner).join()}]`;
  if (types.isDate(value)) return `Time(${value.getTime()})`;
  if (types.isRegExp(value)) return `RegExp(${inner(String(value))})`;
  if (types.isUint8Array(value)) return `Bytes(${hash("sha256", value, "base64url")})`;
  if (types.isMap(value) || types.isSet(value))
    return `${types.isMap(value) ? "Map" : "Set"}(${Array.from(value as Set<unknown>, inner)
      .sort()
      .join()})`;
  const { toJSON } = value as { toJSON?: unknown };
  if (typeof toJSON === "function") return inner(toJSON.call(value));
  requireVisibleState(value);
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  const texts = fields.map(([name, field]) => `${JSON.stringify(name)}:${textOf(field, depth + 1, name)}`);
  return `{${(isSortOrder(value, fieldName) ? texts : texts.sort()).join()}}`;
}

/** A list of IDs has the same text as JSON, which is much faster to produce. */
function isBeyondJson(value: unknown): boolean {
  return typeof value !== "string" && !Number.isFinite(value);
}

/** Whether the object lists sort columns, whose order matters: `{ name: "ASC" }` in SQL's ORMs, or `sort: { name: 1 }` in MongoDB. */
function isSortOrder(value: unknown, fieldName = ""): boolean {
  if (typeof value === "string") return /^(asc(ending)?|desc(ending)?|first|last)\b/i.test(value);
  if (typeof value !== "object" || value === null || Array.isArray(value)) return false;
  const parts = Object.values(value).filter((part) => part !== undefined);
  const isMongo = /^\$?sort$/.test(fieldName);
  return (
    parts.length > 0 && parts.every((part) => isSortOrder(part) || (isMongo && (part === 1 || part === -1)))
  );
}

/** An object with methods or accessors may have private state, so two that differ could look equal. */
function requireVisibleState(value: object): void {
  if (Object.getOwnPropertySymbols(value).length > 0) throw refusal("an object with symbols as keys");
  // `Object.prototype` is recognized by its position, because each realm has its own.
  for (
    let own = Object.getPrototypeOf(value);
    own && Object.getPrototypeOf(own);
    own = Object.getPrototypeOf(own)
  ) {
    if (Reflect.ownKeys(own).some((name) => name !== "constructor"))
      throw refusal(
        `an instance of ${value.constructor?.name || "a class"}, which has methods but no toJSON`,
      );
  }
}

function refusal(what: string): RingcacheError {
  return new RingcacheError(
    "KEY_INVALID",
    `a key can't be derived from ${what}: pass plain data, or select it with the option key of memoize`,
  );
}
