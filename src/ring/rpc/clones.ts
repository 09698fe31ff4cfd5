/**
 * Structured clones of payloads and results. Unlike `structuredClone`, they accept whatever JSON accepts: `toJSON` is
 * applied, and functions and symbols are omitted.
 */
import { types } from "node:util";
import { deserialize, serialize } from "node:v8";
import { described, isPlainObject } from "../../config/options.ts";

type Fields = Record<string, unknown>;

/** What a value needs, cheapest first. `json` yields the same value as a clone, and `copy` a value that can be cloned. */
const Need = { json: 0, clone: 1, copy: 2 } as const;

type Bytes = ArrayBufferView | ArrayBuffer;

/** Returns JSON text if that is exact. `checkSize` gets the size of each binary value before it is copied. */
export function serializeClone(value: unknown, checkSize: (sizeBytes: number) => void): string | Buffer {
  const need = needOf(value, undefined);
  if (need === Need.json) return JSON.stringify(value);
  let hasBytes = false;
  const checked = (bytes: Bytes): Bytes => {
    checkSize(bytes.byteLength);
    hasBytes = true;
    return bytes;
  };
  const cloneable = need === Need.clone ? value : cloneableOf(value, checked);
  return serialize([cloneable, hasBytes]);
}

export function deserializeClone(message: Buffer): unknown {
  const [value, hasBytes] = deserialize(message) as [unknown, boolean];
  return hasBytes ? cloneableOf(value, withOwnBuffer) : value;
}

/** A deserialized typed array is a view of the whole message. */
function withOwnBuffer(bytes: Bytes): Bytes {
  if (Buffer.isBuffer(bytes)) return Buffer.from(bytes);
  if (types.isTypedArray(bytes)) return bytes.slice();
  if (!types.isDataView(bytes)) return bytes;
  return new DataView(bytes.buffer.slice(bytes.byteOffset, bytes.byteOffset + bytes.byteLength));
}

function needOf(value: unknown, given: Set<object> | undefined): number {
  if (typeof value === "string" || typeof value === "boolean" || value === null) return Need.json;
  if (typeof value === "number" && Number.isFinite(value) && !Object.is(value, -0)) return Need.json;
  if (typeof value !== "object") return isOmitted(value) ? Need.copy : Need.clone;
  const prototype: unknown = Object.getPrototypeOf(value);
  if ((prototype !== Object.prototype && prototype !== Array.prototype) || types.isProxy(value))
    return types.isDate(value) ? Need.clone : Need.copy;
  if (given?.has(value)) return Need.clone;
  const seen = (given ?? new Set()).add(value);
  let need: number = Need.json;
  for (const field of Array.isArray(value) ? value : Object.values(value))
    need = Math.max(need, needOf(field, seen));
  return need;
}

function cloneableOf(value: unknown, mapBytes: (bytes: Bytes) => Bytes): unknown {
  const copies = new Map<object, unknown>();
  const cloneable = (given: unknown, name: string, isInInstance: boolean, usesToJson = true): unknown => {
    if (typeof given !== "object" || given === null) return isOmitted(given) ? undefined : given;
    if (ArrayBuffer.isView(given) || types.isArrayBuffer(given)) return mapBytes(given);
    if (types.isDate(given)) return given;
    const { toJSON } = given as Fields;
    if (usesToJson && typeof toJSON === "function")
      return cloneable(toJSON.call(given, name), name, true, false);
    if (types.isRegExp(given) || types.isNativeError(given) || types.isBoxedPrimitive(given)) return given;
    const isData = Array.isArray(given) || isPlainObject(given) || types.isMap(given) || types.isSet(given);
    // A promise or a stream would arrive as `{}`. Within a class instance, it is as private as the methods.
    if (!isData && !isInInstance && Symbol.toStringTag in given && Object.keys(given).length === 0)
      throw new TypeError(`it contains ${described(given)}`);
    return (
      copies.get(given) ?? copyOf(given, copies, (field, at) => cloneable(field, at, isInInstance || !isData))
    );
  };
  return cloneable(value, "", false);
}

/** A copy is registered before its contents, which may refer to it. */
function copyOf(
  given: object,
  copies: Map<object, unknown>,
  cloneable: (value: unknown, name: string) => unknown,
): object {
  const registered = <T>(copy: T): T => copies.set(given, copy) && copy;
  if (types.isMap(given)) {
    const map = registered(new Map<unknown, unknown>());
    for (const [key, value] of given) map.set(cloneable(key, ""), cloneable(value, ""));
    return map;
  }
  if (types.isSet(given)) {
    const set = registered(new Set<unknown>());
    for (const value of given) set.add(cloneable(value, ""));
    return set;
  }
  // The spread makes `__proto__` a field like any other.
  const copy = registered(Array.isArray(given) ? given.slice() : { ...given }) as Fields;
  for (const [name, value] of Object.entries(copy)) {
    if (isOmitted(value)) delete copy[name];
    else if (typeof value === "object") copy[name] = cloneable(value, name);
  }
  return copy;
}

function isOmitted(value: unknown): boolean {
  return typeof value === "function" || typeof value === "symbol";
}
