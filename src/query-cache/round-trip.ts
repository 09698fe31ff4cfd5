/** Checks that a result survives serialization. `isDeepStrictEqual` names no field, and fails across realms, as in Jest. */
import { isDeepStrictEqual, types } from "node:util";
import { messageOf } from "../base/errors.ts";
import type { Serializer } from "../library/encoding/serializers.ts";

/** Describes how serializing and deserializing would change the value. Undefined if it is preserved. */
export function alterationOf(value: unknown, serializer: Serializer<unknown>): string | undefined {
  if (value === undefined) return undefined;
  try {
    return differenceOf(
      value,
      serializer.decode(Buffer.from(serializer.encode(value))),
      "the result",
      new Set(),
    );
  } catch (error) {
    // Only the first line is kept, because V8's message quotes a function's whole source.
    const [reason] = messageOf(Object(error).cause ?? error).split("\n");
    return `a result of the type ${kindOf(value)} can't be serialized (${reason})`;
  }
}

function differenceOf(value: unknown, copy: unknown, field: string, seen: Set<unknown>): string | undefined {
  if (Object.is(value, copy) || seen.has(value)) return undefined;
  const before = kindOf(value);
  const after = kindOf(copy);
  if (before !== after) return `the serializer would change ${field} from ${before} to ${after}`;
  const changed = `the serializer would change ${field}`;
  if (typeof value !== "object" || !hasSamePrototypes(value!, copy!)) return changed;
  seen.add(value);
  const difference = differenceOf(internalValueOf(value!), internalValueOf(copy!), field, seen);
  if (difference !== undefined) return difference;
  // Listing a typed array's keys would create a string for each element.
  if (types.isTypedArray(value))
    return isDeepStrictEqual(value, value.subarray()) || isDeepStrictEqual(value, copy) ? undefined : changed;
  return differenceInFields(value as Fields, copy as Fields, field, seen);
}

type Fields = Readonly<Record<PropertyKey, unknown>>;

function differenceInFields(
  value: Fields,
  copy: Fields,
  field: string,
  seen: Set<unknown>,
): string | undefined {
  const keys = Reflect.ownKeys(value);
  for (const key of keys) {
    if (!Object.hasOwn(copy, key)) return `the serializer would change ${field} by dropping "${String(key)}"`;
    if (Object.is(value[key], copy[key])) continue;
    const name = Array.isArray(value) ? field : `the field "${String(key)}"`;
    const difference = differenceOf(value[key], copy[key], name, seen);
    if (difference !== undefined) return difference;
  }
  return Reflect.ownKeys(copy).length > keys.length
    ? `the serializer would change ${field} by adding fields`
    : undefined;
}

function kindOf(value: unknown): string {
  if (value === null) return "null";
  if (typeof value !== "object") return typeof value;
  const prototype = Object.getPrototypeOf(value);
  return prototype === null
    ? "an object without a prototype"
    : prototype.constructor?.name || "an unnamed class";
}

/** Compares the prototype chains by name, because each realm has its own built-in prototypes. */
function hasSamePrototypes(value: object, copy: object): boolean {
  const a = Object.getPrototypeOf(value);
  const b = Object.getPrototypeOf(copy);
  return a === b || (kindOf(value) === kindOf(copy) && hasSamePrototypes(a, b));
}

/** The internal value of a built-in object such as a Date, Map or buffer, which its properties don't show. */
function internalValueOf(value: object): unknown {
  if (Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype) return undefined;
  if (types.isDate(value) || types.isBoxedPrimitive(value)) return value.valueOf();
  if (types.isMap(value) || types.isSet(value)) return [...value];
  if (types.isRegExp(value)) return String(value);
  if (types.isAnyArrayBuffer(value)) return Buffer.from(value).toString("latin1");
  if (ArrayBuffer.isView(value))
    return Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("latin1");
  return undefined;
}
