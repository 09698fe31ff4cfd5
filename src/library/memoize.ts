/** `memoize`: caches a function's results under keys that are derived from its arguments. */
import { RingcacheError } from "../base/errors.ts";
import { described, requireFunction, requireOptions } from "../config/options.ts";
import { digestOf } from "./encoding/argument-digest.ts";
import { ExactCodec } from "./encoding/exact-codec.ts";
import type { Factory } from "./loads/factory-call.ts";
import { type NamespaceOptions, namespaceScopeOf } from "./namespaces.ts";
import { type DefaultOptions, defaultNames, type LoadOptions } from "./options/load-options.ts";
import type { Scope, ScopeOptions } from "./requests/scope.ts";

export interface MemoizeOptions<Args extends unknown[]>
  extends Omit<DefaultOptions, "tags">,
    Pick<LoadOptions, "timeout">,
    Pick<NamespaceOptions<unknown>, "version"> {
  /** The namespace of the results, which identifies the function in all processes and releases. */
  readonly name: string;
  /** Selects the data from which the key is derived. Default: all arguments. */
  readonly key?: (...args: Args) => unknown;
  /** Tags for `invalidateTag`, or a function that returns the tags for a call's arguments. */
  readonly tags?: readonly string[] | ((...args: Args) => readonly string[]);
}

export interface Memoized<Args extends unknown[], T> {
  (...args: Args): Promise<T>;
  /** Removes the result of the call with these arguments, and returns whether there was one. */
  invalidate(...args: Args): Promise<boolean>;
  /** Removes the results of all calls. */
  clear(): Promise<void>;
}

/** The methods of `Cache` that `memoize` uses. */
interface Namespace {
  getOrSet(key: string, factory: Factory<unknown>, options: LoadOptions): Promise<unknown>;
  delete(key: string): Promise<boolean>;
  clear(): Promise<void>;
}

const optionNames = [...defaultNames, "name", "key", "timeout", "version"];

/** See `Cache.memoize`. */
export function memoize<Args extends unknown[], T>(
  parent: Scope<unknown>,
  cacheOf: (scope: ScopeOptions<unknown>) => Namespace,
  fn: (...args: Args) => T | PromiseLike<T>,
  options: MemoizeOptions<Args>,
): Memoized<Args, T> {
  requireFunction(fn, "fn");
  requireOptions(options, optionNames, "memoize", '{ name: "findUser", ttl: "10m" }');
  const { name, key, tags, timeout, version, ...defaults } = options;
  // Braces would form a hash tag, which puts all results in one partition.
  if (typeof name !== "string" || !/^[^{}]+$/.test(name))
    throw new RingcacheError(
      "OPTION_INVALID",
      `memoize needs a name without braces, such as "findUser", not ${described(name)}`,
    );
  if (key !== undefined) requireFunction(key, "key");
  const scope = namespaceScopeOf(parent, name, {
    defaults: {
      rethrow: true,
      ...defaults,
      ...(typeof tags !== "function" && tags !== undefined && { tags }),
    },
    ...(version !== undefined && { version }),
  });
  const results = cacheOf({ ...scope, codec: new ExactCodec(scope.codec.options) });
  const keyOf = (args: Args): string => {
    if (key === undefined) return digestOf(args.slice(0, args.findLastIndex((arg) => arg !== undefined) + 1));
    const selected = key(...args);
    // A forgotten `return` would give all calls the same result.
    if (selected === undefined)
      throw new RingcacheError("KEY_MISSING", `the key function of ${described(name)} returned undefined`);
    return digestOf(selected);
  };
  const call = async (...args: Args): Promise<T> => {
    const own = {
      ...(timeout !== undefined && { timeout }),
      ...(typeof tags === "function" && { tags: tags(...args) }),
    };
    return (await results.getOrSet(keyOf(args), () => fn(...args), own)) as T;
  };
  return Object.assign(call, {
    invalidate: async (...args: Args): Promise<boolean> => await results.delete(keyOf(args)),
    clear: (): Promise<void> => results.clear(),
  });
}
