/** Converts a value to its JSON form and lists its types. Only what is known to come back unaltered is accepted. */
import { types } from "node:util";
import { described } from "../../config/options.ts";
import { bare, builtInOf, classNameOf, hasNamedFields, isTransparent } from "./built-ins.ts";
import type { Classes } from "./classes.ts";
import { isoTextOf } from "./iso-date.ts";
import { TypeListWriter, textOfLists, ValueType } from "./type-list.ts";
import { constantMark, temporalDetailOf, views } from "./type-restorer.ts";
import { requireValueSize } from "./value-size.ts";

type Fields = Record<string, unknown>;
/** Where a part of the value is: a field's name, an element's index, or "" for the whole. */
type Place = string | number;

/** Circular references are looked for only from this depth on, which costs ordinary values nothing. */
const circularFromDepth = 32;
const otherKept = new Set(["URL", "Map", "Set"]);
const temporalPrefix = "Temporal.";
const negativeZero = JSON.rawJSON("-0");
/** Unlike `Object.hasOwn`, V8 optimizes this away within a for-in loop. */
const hasOwn = Object.prototype.hasOwnProperty;
const { isProxy } = types;
/** Unlike `Object.getOwnPropertyDescriptor`, this allocates nothing. */
const getterOf: (this: object, place: Place) => unknown = Reflect.get(Object.prototype, "__lookupGetter__");

export class TypeRecorder {
  #first: TypeListWriter | undefined;
  #second: TypeListWriter | undefined;
  #position = 0;
  /** With two bytes for each position, this is a lower bound of the text's size. */
  #extraBytes = -1;
  #depth = 0;
  #ancestors: Set<object> | undefined;
  readonly #classes: Classes;
  readonly #listedBytesMax: number;

  constructor(classes: Classes, listedBytesMax: number) {
    this.#classes = classes;
    this.#listedBytesMax = listedBytesMax;
  }

  get lists(): string {
    return textOfLists(this.#first, this.#second);
  }

  /** Throws VALUE_TOO_LARGE unless this much more can fit. Call it before allocating in proportion to a part's size. */
  requireRoom(sizeBytes: number): void {
    requireValueSize(2 * this.#position + this.#extraBytes + sizeBytes);
  }

  /** Returns the JSON form, which shares the parts that need no change. */
  jsonOf(value: unknown, place: Place): unknown {
    if (typeof value === "object" && value !== null) return this.#objectOf(value, place);
    if (this.#countIfPrimitive(value)) return value;
    if (typeof value === "bigint") return this.#typed(ValueType.bigint, String(value));
    if (value === undefined) return this.#typed(ValueType.undefined, null);
    if (typeof value !== "number") refuse(place, described(value));
    if (value !== 0) return this.#typed(nonFiniteTypeOf(value), null);
    this.#position++;
    return negativeZero;
  }

  /** Returns whether JSON has the value as it is. */
  #countIfPrimitive(value: unknown): boolean {
    if (typeof value === "string") this.#extraBytes += value.length;
    else if (typeof value === "number") {
      if (Number.isInteger(value)) {
        if (value === 0 && 1 / value < 0) return false;
      } else if (Number.isFinite(value)) this.#extraBytes += 2;
      else return false;
    } else if (typeof value !== "boolean" && value !== null) return false;
    this.#position++;
    return true;
  }

  /** Lists the type of the next value. The types that format 1 lacks go into the second list, which its readers skip. */
  #list(type: ValueType, detail?: string, isSkippable = type > ValueType.negativeInfinity): void {
    if (isSkippable) this.#second ??= new TypeListWriter();
    else this.#first ??= new TypeListWriter();
    (isSkippable ? this.#second : this.#first)!.add(this.#position + 1, type, detail);
  }

  #typed<T>(type: ValueType, json: T, detail?: string): T {
    this.#list(type, detail);
    this.#position++;
    if (typeof json === "string") this.#extraBytes += json.length;
    return json;
  }

  #objectOf(value: object, place: Place): unknown {
    this.requireRoom(0);
    if (isProxy(value)) refuse(place, "a proxy");
    if (++this.#depth > circularFromDepth) {
      this.#ancestors ??= new Set();
      if (this.#ancestors.has(value))
        throw new TypeError('a circular reference needs serializer: "structured"');
      this.#ancestors.add(value);
    }
    // These tests are faster than reading the prototype. `#fieldsOf` notices an object that inherits from a plain one.
    const type = value.constructor;
    let json: unknown;
    if (type === Object) json = this.#fieldsOf(value as Fields, place, true);
    else if (type === Array && Array.isArray(value)) json = this.#arrayOf(value, place);
    else json = this.#otherOf(value, place);
    if (this.#depth-- > circularFromDepth) this.#ancestors!.delete(value);
    return json;
  }

  #otherOf(value: object, place: Place): unknown {
    const type = builtInOf(value);
    if (type === "Array") return this.#arrayOf(value as unknown[], place);
    if (type === "Object") return this.#fieldsOf(value as Fields, place);
    if (type === bare) {
      this.#list(ValueType.bare);
      return this.#fieldsOf(value as Fields, place);
    }
    const isBytes = type === "Buffer" || type === "ArrayBuffer" || views.has(type);
    if (
      !(
        isBytes ||
        (types.isDate(value) && type === "Date") ||
        otherKept.has(type) ||
        type.startsWith(temporalPrefix)
      )
    )
      return this.#instanceOf(value, place);
    if (hasNamedFields(value)) refuse(place, `${described(value)} with fields of its own`);
    if (isBytes) return this.#bytesOf(value, type);
    if (types.isDate(value)) return this.#typed(ValueType.date, isoTextOf(value));
    if (type === "URL") return this.#typed(ValueType.url, String(value));
    if (type.startsWith(temporalPrefix)) {
      const detail = temporalDetailOf(value, type.slice(temporalPrefix.length));
      return this.#typed(ValueType.temporal, String(value), detail);
    }
    const members = value as Set<unknown>;
    this.requireRoom((type === "Map" ? 6 : 2) * members.size);
    this.#list(type === "Map" ? ValueType.map : ValueType.set);
    return this.#elementsOf([...members]);
  }

  #bytesOf(value: object, type: string): unknown {
    const bytes = ArrayBuffer.isView(value)
      ? Buffer.from(value.buffer, value.byteOffset, value.byteLength)
      : Buffer.from(value as ArrayBuffer);
    this.#extraBytes += bytes.length;
    this.requireRoom(0);
    const data = bytes.length > this.#listedBytesMax ? bytes.toString("base64") : bytes.toJSON().data;
    return this.#typed(ValueType.bytes, { type, data });
  }

