/** The option `classes`: the classes whose instances the JSON serializer stores and restores. */
import { isDeepStrictEqual } from "node:util";
import { RingcacheError } from "../../base/errors.ts";
import { described, isPlainObject } from "../../config/options.ts";
import { isTransparent } from "./built-ins.ts";

/** Classes by the names under which their instances are stored, such as `{ User, Decimal }`. */
export type ClassesOption = Readonly<Record<string, { readonly prototype: object }>>;

export class ListedClass {
  readonly name: string;
  readonly prototype: object;
  readonly isTransparent: boolean;
  /** The names of the static fields that hold an instance. Code compares such constants by identity. */
  readonly constants: Map<object, string> = new Map();
  readonly #type: new (
    text: string,
  ) => Fields;

  constructor(name: string, type: { readonly prototype: object }) {
    const { prototype } = type;
    this.name = name;
    this.prototype = prototype;
    this.isTransparent = isTransparent(prototype);
    this.#type = type as never;
    for (const [field, { value }] of Object.entries(Object.getOwnPropertyDescriptors(type)))
      if (value && Object.getPrototypeOf(value) === prototype) this.constants.set(value, field);
  }

  /** The text of a value object such as a decimal, if the constructor makes an equal instance from it. */
  textOf(value: Fields): string | undefined {
    try {
      const text: unknown = value.toJSON?.();
      if (typeof text !== "string") return undefined;
      const copy = this.fromText(text);
      return isDeepStrictEqual(copy, value) && copy.toJSON!() === text ? text : undefined;
    } catch {
      return undefined;
    }
  }

  /** Undefined if this process's class lacks the constant. */
  constantNamed(field: string): object | undefined {
    return this.constants.entries().find(([, name]) => name === field)?.[0];
  }

  fromText(text: string): Fields {
    return new this.#type(text);
  }
}

interface Fields {
  toJSON?(): unknown;
}

export class Classes {
  static readonly none: Classes = new Classes({});
  readonly #byName = new Map<string, ListedClass>();
  readonly #byPrototype = new Map<object, ListedClass>();

  /** A list is refused, because a minifier may give a class's name to another class in the next build. Throws OPTION_INVALID. */
  constructor(option: ClassesOption) {
    if (!isPlainObject(option))
      refuse(`classes must be an object such as { User, Decimal }, not ${described(option)}`);
    for (const [name, type] of Object.entries(option)) {
      if (typeof type !== "function" || typeof Object(type).prototype !== "object")
        refuse(`classes.${name} must be a class, not ${described(type)}`);
      const listed = new ListedClass(name, type);
      this.#byName.set(name, listed);
      if (!this.#byPrototype.has(listed.prototype)) this.#byPrototype.set(listed.prototype, listed);
    }
  }

  of(value: object): ListedClass | undefined {
    return this.#byPrototype.get(Object.getPrototypeOf(value));
  }

  has(name: string): boolean {
    return this.#byName.has(name);
  }

  /** Throws VALUE_UNDECODABLE. */
  named(name: string): ListedClass {
    const listed = this.#byName.get(name);
    if (listed !== undefined) return listed;
    const message = `the value contains an instance of ${name}: read it with the option classes: { ${name} }`;
    throw new RingcacheError("VALUE_UNDECODABLE", message);
  }
}

const checked = new WeakMap<object, Classes>();

/** Namespaces are created often and inherit the option, so each is checked once. Throws OPTION_INVALID. */
export function classesFrom(option: ClassesOption | undefined): Classes {
  if (option === undefined) return Classes.none;
  const classes = checked.get(option) ?? new Classes(option);
  checked.set(option, classes);
  return classes;
}

function refuse(message: string): never {
  throw new RingcacheError("OPTION_INVALID", message);
}
