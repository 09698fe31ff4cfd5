/** Copies the data in a function's arguments, which the caller may change before the function runs. */
import { types } from "node:util";
import { dateOf } from "../../base/runtime.ts";
import { depthMax, hasMethods } from "./argument-digest.ts";
import { classFactsOf } from "./argument-form.ts";
import { bare, builtInOf } from "./built-ins.ts";

export class ArgumentCopy<Args extends unknown[]> {
  readonly args: Args;
  /** False if the copy shares an object with the caller, such as a database client. */
  isComplete = true;
  #copies: Map<object, object> | undefined;

  constructor(args: Args) {
    this.args = args.map((arg) => this.#copyOf(arg, 0)) as Args;
    this.#copies = undefined;
  }

  #copyOf(value: unknown, depth: number): unknown {
    if (typeof value !== "object" || value === null) return value;
    const type = builtInOf(value);
    if (type.startsWith("Temporal.")) return value;
    if (types.isUint8Array(value)) return Uint8Array.prototype.slice.call(value);
    this.#copies ??= new Map();
    const known = this.#copies.get(value);
    if (known !== undefined) return known;
    const copy = depth < depthMax && !types.isProxy(value) ? emptyCopyOf(value, type) : undefined;
    if (copy === undefined) {
      this.isComplete = false;
      return value;
    }
    this.#copies.set(value, Object.setPrototypeOf(copy, Object.getPrototypeOf(value)));
    this.#fill(copy, value, (part) => this.#copyOf(part, depth + 1));
    return copy;
  }

  #fill(copy: object, value: object, copyOf: (part: unknown) => unknown): void {
    if (Array.isArray(value)) {
      for (const element of value) (copy as unknown[]).push(copyOf(element));
      return;
    }
    if (types.isMap(value))
      for (const [key, member] of value) (copy as typeof value).set(copyOf(key), copyOf(member));
    if (types.isSet(value)) for (const member of value) (copy as typeof value).add(copyOf(member));
    for (const name of Reflect.ownKeys(value)) {
      const field = Object.getOwnPropertyDescriptor(value, name)!;
      if ("value" in field) field.value = copyOf(field.value);
      Object.defineProperty(copy, name, field);
    }
  }
}

/** Undefined for an object that isn't data. */
function emptyCopyOf(value: object, type: string): object | undefined {
  if (type === "Object" || type === bare) return {};
  if (type === "Array") return [];
  if (type === "URL") return new URL(value as URL);
  if (classFactsOf(Object.getPrototypeOf(value)).isOpaque) return undefined;
  if (Array.isArray(value)) return [];
  if (types.isDate(value)) return dateOf(value.getTime());
  if (types.isMap(value)) return new Map();
  if (types.isSet(value)) return new Set();
  if (types.isRegExp(value)) return new RegExp(value);
  return "toJSON" in value || !hasMethods(value) ? {} : undefined;
}
