/**
 * `memoize`: caches a function's results under keys that are derived from its arguments. The key ignores details such as the
 * order of fields, so that `invalidate` finds the result. The entry's schema version has the arguments' exact form, so a
 * call that differs in such a detail misses.
 */
import { RingcacheError } from "../base/errors.ts";
import { ownString } from "../base/own-string.ts";
import { RecentMap } from "../base/recent-map.ts";
import type { Duration } from "../config/durations.ts";
import {
  described,
  refuseExtra,
  requireBoolean,
  requireFunction,
  requireOptions,
} from "../config/options.ts";
import { ArgumentCopy } from "./encoding/argument-copy.ts";
import { digestOf, hashOf, textOf } from "./encoding/argument-digest.ts";
import { ArgumentForms, HiddenState } from "./encoding/argument-form.ts";
import { sourceOf } from "./encoding/built-ins.ts";
import { ExactCodec } from "./encoding/exact-codec.ts";
import type { FactoryContext } from "./loads/factory-call.ts";
import { getOrSet } from "./loads/get-or-set.ts";
import { loadStateOf } from "./loads/load-state.ts";
import { type NamespaceOptions, namespaceScopeOf } from "./namespaces.ts";
import { checkLoad, type DefaultOptions, defaultNames, type LoadOptions } from "./options/load-options.ts";
import type { Host } from "./requests/host.ts";
import { Scope, type ScopeOptions } from "./requests/scope.ts";

export interface MemoizeOptions<Args extends unknown[]>
  extends Omit<DefaultOptions, "tags">,
    Pick<LoadOptions, "timeout">,
    Pick<NamespaceOptions<unknown>, "version" | "classes"> {
  /** The namespace of the results, which identifies the function in all processes and releases. */
  readonly name: string;
  /** How long a result is fresh, or `Infinity`. Required, unless the cache's `defaults` have a `ttl`. */
  readonly ttl?: Duration;
  /** Selects the data from which the key is derived. Default: all arguments. */
  readonly key?: (...args: Args) => unknown;
  /** Tags for `invalidateTag`, or a function that returns the tags for a call's arguments. */
  readonly tags?: readonly string[] | ((...args: Args) => readonly string[]);
  /**
   * Lets the process define this `name` again, as it does when a hot reload or Next.js evaluates a module again. The
   * definitions share their results, unless their code differs and `NODE_ENV` isn't "production". Default: false.
   */
  readonly redefine?: boolean;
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
  delete(key: string): Promise<boolean>;
  clear(): Promise<void>;
}

const optionNames = [...defaultNames, "name", "key", "timeout", "version", "classes", "redefine"];
const formsKept = 32;
/** A longer form is kept as its digest. */
const formLengthMax = 512;

/** See `Cache.memoize`. */
export function memoize<Args extends unknown[], T>(
  parent: Scope<unknown>,
  cacheOf: (scope: ScopeOptions<unknown>) => Namespace,
  fn: (...args: Args) => T | PromiseLike<T>,
  options: MemoizeOptions<Args>,
): Memoized<Args, T> {
  requireFunction(fn, "fn");
  requireOptions(options, optionNames, "memoize", '{ name: "findUser", ttl: "10m" }');
  const { name, key, tags, timeout, version, classes, redefine = false, ...defaults } = options;
  // Braces would form a hash tag, which puts all results in one partition.
  if (typeof name !== "string" || !/^[^{}]+$/.test(name))
    refuse(`memoize needs a name without braces, such as "findUser", not ${described(name)}`);
  if (key !== undefined) requireFunction(key, "key");
  if (timeout !== undefined) checkLoad({ timeout }, "memoize");
  requireBoolean(redefine, "redefine");
  const scope = namespaceScopeOf(parent, name, {
    defaults: { rethrow: true, ...defaults, ...(typeof tags !== "function" && { tags }) },
    ...{ version, classes },
  } as NamespaceOptions<unknown>);
  if (scope.defaults?.ttl === undefined || options.ttl === 0)
    refuse(
      `memoize needs a ttl for ${described(name)}, such as "10m", or Infinity to keep results even when the code changes`,
    );
  define(parent.host, scope.prefix!, [fn, key], redefine);
  const results = cacheOf(scope);
  const calls = new MemoizedCalls(parent.host, scope, fn, { ...options });
  return Object.assign((...args: Args): Promise<T> => calls.call(args), {
    invalidate: async (...args: Args): Promise<boolean> => await results.delete(calls.keyOf(args)),
    async clear(...extra: unknown[]): Promise<void> {
      refuseExtra(extra, "clear");
      await results.clear();
    },
  });
}

