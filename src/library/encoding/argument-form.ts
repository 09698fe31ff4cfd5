/**
 * The *exact form* of a function's arguments: what the function could observe, but their digest omits. That is the order of
 * fields and members, undefined fields, classes, and the state behind a `toJSON`.
 */
import { hash } from "node:crypto";
import { types } from "node:util";
import { isIdList } from "./argument-digest.ts";
import {
  bare,
  builtInOf,
  classesOf,
  hasNamedFields,
  hasPrivateMembers,
  nativeBaseOf,
  sourceOf,
} from "./built-ins.ts";
import { temporalDetailOf } from "./type-restorer.ts";

type Fields = Record<string | symbol, unknown>;

/** The built-in classes whose state a form can show. */
const readable = ["Array", "Date", "Map", "Set", "RegExp", "Uint8Array", "URL"];
/** Limits the search of the objects behind one argument's `toJSON`, which may be circular or lead to a whole ORM. */
const stateObjectsMax = 500;

interface ClassFacts {
  /** Equal in all processes that have the same code. */
  readonly label: string;
  readonly isOpaque: boolean;
}

const classFacts = new WeakMap<object, ClassFacts>();

export function classFactsOf(prototype: object): ClassFacts {
  return classFacts.getOrInsertComputed(prototype, () => {
    const classes = classesOf(prototype);
    const base = nativeBaseOf(prototype);
    return {
      label: `${classes[0]?.name}@${hash("sha256", classes.map(sourceOf).join(), "base64url").slice(0, 8)}`,
      // An object that inherits from a plain one has no class of its own.
      isOpaque:
        classes[0]?.prototype !== prototype ||
        classes.some(hasPrivateMembers) ||
        (base !== undefined && !readable.includes(base)),
    };
  });
}

/** Thrown for an argument that could differ from another one with the same form. */
export class HiddenState extends Error {}

/** The forms of one function's arguments. They must have passed `textOf`, which refuses circular references. */
export class ArgumentForms {
  readonly #prototypes = new Map<string, object>();
  /** The number of objects that the search behind a `toJSON` may still visit. Infinity outside such a search. */
  #stateObjectsLeft = Infinity;

  /** Throws {@link HiddenState}. */
  of(value: unknown): string {
    this.#stateObjectsLeft = Infinity;
    return this.#formOf(value, false);
  }

  /** With `showsData`, the form also has the primitives, because the digest lacks them or their order. */
  #formOf(value: unknown, showsData: boolean): string {
    if (typeof value !== "object" || value === null) return primitiveFormOf(value, showsData);
    if (this.#stateObjectsLeft-- === 0) throw new HiddenState("an instance with a large or circular state");
    if (types.isProxy(value)) throw new HiddenState("a proxy");
    const type = builtInOf(value);
    if (type === "Array") return this.#elementsOf(value as unknown[], showsData);
    if (type.startsWith("Temporal."))
      return `${temporalDetailOf(value, type.slice(9))}(${showsData ? value : ""})`;
    if (type !== "Object" && type !== bare) return this.#instanceOf(value, type, showsData);
    if (typeof (value as Fields).toJSON === "function") throw new HiddenState("a plain object with toJSON");
    return (type === bare ? bare : "") + this.#fieldsOf(value as Fields, showsData);
  }

  #elementsOf(value: readonly unknown[], showsData: boolean): string {
    if (hasNamedFields(value) || (value.includes(undefined) && Object.values(value).length < value.length))
      throw new HiddenState("an array with holes or named fields");
    if (!showsData && isIdList(value)) return "[]";
    let form = `[${showsData ? value.length : ""}`;
    for (let i = 0; i < value.length; i++) {
      const element = this.#formOf(value[i], showsData);
      if (element !== "") form += `,${i}=${element}`;
    }
    return `${form}]`;
  }

  #fieldsOf(value: Fields, showsData: boolean): string {
    const isState = this.#stateObjectsLeft !== Infinity;
    const names = isState ? Reflect.ownKeys(value) : Object.keys(value);
    if (!isState && names.length !== Object.getOwnPropertyNames(value).length)
      throw new HiddenState("an object with a non-enumerable field");
    let form = "{";
    for (const name of names) {
      const text = String(name);
      const isData = Object.getOwnPropertyDescriptor(value, name)!.writable !== undefined;
      form += `,${text.length}${isData ? ":" : "="}${text}${this.#formOf(value[name], showsData)}`;
    }
    return `${form}}`;
  }

  #instanceOf(value: object, type: string, showsData: boolean): string {
    const label = type === "Buffer" || readable.includes(type) ? type : this.#labelOf(value);
    if (types.isUint8Array(value))
      return label + (showsData ? `(${hash("sha256", value, "base64url")})` : "");
    const content = this.#contentOf(value, showsData);
    // The digest has the fields of a plain class. Of any other class, it has only the content or the JSON.
    const isPlain = content === "" && !("toJSON" in value);
    return label + content + (isPlain ? this.#fieldsOf(value as Fields, showsData) : this.#stateOf(value));
  }

  /** Empty unless the value is or extends a built-in class. */
  #contentOf(value: object, showsData: boolean): string {
    if (types.isMap(value) || types.isSet(value)) return this.#elementsOf([...value], true);
    if (Array.isArray(value)) return "[]";
    if (types.isDate(value)) return `(${showsData ? value.getTime() : ""})`;
    if (types.isRegExp(value) || value instanceof URL)
      return `(${showsData ? JSON.stringify(`${value}`) : ""})`;
    return "";
  }

  #stateOf(value: object): string {
    const left = this.#stateObjectsLeft;
    if (left === Infinity) this.#stateObjectsLeft = stateObjectsMax;
    const form = this.#fieldsOf(value as Fields, true);
    if (left === Infinity) this.#stateObjectsLeft = left;
    return form;
  }

  #labelOf(value: object): string {
    const prototype: object = Object.getPrototypeOf(value);
    const { label, isOpaque } = classFactsOf(prototype);
    const name = label.split("@")[0];
    if (isOpaque) throw new HiddenState(`an instance of ${name}, whose fields don't show its state`);
    if (this.#prototypes.getOrInsert(label, prototype) === prototype) return label;
    throw new HiddenState(`an instance of ${name}, which has the same name and code as another class`);
  }
}

function primitiveFormOf(value: unknown, showsData: boolean): string {
  if (value === undefined) return "(undefined)";
  if (Object.is(value, -0)) return "(-0)";
  if (!showsData) return "";
  return `(${typeof value}${JSON.stringify(typeof value === "function" ? sourceOf(value) : String(value))})`;
}
