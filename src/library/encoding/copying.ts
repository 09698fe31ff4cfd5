/** Deep-copies structured values for near-cache hits, which is several times faster than deserializing them. */
import { types } from "node:util";
import { dateOf } from "../../base/runtime.ts";
import { fieldBytes, objectBytes, stringBytes } from "./sharing.ts";

const dateBytes = 112;
/** Keeps the recursion far from the stack's limit. */
const depthMax = 32;

/**
 * The approximate size in memory of a deserialized value. Infinite unless it is a tree of objects, arrays, dates and
 * primitives, which is all that {@link deepCopy} preserves.
 */
export function copyableBytesOf(value: unknown, seen = new Set<object>(), depth = 0): number {
  if (typeof value === "string") return stringBytes + value.length;
  if (typeof value !== "object" || value === null) return typeof value === "bigint" ? 2 * fieldBytes : 0;
  if (seen.has(value) || depth > depthMax) return Infinity;
  seen.add(value);
  if (types.isDate(value)) return dateBytes;
  if (!(Array.isArray(value) ? hasOnlyElements(value) : isObject(value))) return Infinity;
  let sizeBytes = objectBytes;
  for (const field of Object.values(value)) sizeBytes += fieldBytes + copyableBytesOf(field, seen, depth + 1);
  return sizeBytes;
}

export function deepCopy<V>(value: V): V {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(deepCopy) as V;
  if (!isObject(value)) return dateOf(value.valueOf() as number) as V;
  const copy = { ...value };
  for (const name in copy) {
    const field = copy[name];
    if (typeof field === "object" && field !== null && Object.hasOwn(copy, name))
      copy[name] = deepCopy(field);
  }
  return copy;
}

function isObject(value: object): boolean {
  return Object.getPrototypeOf(value) === Object.prototype;
}

/** Whether the array has no holes and no named properties. `Object.keys` lists named properties last. */
function hasOnlyElements(array: unknown[]): boolean {
  const keys = Object.keys(array);
  return keys.length === array.length && (keys.at(-1) ?? "-1") === String(array.length - 1);
}