/** Whether the arguments are an element, its index and the array. */
function isFromMap(args: readonly unknown[]): boolean {
  if (args.length !== 3) return false;
  const [element, index, array] = args;
  return (
    typeof index === "number" && Array.isArray(array) && index in array && Object.is(array[index], element)
  );
}

function refuse(message: string): never {
  throw new RingcacheError("OPTION_INVALID", message);
}

/** By prefix, the function and its option `key`. A definition outlives its function, because the results do. */
const definitions = new WeakMap<Host, RecentMap<readonly (WeakRef<object> | undefined)[]>>();
const definitionsKept = 10_000;

/** Two closures with the same code may return different results, so only the very same function may repeat a name. */
function define(host: Host, prefix: string, parts: readonly (object | undefined)[], redefine: boolean): void {
  const known = definitions.getOrInsertComputed(host, () => new RecentMap(definitionsKept));
  const isSame = known.get(prefix)?.every((ref, i) => (ref ? (ref.deref() ?? null) : undefined) === parts[i]);
  if (isSame === false && !redefine)
    refuse(
      `another function is already memoized as ${described(prefix.slice(0, -1))}, and the two would return each other's results. ` +
        "Give each its own name, or memoize once and pass what differs, such as the tenant, as an argument. " +
        "If a hot reload or Next.js evaluates this module again, and the result depends only on the arguments, pass redefine: true",
    );
  known.set(
    prefix,
    parts.map((part) => part && new WeakRef(part)),
  );
}

class MemoizedCalls<Args extends unknown[], T> {
  readonly #host: Host;
  readonly #scope: ScopeOptions<unknown>;
  readonly #fn: (...args: Args) => T | PromiseLike<T>;
  readonly #options: MemoizeOptions<Args>;
  readonly #forms = new ArgumentForms();
  readonly #scopesByForm = new RecentMap<Scope<unknown>>(formsKept);
  /** The function's code shows that it can't read a second argument. */
  readonly #isUnary: boolean;
  /** The function may be able to tell a last argument of undefined from a missing one. */
  readonly #mayCount: boolean;
  /** Makes a hot reload of an edited function miss. In production, the bundles of one function differ in their code. */
  readonly #code: string;

  constructor(
    host: Host,
    scope: ScopeOptions<unknown>,
    fn: (...args: Args) => T | PromiseLike<T>,
    options: MemoizeOptions<Args>,
  ) {
    this.#host = host;
    this.#scope = scope;
    this.#fn = fn;
    this.#options = options;
    const source = sourceOf(fn);
    this.#code = options.redefine === true && process.env.NODE_ENV !== "production" ? source : "";
    const readsAll = /\barguments\b|\[native code\]/.test(source);
    this.#mayCount = readsAll || source.includes("...");
    this.#isUnary = !readsAll && fn.length === 1 && /^[\w\s$]*(\([\w\s$]+\)|=>)/.test(source);
  }

