/**
 * JSON that preserves dates, bytes, BigInts, maps, sets and non-finite numbers. The text has a JSON form of each, and
 * `type-list.ts` records their types. A value without them has the text of `JSON.stringify`.
 */
import { types } from "node:util";
import { dateOf } from "../../base/runtime.ts";
import { described, isPlainObject } from "../../config/options.ts";
import { hasTypeList, TypeListReader, TypeListWriter, ValueType } from "./type-list.ts";
import { requireValueSize } from "./value-size.ts";

type Fields = Record<string, unknown>;

/** Up to this size, bytes have the form that `JSON.stringify` gives a Buffer. Larger ones are in base64. */
const listedBytesMax = 1_024;
/** Circular references are looked for only from this depth on, which costs ordinary values nothing. */
const circularFromDepth = 32;
const views = [
  ...[Uint8Array, Uint8ClampedArray, Uint16Array, Uint32Array, BigUint64Array, Float32Array, Float64Array],
  ...[Int8Array, Int16Array, Int32Array, BigInt64Array, DataView],
] as readonly (new (
  buffer: ArrayBuffer,
) => object)[];
/** Unlike `Object.hasOwn`, V8 optimizes this away within a for-in loop. */
const hasOwn = Object.prototype.hasOwnProperty;

/** Throws VALUE_TOO_LARGE, a TypeError for a value that would be lost, and whatever a getter or `toJSON` throws. */
export function stringifyTyped(value: unknown, listsAllBytes = false): string {
  const recorder = new TypeRecorder(listsAllBytes ? Infinity : listedBytesMax);
  const json = value === undefined ? undefined : recorder.jsonOf(value, "", false);
  if (json === undefined) throw new TypeError("it is undefined");
  recorder.requireRoom(0);
  return JSON.stringify(json) + recorder.list.text;
}

/** Throws if the text isn't JSON, or doesn't match its type list. */
export function parseTyped(text: string): unknown {
  const json: unknown = JSON.parse(text);
  return hasTypeList(text) ? new TypeRestorer(text).valueOf(json) : json;
}

class TypeRecorder {
  readonly list = new TypeListWriter();
  #position = 0;
  /** With two bytes for each position, this is a lower bound of the text's size. */
  #extraBytes = -1;
  #depth = 0;
  #ancestors: Set<object> | undefined;
  readonly #listedBytesMax: number;

  constructor(listedBytesMax: number) {
    this.#listedBytesMax = listedBytesMax;
  }

  /** Throws VALUE_TOO_LARGE unless this much more can fit. Call it before allocating in proportion to a part's size. */
  requireRoom(sizeBytes: number): void {
    requireValueSize(2 * this.#position + this.#extraBytes + sizeBytes);
  }

  /**
   * Returns the JSON form, which shares the parts that need no change. Undefined means that a field is omitted. Within a
   * class instance, functions and symbols are omitted like its methods.
   */
  jsonOf(value: unknown, field: string | number, isInInstance: boolean, usesToJson = true): unknown {
    if (typeof value === "object" && value !== null) {
      const { toJSON } = value as Fields;
      if (usesToJson && typeof toJSON === "function" && !types.isDate(value) && !ArrayBuffer.isView(value))
        return this.jsonOf(toJSON.call(value, String(field)), field, true, false);
      return this.#objectOf(value, field, isInInstance);
    }
    if (typeof value === "bigint") return this.#typed(ValueType.bigint, String(value));
    if (typeof value === "number" && !Number.isFinite(value))
      return this.#typed(nonFiniteTypeOf(value), null);
    if (typeof value === "function" || typeof value === "symbol")
      return isInInstance ? undefined : refuse(value, field);
    if (value !== undefined) this.#countIfPrimitive(value);
    return value;
  }

  /** Returns whether JSON has the value as it is. */
  #countIfPrimitive(value: unknown): boolean {
    if (typeof value === "string") this.#extraBytes += value.length;
    else if (typeof value === "number") {
      if (!Number.isFinite(value)) return false;
      if (!Number.isInteger(value)) this.#extraBytes += 2;
    } else if (typeof value !== "boolean" && value !== null) return false;
    this.#position++;
    return true;
  }

  #typed<T>(type: ValueType, json: T): T {
    this.list.add(++this.#position, type);
    if (typeof json === "string") this.#extraBytes += json.length;
    return json;
  }

