/** Tells how an object is built: whether it has a built-in type, and whether its fields show all of its state. */
import { inspect, types } from "node:util";
import { dateOf } from "../../base/runtime.ts";

/** An object that inherits nothing, such as a result of `Object.groupBy`. */
export const bare = "Bare";

const names = new WeakMap<object, string>([
  [Buffer.prototype, "Buffer"],
  [URL.prototype, "URL"],
]);

/**
 * The name of the built-in type of which the value is a direct instance, such as "Object", "Map" or "Temporal.Instant".
 * Empty for any other object. Each realm has its own prototypes, so they are recognized by their constructors.
 */
export function builtInOf(value: object): string {
  const prototype: object | null = Object.getPrototypeOf(value);
  if (prototype === null) return bare;
  let name = names.get(prototype);
  if (name === undefined) {
    name = nameOf(value, prototype);
    names.set(prototype, name);
  }
  return name;
}

function nameOf(value: object, prototype: object): string {
  // Query-string parsers use such a prototype for speed.
  if (Object.getPrototypeOf(prototype) === null && Reflect.ownKeys(prototype).length === 0) return bare;
  // Fake timers replace the class, also for the dates that are restored.
  if (types.isDate(value) && prototype === Object.getPrototypeOf(dateOf(0))) return "Date";
  const type = constructorOf(prototype);
  if (type === undefined || !isNative(type)) return "";
  const tag = Reflect.get(prototype, Symbol.toStringTag);
  return typeof tag === "string" ? tag : type.name;
}

type Constructor = abstract new (...args: never[]) => unknown;

function constructorOf(prototype: object): Constructor | undefined {
  const type: unknown = Object.getOwnPropertyDescriptor(prototype, "constructor")?.value;
  return typeof type === "function" && type.prototype === prototype ? (type as Constructor) : undefined;
}

export function sourceOf(code: object): string {
  return Function.prototype.toString.call(code);
}

function isNative(type: Constructor): boolean {
  return sourceOf(type).endsWith("{ [native code] }");
}

/** The classes of an instance with this prototype, from its own up to and without `Object`. */
export function classesOf(prototype: object | null): Constructor[] {
  const parent: object | null = prototype && Object.getPrototypeOf(prototype);
  return parent === null ? [] : [constructorOf(prototype!) ?? [], classesOf(parent)].flat();
}

/** Whether a class declares private members, also in the forms to which TypeScript, esbuild, Babel and SWC compile them. */
export function hasPrivateMembers(type: Constructor): boolean {
  return /\.#[\p{ID_Start}_$]|class_?private_?field|__privateGet/iu.test(sourceOf(type));
}

/** The built-in class that an instance with this prototype has or extends, other than `Object`. */
export function nativeBaseOf(prototype: object): string | undefined {
  return classesOf(prototype).find(isNative)?.name;
}

/** Whether an instance consists of its fields, and has no state in private members or a built-in base class. */
export function isTransparent(prototype: object): boolean {
  return nativeBaseOf(prototype) === undefined && !classesOf(prototype).some(hasPrivateMembers);
}

const listedKeysMax = 64;
const withoutElements = { showHidden: true, maxArrayLength: 0, depth: 0, customInspect: false } as const;

/** Whether an array or another built-in object has any property of its own other than its elements and its length. */
export function hasNamedFields(value: object): boolean {
  const isArray = Array.isArray(value);
  if (!isArray && !types.isTypedArray(value))
    // Fake timers give each date its own, hidden `constructor`.
    return Reflect.ownKeys(value).some((key) => key !== "constructor" || Object.keys(value).length > 0);
  // Listing the keys creates a string for each element, and only `inspect` can skip them.
  if (value.length > listedKeysMax)
    return (
      inspect(value, withoutElements) !== inspect(isArray ? value.slice() : value.subarray(), withoutElements)
    );
  const keys = Reflect.ownKeys(value);
  return isArray ? keys.at(-1) !== "length" : keys.length > value.length;
}

/** The name of an object's class for messages. A tag survives bundling, which renames classes. */
export function classNameOf(value: object): string {
  const prototype: object = Object.getPrototypeOf(value) ?? value;
  const tag: unknown = Object.getOwnPropertyDescriptor(prototype, Symbol.toStringTag)?.value;
  return typeof tag === "string" ? tag : constructorOf(prototype)?.name || "an unnamed class";
}