  /** Throws KEY_MISSING and KEY_INVALID. */
  keyOf(args: Args): string {
    return digestOf(this.#select(args));
  }

  /** Not `async`, which would add promises to every hit. */
  call(args: Args): Promise<T> {
    try {
      const { tags, timeout } = this.#options;
      const selected = this.#select(args);
      const text = textOf(selected);
      const form = this.#formOf(args, selected);
      if (form === undefined) return Promise.resolve(this.#run(args));
      const own = { timeout, tags: typeof tags === "function" ? tags(...args) : undefined } as LoadOptions;
      let copy: ArgumentCopy<Args>;
      const factory = (context: FactoryContext<unknown>): Promise<unknown> =>
        this.#load(this.#isUnchanged(args, text, form) ? args : this.#restored(copy, text), text, context);
      return getOrSet(this.#scopeOf(form), hashOf(text), factory, own, () => {
        copy = new ArgumentCopy(args);
      }) as Promise<T>;
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #run(args: Args): T | PromiseLike<T> {
    return Reflect.apply(this.#fn, undefined, args);
  }

  /** The data from which the key is derived. */
  #select(args: Args): unknown {
    const { key, name } = this.#options;
    if (key === undefined) {
      if (this.#hasAdded(args)) return args.slice(0, args[0] === undefined ? 0 : 1);
      return args.at(-1) === undefined
        ? args.slice(0, args.findLastIndex((arg) => arg !== undefined) + 1)
        : args;
    }
    const selected = key(...args);
    // A forgotten `return` would give all calls the same result.
    if (selected !== undefined) return selected;
    throw new RingcacheError("KEY_MISSING", `the key function of ${described(name)} returned undefined`);
  }

  /** Whether an iteration may have added the arguments after the first, which `invalidate` won't be given. */
  #hasAdded(args: Args): boolean {
    return args.length > 1 && (this.#isUnary || isFromMap(args));
  }

  /** Undefined, after a warning, if the call can't be cached. */
  #formOf(args: Args, selected: unknown): string | undefined {
    const forms = this.#forms;
    try {
      if (this.#options.key !== undefined) return `key${forms.of(selected)}`;
      if (!this.#hasAdded(args)) return forms.of(this.#mayCount ? args : selected);
      // The function may read the added arguments, or its caller may pass them only to tell calls apart.
      return this.#isUnary && isFromMap(args) ? forms.of(selected) : textOf(args) + forms.of(args);
    } catch (error) {
      if (!(error instanceof HiddenState)) throw error;
      this.#reportUncached(`an argument contains ${error.message}, so it can't be told from another`);
      return undefined;
    }
  }

  #scopeOf(exact: string): Scope<unknown> {
    const form = exact.length > formLengthMax ? hashOf(exact) : exact;
    const known = this.#scopesByForm.get(form);
    if (known !== undefined) return known;
    const { options, version } = this.#scope.codec;
    const codec = new ExactCodec({
      ...options,
      version: digestOf([version.text, this.#code, form]).slice(0, 22),
    });
    return this.#scopesByForm.set(ownString(form), new Scope(this.#host, { ...this.#scope, codec }));
  }

  /** The function gets the caller's own objects while they are unchanged, because it may compare their identity. */
  #isUnchanged(args: Args, text: string, form: string): boolean {
    return this.#textOf(args) === text && this.#formOf(args, this.#select(args)) === form;
  }

  #restored({ args, isComplete }: ArgumentCopy<Args>, text: string): Args {
    if (isComplete || this.#textOf(args) === text) return args;
    throw new RingcacheError(
      "KEY_INVALID",
      `an argument of ${described(this.#options.name)} changed before the function ran, and can't be copied: pass plain data, or await the call first`,
    );
  }

  /** What the function changes before its first `await` is its own doing. A later change may have reached its result. */
  async #load(args: Args, text: string, context: FactoryContext<unknown>): Promise<unknown> {
    const isForKey = this.#options.key === undefined || this.#textOf(args) === text;
    const pending = this.#run(args);
    const started = this.#textOf(args);
    const result = await pending;
    if (isForKey && this.#textOf(args) === started) return result;
    this.#reportUncached("its arguments changed while it ran");
    return context.skip(result);
  }

  /** Undefined if the arguments no longer have a key. */
  #textOf(args: Args): string | undefined {
    try {
      return textOf(this.#select(args));
    } catch {
      return undefined;
    }
  }

  #reportUncached(why: string): void {
    loadStateOf(this.#host).unstored.add(this.#scope.counts!, new RingcacheError("KEY_INVALID", why));
  }
}
