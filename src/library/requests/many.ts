/** `getMany`, `setMany` and `deleteMany`. A failed key doesn't stop the others. */

import { requireIterable } from "../../config/options.ts";
import type { Result } from "../../engine/keyspace/result.ts";
import { removedIn } from "../../node/routing/removal.ts";
import { Results, requireComplete } from "../encoding/results.ts";
import { type CallOptions, checkCall, isOne } from "../options/calls.ts";
import type { SetOptions } from "../options/entry-options.ts";
import { inChunks } from "./chunks.ts";
import type { Host } from "./host.ts";
import { type ReadRules, read } from "./reading.ts";
import type { Scope } from "./scope.ts";

/** See `Cache.getMany`. */
export async function getMany<V>(
  scope: Scope<V>,
  keys: Iterable<string>,
  call: CallOptions | undefined,
): Promise<Results<V>> {
  requireIterable(keys, "getMany", '["user:1"]');
  checkCall(call, "getMany");
  const all = [...keys];
  const { handle, runtime } = scope.host;
  const startedMs = runtime.monotonicMs();
  const found = await readMany(scope, all, call);
  const durationMs = runtime.monotonicMs() - startedMs;
  const isSlow = handle.joining === undefined && durationMs >= handle.facts.slowLogThresholdMs;
  if (isSlow && all.length > 0 && !found.errors.has(all[0]!))
    handle.logSlow("getMany", scope.key(all[0]!), durationMs);
  scope.counts.hits += found.size;
  scope.counts.misses += all.length - found.size;
  return requireComplete(found, "getMany");
}

/** Like {@link getMany}, but doesn't count hits and misses, nor reject for failed keys. `rules` are by key. */
export async function readMany<V, N = never>(
  scope: Scope<V>,
  keys: Iterable<string>,
  call: CallOptions | undefined,
  rules?: ReadonlyMap<string, ReadRules<N>>,
): Promise<Results<V | N>> {
  const found = new Results<V | N>();
  // `inChunks` watches the signal, so the reads needn't.
  const limit = call?.timeout === undefined ? undefined : { timeout: call.timeout };
  await inChunks(keys, { signal: call?.signal }, (part) => readChunk(scope, part, found, limit, rules));
  return found;
}

/** See `Cache.setMany`. */
export async function setMany<V>(
  scope: Scope<V>,
  entries: Iterable<readonly [string, V]>,
  options: SetOptions | undefined,
): Promise<Results<true>> {
  requireIterable(entries, "setMany", '[["user:1", value]]');
  scope.put(options, "setMany");
  const all = [...entries];
  for (const entry of all) requireIterable(entry, "setMany", '[["user:1", value]]');
  return await writeEach(scope.host, "setMany", all, options, async ([key, value]) => {
    const encoded = scope.codec.encode(value);
    const bytes = scope.key(key);
    // The options are computed per entry, so that each gets its own jitter.
    return await scope.store(bytes, encoded, scope.put(options, "setMany"), () => true as const, options);
  });
}

/** See `Cache.deleteMany`. */
export async function deleteMany(
  scope: Scope<unknown>,
  keys: Iterable<string>,
  call: CallOptions | undefined,
): Promise<Results<boolean>> {
  requireIterable(keys, "deleteMany", '["user:1"]');
  checkCall(call, "deleteMany");
  const all = function* (): Generator<readonly [string]> {
    for (const key of keys) yield [key];
  };
  const existed = (results: Result): boolean => isOne(removedIn(results));
  return await scope.host.removing(call, (removal) =>
    writeEach(scope.host, "deleteMany", all(), call, ([key]) =>
      scope.execute(removal.requestOf(scope.deletion(key)), existed, call),
    ),
  );
}

async function writeEach<Item extends readonly [string, ...unknown[]], T>(
  host: Host,
  method: string,
  items: Iterable<Item>,
  call: CallOptions | undefined,
  one: (item: Item) => Promise<T>,
): Promise<Results<T>> {
  const results = new Results<T>();
  await inChunks(items, { signal: call?.signal, unsent: host.unsent }, async (part) => {
    // Operations issued in the same tick reach each owner in one message.
    const outcomes = await Promise.allSettled(part.map(async (item) => one(item)));
    for (const [i, outcome] of outcomes.entries()) {
      const [key] = part[i]!;
      if (outcome.status === "fulfilled") results.set(key, outcome.value);
      else results.errors.set(key, outcome.reason as Error);
    }
  });
  return requireComplete(results, method, true);
}

/** Resolves when all reads have finished. Only remote reads allocate a promise, and they share frames. */
async function readChunk<V, N>(
  scope: Scope<V>,
  keys: readonly string[],
  found: Results<V | N>,
  call: CallOptions | undefined,
  rules: ReadonlyMap<string, ReadRules<N>> | undefined,
): Promise<void> {
  const values = new Array<V | N | undefined>(keys.length);
  const pending: Promise<unknown>[] = [];
  for (const [i, key] of keys.entries()) {
    const keep = (value: V | N | undefined): unknown => (values[i] = value);
    const fail = (error: unknown): unknown => found.errors.set(key, error as Error);
    try {
      const value = read(scope, key, call, rules?.get(key));
      if (value instanceof Promise) pending.push(value.then(keep, fail));
      else keep(value);
    } catch (error) {
      fail(error);
    }
  }
  await Promise.all(pending);
  for (const [i, value] of values.entries()) if (value !== undefined) found.set(keys[i]!, value);
}