  #instanceOf(value: object, place: Place): unknown {
    const listed = this.#classes.of(value);
    if (listed === undefined || !listed.isTransparent || !hasFields(value))
      refuseInstance(value, place, this.#classes);
    const constant = listed.constants.get(value);
    const detail = constant === undefined ? listed.name : listed.name + constantMark + constant;
    const text = listed.textOf(value);
    if (text !== undefined) return this.#typed(ValueType.instance, text, detail);
    // A reader that skipped the type would expose the fields that `toJSON` hides.
    this.#list(ValueType.instance, detail, !("toJSON" in value));
    const json = this.#fieldsOf(value as Fields, place);
    return json === value ? { ...json } : json;
  }

  #fieldsOf(value: Fields, place: Place, mayInherit = false): Fields {
    if (mayInherit && Object.getPrototypeOf(value) !== Object.prototype)
      refuse(place, "an object that inherits from another");
    if (Object.getOwnPropertySymbols(value).length > 0) refuse(place, "an object with a symbol as a key");
    let unseenCount = Object.getOwnPropertyNames(value).length;
    this.#position++;
    let json = value;
    for (const name in value) {
      if (!hasOwn.call(value, name)) continue;
      unseenCount--;
      const given = dataOf(value, name);
      this.#extraBytes += name.length;
      if (this.#countIfPrimitive(given)) continue;
      const field = this.jsonOf(given, name);
      if (field === given) continue;
      if (json === value) json = { ...value };
      json[name] = field;
    }
    if (unseenCount !== 0) refuse(place, "an object with a non-enumerable field");
    return json;
  }

  #arrayOf(value: unknown[], place: Place): unknown[] {
    this.requireRoom(2 * value.length);
    if (hasNamedFields(value)) refuse(place, "an array with named fields: copy it with [...rows]");
    return this.#elementsOf(value);
  }

  #elementsOf(value: unknown[]): unknown[] {
    this.#position++;
    let json = value;
    for (let i = 0; i < value.length; i++) {
      const given = dataOf(value, i);
      if (this.#countIfPrimitive(given)) continue;
      const element = this.jsonOf(given, i);
      if (element === given) continue;
      if (json === value) json = Array.from(value);
      json[i] = element;
    }
    return json;
  }
}

/** Reads a field or an element, unless it is an accessor. */
function dataOf(holder: object, place: Place): unknown {
  if (getterOf.call(holder, place) !== undefined) refuse(place, "a getter or setter");
  const value = (holder as Fields)[place];
  if (value !== undefined) return value;
  const descriptor = Object.getOwnPropertyDescriptor(holder, place);
  if (descriptor?.writable === undefined)
    refuse(place, descriptor ? "a getter or setter" : "missing from its array");
  return value;
}

function hasFields(value: object): boolean {
  for (const name in value) if (hasOwn.call(value, name)) return true;
  return false;
}

function nonFiniteTypeOf(value: number): ValueType {
  if (Number.isNaN(value)) return ValueType.nan;
  return value > 0 ? ValueType.infinity : ValueType.negativeInfinity;
}

function refuseInstance(value: object, place: Place, classes: Classes): never {
  if (typeof (value as Fields).then === "function") refuse(place, "a promise, which needs await");
  const name = classNameOf(value);
  if (Array.isArray(value)) refuse(place, `an instance of ${name}: copy it with [...rows]`);
  if (builtInOf(value) !== "") refuse(place, described(value));
  const converter = ["toObject", "toJSON"].find((method) => method in value);
  const convert = `convert it to plain data${converter === undefined ? "" : `, as with ${converter}()`}`;
  if (!isTransparent(Object.getPrototypeOf(value)) || !hasFields(value))
    refuse(place, `an instance of ${name}, whose fields don't show its state: ${convert}`);
  if (classes.has(name))
    refuse(place, `an instance of another ${name} than the listed one: list this class, or ${convert}`);
  // The documents of Mongoose and the models of Sequelize lead to their library's whole state.
  const isListable = /^\S+$/.test(name) && !("$__" in value || "dataValues" in value);
  refuse(
    place,
    `an instance of ${name}: ${isListable ? `add the option classes: { ${name} }, or ` : ""}${convert}`,
  );
}

function refuse(place: Place, what: string): never {
  const where =
    place === "" ? "it" : typeof place === "number" ? "an element" : `the field ${described(place)}`;
  throw new TypeError(`${where} is ${what}`);
}
