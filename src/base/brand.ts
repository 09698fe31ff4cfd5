/**
 * Makes `instanceof` accept instances of the same class from another copy of the package. Where `require` cannot load
 * ES modules, a program that both requires and imports ringcache runs the CommonJS and the ESM build side by side.
 */
export function brand(type: abstract new (...args: never[]) => object, name: string): void {
  const mark = Symbol.for(`ringcache.${name}`);
  Object.defineProperty(type.prototype, mark, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // Subclasses inherit this method, and must not match every instance of their base class.
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value);
      return typeof value === "object" && value !== null && mark in value;
    },
  });
}
