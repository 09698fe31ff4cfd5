/** `getOrSetMany`: reads the cached values, and loads the missing ones with one factory call per batch. */
import { AsyncResource } from "node:async_hooks";
import { RingcacheError } from "../../base/errors.ts";
import { keptAlive, type Runtime, type Timer } from "../../base/runtime.ts";
import { described, requireFunction, requireIterable } from "../../config/options.ts";
import { batchOperationsMax } from "../../engine/keyspace/limits.ts";
import { Results, requireComplete } from "../encoding/results.ts";
import { Weight } from "../node/call-budget.ts";
import { snapshotOf } from "../options/entry-options.ts";
import { checkLoad, type LoadOptions, loadRulesOf } from "../options/load-options.ts";
import { inChunks } from "../requests/chunks.ts";
import { readMany, shortListKeysMax } from "../requests/many.ts";
import { type Negative, negative } from "../requests/reading.ts";
import {
  enclosingFactories,
  type RunningFactory,
  runWithinFactories,
} from "../requests/running-factories.ts";
import type { Scope } from "../requests/scope.ts";
import type { FactoryContext } from "./factory-call.ts";
import { FirstRead, isCircuitOpen, longListRulesOf } from "./first-read.ts";
import { mayWaitForTurn } from "./get-or-set.ts";
import { KeyLoad } from "./key-load.ts";

export interface ManyContext<V> {
  /** The missing keys that no other caller in the cluster is loading. */
  readonly keys: readonly string[];
  /** Aborted once the factory has taken longer than `hardTimeout`. */
  readonly signal: AbortSignal;
  /** Returns the factory context of one key, to read its stale value or set its ttl and tags. */
  of(key: string): FactoryContext<V>;
}

export type Pairs<V> = Iterable<readonly [string, V | undefined]>;

/** Returns key-value pairs, such as a Map. Omitted keys have no value. */
export type ManyFactory<V> = (context: ManyContext<V>) => Pairs<V> | Promise<Pairs<V>>;

/** How long the factory call waits for owners that haven't yet reported which keys are missing. */
const gatherMsMax = 250;

interface PendingKey<V> {
  readonly context: FactoryContext<V>;
  readonly enclosing: readonly RunningFactory[];
  resolve(value: V | undefined): void;
  reject(error: unknown): void;
}

/** Combines the per-key single-flight loads that are granted to this process into one factory call. */
class LoadBatcher<V> {
  readonly #factory: ManyFactory<V>;
  readonly #runtime: Runtime;
  /** The keys for which it is not yet known whether this process must load them. */
  readonly #undecided: Set<string>;
  #wanted: PendingKey<V>[] = [];
  #timer: Timer | undefined;
  /** The caller's, which a timer doesn't have. */
  readonly #context = new AsyncResource("ringcache.getOrSetMany");

  constructor(factory: ManyFactory<V>, runtime: Runtime, keys: readonly string[]) {
    this.#factory = factory;
    this.#runtime = runtime;
    this.#undecided = new Set(keys);
  }

  /** The factory of a single key. */
  readonly loadKey = (context: FactoryContext<V>): Promise<V | undefined> =>
    new Promise((resolve, reject) => {
      this.#wanted.push({ context, enclosing: enclosingFactories(), resolve, reject });
      this.#timer ??= this.#runtime.after(gatherMsMax, () => this.#callFactory());
      this.markDecided(context.key);
    });

  markUndecided(key: string): void {
    this.#undecided.add(key);
  }