  #objectOf(value: object, field: string | number, isInInstance: boolean): unknown {
    this.requireRoom(0);
    if (++this.#depth > circularFromDepth) {
      this.#ancestors ??= new Set();
      if (this.#ancestors.has(value))
        throw new TypeError('a circular reference needs serializer: "structured"');
      this.#ancestors.add(value);
    }
    let json: unknown;
    if (Array.isArray(value)) json = this.#elementsOf(value, isInInstance);
    else if (value.constructor === Object && !(Symbol.toStringTag in value))
      json = this.#fieldsOf(value as Fields, isInInstance);
    else json = this.#instanceOf(value, field, isInInstance);
    if (this.#depth-- > circularFromDepth) this.#ancestors!.delete(value);
    return json;
  }

  #instanceOf(value: object, field: string | number, isInInstance: boolean): unknown {
    if (types.isDate(value))
      return this.#typed(ValueType.date, Number.isNaN(+value) ? null : value.toISOString());
    if (types.isMap(value) || types.isSet(value)) {
      this.requireRoom((types.isMap(value) ? 6 : 2) * value.size);
      this.list.add(this.#position + 1, types.isMap(value) ? ValueType.map : ValueType.set);
      return this.#elementsOf([...value], isInInstance);
    }
    const type = Buffer.isBuffer(value) ? "Buffer" : Object.prototype.toString.call(value).slice(8, -1);
    if (type === "Buffer" || type === "ArrayBuffer" || views.some(({ name }) => name === type)) {
      const bytes = ArrayBuffer.isView(value)
        ? Buffer.from(value.buffer, value.byteOffset, value.byteLength)
        : Buffer.from(value as ArrayBuffer);
      this.#extraBytes += bytes.length;
      this.requireRoom(0);
      const data = bytes.length > this.#listedBytesMax ? bytes.toString("base64") : bytes.toJSON().data;
      return this.#typed(ValueType.bytes, { type, data });
    }
    // Other built-in types have no fields, and an object with `then` is a promise or a query that wasn't awaited.
    if (type !== "Object" || typeof (value as Fields).then === "function") refuse(value, field);
    return this.#fieldsOf({ ...value }, isInInstance || !isPlainObject(value));
  }

  #fieldsOf(value: Fields, isInInstance: boolean): Fields {
    this.#position++;
    let json = value;
    for (const name in value) {
      if (!hasOwn.call(value, name)) continue;
      const given = value[name];
      if (this.#countIfPrimitive(given)) {
        this.#extraBytes += name.length;
        continue;
      }
      const field = this.jsonOf(given, name, isInInstance);
      if (field !== undefined) this.#extraBytes += name.length;
      if (field === given) continue;
      if (json === value) json = { ...value };
      json[name] = field;
    }
    return json;
  }

  #elementsOf(value: unknown[], isInInstance: boolean): unknown[] {
    this.requireRoom(2 * value.length);
    this.#position++;
    let json = value;
    for (let i = 0; i < value.length; i++) {
      const given = value[i];
      if (this.#countIfPrimitive(given)) continue;
      let element = this.jsonOf(given, i, isInInstance);
      if (element === undefined) element = this.#typed(ValueType.undefined, null);
      if (element === given) continue;
      if (json === value) json = Array.from(value);
      json[i] = element;
    }
    return json;
  }
}

function nonFiniteTypeOf(value: number): ValueType {
  if (Number.isNaN(value)) return ValueType.nan;
  return value > 0 ? ValueType.infinity : ValueType.negativeInfinity;
}

function refuse(value: unknown, field: string | number): never {
  const isPromise = typeof Object(value).then === "function";
  const where =
    field === "" ? "it" : typeof field === "number" ? "an element" : `the field ${described(field)}`;
  throw new TypeError(`${where} is ${isPromise ? "a promise, which needs await" : described(value)}`);
}

class TypeRestorer {
  readonly #list: TypeListReader;
  #position = 0;

  constructor(text: string) {
    this.#list = new TypeListReader(text);
  }

  /** Restores the types in place. */
  valueOf(json: unknown): unknown {
    const list = this.#list;
    const type = ++this.#position === list.position ? list.type : undefined;
    if (type !== undefined) list.next();
    if (Array.isArray(json)) {
      for (let i = 0; i < json.length && list.position !== Infinity; i++) json[i] = this.valueOf(json[i]);
    } else if (typeof json === "object" && type === undefined) this.#restoreFields(json as Fields);
    return type === undefined ? json : restored(json, type);
  }

  #restoreFields(json: Fields): void {
    for (const name in json) {
      if (!hasOwn.call(json, name)) continue;
      const given = json[name];
      const value = this.valueOf(given);
      if (value !== given) json[name] = value;
    }
  }
}

function restored(json: unknown, type: number): unknown {
  switch (type) {
    case ValueType.date:
      return dateOf((json as string | null) ?? Number.NaN);
    case ValueType.bigint:
      return BigInt(json as string);
    case ValueType.bytes:
      return bytesOf(json as { type: string; data: string });
    case ValueType.map:
      return new Map(json as [unknown, unknown][]);
    case ValueType.set:
      return new Set(json as unknown[]);
    case ValueType.undefined:
      return undefined;
    case ValueType.nan:
      return Number.NaN;
    case ValueType.infinity:
      return Infinity;
    case ValueType.negativeInfinity:
      return -Infinity;
    default:
      throw new TypeError("unknown value type");
  }
}

function bytesOf({ type, data }: { type: string; data: string }): object {
  if (typeof data !== "string" && !Array.isArray(data)) throw new TypeError("invalid bytes");
  // The encoding is ignored if `data` is a list.
  const bytes = Buffer.from(data, "base64");
  if (type === "Buffer") return bytes;
  const { buffer } = new Uint8Array(bytes);
  return type === "ArrayBuffer" ? buffer : new (views.find(({ name }) => name === type)!)(buffer);
}
