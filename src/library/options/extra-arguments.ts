/** Refuses the arguments and elements that JavaScript would drop silently, such as a `ttl` in the wrong place. */
import { RingcacheError } from "../../base/errors.ts";
import { refuseExtra, requireIterable } from "../../config/options.ts";

interface Signatures<Name> {
  /** The most arguments that each method takes. */
  readonly counts: Readonly<Partial<Record<Name & string, number>>>;
  /** The methods that return no promise, and therefore throw. */
  readonly synchronous?: readonly Name[];
  /** The methods that may be a callback of `keys.map`. */
  readonly mappable?: readonly Name[];
}

/** Whether the arguments after a key are those that `keys.map(cache.get, cache)` passes. */
export function isFromMap(index: unknown, keys: unknown): boolean {
  return typeof index === "number" && Array.isArray(keys);
}

/** Makes the methods of a class call {@link refuseExtra}. */
export function refuseExtraArguments<T extends object>(
  prototype: T,
  { counts, synchronous = [], mappable = [] }: Signatures<keyof T>,
): void {
  for (const [name, count] of Object.entries(counts) as [keyof T & string, number][]) {
    const method = prototype[name] as (...args: unknown[]) => unknown;
    function checked(this: T, ...args: unknown[]): unknown {
      if (mappable.includes(name) && isFromMap(args[1], args[2])) return method.call(this, args[0]);
      try {
        if (args.length > count) refuseExtra(args.slice(count), name);
      } catch (error) {
        if (synchronous.includes(name)) throw error;
        return Promise.reject(error);
      }
      return method.apply(this, args);
    }
    Object.defineProperty(prototype, name, {
      value: Object.defineProperty(checked, "name", { value: name }),
    });
  }
}

/** An entry of `setMany` as an array. Throws OPTION_INVALID. */
export function pairOf<V>(entry: readonly [string, V]): readonly [string, V] {
  requireIterable(entry, "setMany", '[["user:1", value]]');
  const pair = Array.isArray(entry) ? entry : ([...entry] as const);
  if (pair.length <= 2) return pair;
  const message = `an entry of setMany must be [key, value], not ${pair.length} elements; options go in its second argument`;
  throw new RingcacheError("OPTION_INVALID", message);
}