  /** Records that it is now known whether this process loads the key. */
  markDecided(key: string): void {
    this.#undecided.delete(key);
    // Deferring the call also batches keys that arrive together later, after another caller has failed to load them.
    if (this.#undecided.size === 0 && this.#wanted.length > 0) this.#runtime.soon(() => this.#callFactory());
  }

  #callFactory(): void {
    const wanted = this.#wanted;
    if (wanted.length === 0) return;
    this.#wanted = [];
    this.#timer?.cancel();
    this.#timer = undefined;
    const contexts = new Map(wanted.map(({ context }) => [context.key, context]));
    const of = (key: string): FactoryContext<V> => {
      const context = contexts.get(key);
      if (context !== undefined) return context;
      throw new RingcacheError("KEY_INVALID", `the factory wasn't asked for ${described(key)}`);
    };
    const { signal } = wanted.at(-1)!.context;
    const enclosing = [...new Set(wanted.flatMap((one) => one.enclosing))];
    const loadBatch = async (): Promise<ReadonlyMap<string, V | undefined>> =>
      factoryValuesOf(await this.#factory({ keys: [...contexts.keys()], signal, of }), contexts);
    this.#context
      .runInAsyncScope(() => runWithinFactories(enclosing, loadBatch))
      .then(
        (values) => {
          for (const { context, resolve } of wanted) resolve(values.get(context.key));
        },
        (error) => {
          for (const { reject } of wanted) reject(error);
        },
      );
  }
}

function factoryValuesOf<V>(
  pairs: Iterable<readonly [string, V | undefined]>,
  asked: ReadonlyMap<string, unknown>,
): ReadonlyMap<string, V | undefined> {
  let values: ReadonlyMap<string, V | undefined>;
  let list: (readonly [string, V | undefined])[];
  try {
    list = pairs instanceof Map ? [] : [...(pairs ?? [])];
    values = pairs instanceof Map ? pairs : new Map(list);
  } catch {
    throw new TypeError(`it must return a Map, or pairs of keys and values, not ${described(pairs)}`);
  }
  const long = list.find((pair) => Array.isArray(pair) && pair.length > 2);
  if (long !== undefined)
    throw new TypeError(
      `it must return pairs, not ${long.length} elements; set a ttl or tags with context.of(key)`,
    );
  // Numeric ids, or rows in place of pairs, match no key: every value would count as missing.
  if (values.size > 0 && ![...values.keys()].some((key) => typeof key === "string")) {
    const [key] = values.keys();
    throw new TypeError(
      `it must return pairs of keys and values with string keys, not the key ${described(key)}`,
    );
  }
  // A database finds a UUID or a case-insensitive name in any case, but returns its own spelling.
  const others = new Set(
    [...values.keys()].filter((key) => !asked.has(key)).map((key) => String(key).toLowerCase()),
  );
  for (const key of others.size > 0 ? asked.keys() : []) {
    if (!values.has(key) && others.has(key.toLowerCase()))
      throw new TypeError(`it must return the key ${described(key)} as it was given, in the same case`);
  }
  return values;
}

/** A load with `forceFresh` replaces the entry, so it waits for updates as a write does. */
export function forcedInOrder<T>(
  scope: Scope<unknown>,
  key: string,
  options: LoadOptions,
  load: () => Promise<T>,
): Promise<T> {
  return scope.mustWait("write", key) ? scope.inOrder("write", key, options, load) : load();
}

/** See `Cache.getOrSetMany`. */
export function getOrSetMany<V>(
  scope: Scope<V>,
  keys: Iterable<string>,
  factory: ManyFactory<V>,
  given: LoadOptions,
): Promise<Results<V>> {
  const options = snapshotOf(given);
  const { handle, runtime } = scope.host;
  const isFull = handle.calls.isFull();
  const isList = Array.isArray(keys) || keys instanceof Set;
  // The caller may reuse its list while the call waits for its turn.
  const own = isList ? [...keys] : keys;
  const keyCount = Array.isArray(own) ? Math.min(own.length, batchOperationsMax) : 1;
  return handle.calls.runLoad(
    () => keptAlive(runtime, loadMany(scope, own, factory, options)),
    (1 + keyCount) * Weight.load,
    isFull && mayWaitForTurn(Object(options)),
  );
}

async function loadMany<V>(
  scope: Scope<V>,
  keys: Iterable<string>,
  factory: ManyFactory<V>,
  options: LoadOptions,
): Promise<Results<V>> {
  requireIterable(keys, "getOrSetMany", '["user:1"]');
  requireFunction(factory, "factory");
  checkLoad(options, "getOrSetMany");
  const rules = loadRulesOf(options, scope.defaults);
  const { runtime } = scope.host;
  scope.put(rules.entry, "getOrSetMany");
  const results = new Results<V>();
  const all = new Set(keys);
  const isLong = all.size > shortListKeysMax;
  await inChunks(all, { signal: options.signal }, async (part) => {
    const askedAtMs = runtime.monotonicMs();
    const readKeys = rules.forceFresh ? [] : part.filter((key) => !isCircuitOpen(scope, key));
    const reads = new Map(isLong ? [] : readKeys.map((key) => [key, new FirstRead(scope, options)]));
    const found = await (isLong
      ? readMany<V, Negative>(scope, readKeys, { timeout: options.timeout }, longListRulesOf(scope, options))
      : readMany<V, Negative>(scope, readKeys, undefined, reads));
    scope.counts.hits += found.size;
    const missing = part.filter((key) => !found.has(key));
    const batcher = new LoadBatcher(scope.traced(factory), runtime, missing);
    const load = async (key: string): Promise<V | undefined> => {
      try {
        const onWait = (): void => batcher.markDecided(key);
        const onTakeover = (): void => batcher.markUndecided(key);
        const start = { askedAtMs, first: reads.get(key), signal: options.signal, onWait, onTakeover };
        const run = (): Promise<V | undefined> =>
          new KeyLoad(scope, key, batcher.loadKey, rules, start).run();
        return await (rules.forceFresh ? forcedInOrder(scope, key, options, run) : run());
      } finally {
        batcher.markDecided(key);
      }
    };
    const loading = missing.map(load);
    for (const first of reads.values()) first.release();
    const loaded = await Promise.allSettled(loading);
    const outcomes = new Map(missing.map((key, i) => [key, loaded[i]!]));
    for (const key of part) {
      const outcome = outcomes.get(key);
      if (outcome?.status === "rejected") results.errors.set(key, outcome.reason as Error);
      const value = outcome?.status === "fulfilled" ? outcome.value : found.get(key);
      if (value !== undefined && value !== negative) results.set(key, value);
    }
  });
  if (rules.rethrow)
    for (const error of results.errors.values()) if (!(error instanceof RingcacheError)) throw error;
  return requireComplete(results, "getOrSetMany");
}
