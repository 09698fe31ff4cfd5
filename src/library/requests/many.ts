/** `getMany`, `setMany` and `deleteMany`. A failed key doesn't stop the others. */

import { requireIterable } from "../../config/options.ts";
import { batchOperationsMax } from "../../engine/keyspace/limits.ts";
import { beforeLoad, type Operation } from "../../engine/keyspace/operation.ts";
import type { Put } from "../../engine/operations/types/entries.ts";
import type { Encoded } from "../encoding/codec.ts";
import { Results, requireComplete } from "../encoding/results.ts";
import { type CallOptions, checkCall, isOne } from "../options/calls.ts";
import { type SetOptions, snapshotOf } from "../options/entry-options.ts";
import { BulkCall } from "./bulk-call.ts";
import { inChunks } from "./chunks.ts";
import { HeldBatch } from "./held-batch.ts";
import { KeyChunk } from "./key-chunk.ts";
import { type ReadRules, read } from "./reading.ts";
import { type Scope, writeOperationOf } from "./scope.ts";

/** The limits on what a call has in flight. A chunk ends with the key that reaches one. */
const chunkKeysMax = 2_048;
const chunkBytesMax = 8 * 1024 * 1024;
/** A longer list may be a scan, whose values would cost more to keep in the near cache than to read. */
export const shortListKeysMax = 32;

/** Shared by all copies of this package. */
const entryOptions: unique symbol = Symbol.for("ringcache.entryOptions");

interface PerEntry {
  readonly [entryOptions]?: (index: number) => SetOptions;
}

/** Options of `setMany` for adapters, whose entries each have their own. */
export function withEntryOptions(ofIndex: (index: number) => SetOptions): SetOptions & PerEntry {
  return { [entryOptions]: ofIndex };
}

interface Write {
  readonly name: string;
  readonly key: Buffer;
  readonly encoded: Encoded;
  readonly put: Put;
}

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
  const found = await readMany(
    scope,
    all,
    call,
    all.length > shortListKeysMax ? { admission: "repeated" } : {},
  );
  const durationMs = runtime.monotonicMs() - startedMs;
  const isSlow = handle.joining === undefined && durationMs >= handle.facts.slowLogThresholdMs;
  if (isSlow && all.length > 0 && !found.errors.has(all[0]!))
    handle.logSlow("getMany", scope.key(all[0]!), durationMs);
  scope.counts.hits += found.size;
  scope.counts.misses += all.length - found.size;
  return requireComplete(found, "getMany");
}

/**
 * Like {@link getMany}, but doesn't count hits and misses, nor reject for failed keys. `rules` are for all keys, or else by key,
 * in which case each sends its own read.
 */
export async function readMany<V, N = never>(
  scope: Scope<V>,
  keys: readonly string[],
  call: CallOptions | undefined,
  rules: ReadRules<N> | Map<string, ReadRules<N>>,
): Promise<Results<V | N>> {
  const found = new Results<V | N>();
  // `inChunks` watches the signal, so the reads needn't.
  const limit = call?.timeout === undefined ? undefined : { timeout: call.timeout };
  const [byKey, common] = rules instanceof Map ? [rules, {}] : [undefined, rules];
  const { precedesLoad = false } = common as ReadRules<N>;
  // The values' size is unknown until a chunk has been read.
  let share = 1 / batchOperationsMax;
  const flagged = <O extends Operation>(read: O): O =>
    precedesLoad ? { ...read, flags: read.flags | beforeLoad } : read;
  const bulk = new BulkCall(scope, limit, { failsFast: precedesLoad });
  await inChunks(keys, { signal: call?.signal, shareOf: () => share }, async (part) => {
    const chunk = new KeyChunk<V | N>(bulk);
    const queuing: ReadRules<N> = {
      ...common,
      send: (read, decode) => chunk.queue(flagged(read), decode),
      afterWait: { ...common, send: (read, decode, rest) => bulk.execute(flagged(read), decode, rest) },
    };
    for (const key of part) chunk.add(key, () => read(scope, key, limit, byKey?.get(key) ?? queuing));
    await chunk.end(found);
    share = Math.min(shareOf(chunk.resultBytes / part.length), 1 / batchOperationsMax);
  });
  return found;
}

/** See `Cache.setMany`. */
export async function setMany<V>(
  scope: Scope<V>,
  entries: Iterable<readonly [string, V]>,
  given: (SetOptions & PerEntry) | undefined,
): Promise<Results<true>> {
  requireIterable(entries, "setMany", '[["user:1", value]]');
  scope.put(given, "setMany");
  const options = snapshotOf(given);
  const batch = new HeldBatch(scope.codec, scope.host.handle.calls, entries);
  const results = new Results<true>();
  const writes = function* (): Generator<Write> {
    for (const [i, name] of batch.names.entries()) {
      try {
        const encoded = batch.take(i);
        // The options are computed per entry, so that each gets its own jitter.
        const put = scope.put(options?.[entryOptions]?.(i) ?? options, "setMany");
        yield { name, key: scope.key(name), encoded, put };
      } catch (error) {
        results.errors.set(name, error as Error);
      }
    }
  };
  const { compressAboveBytes = Number.POSITIVE_INFINITY } = scope.codec;
  const chunking = {
    signal: options?.signal,
    unsent: scope.host.unsent,
    shareOf: ({ key, encoded }: Write) => shareOf(key.length + encoded.bytes.length),
  };
  const bulk = new BulkCall(scope, options);
  await inChunks(writes(), chunking, (part) => {
    const chunk = new KeyChunk<true>(bulk);
    for (const { name, key, encoded, put } of part) {
      chunk.add(name, () => {
        if (encoded.bytes.length <= compressAboveBytes)
          return chunk.queue(writeOperationOf(key, encoded, put), isStored);
        chunk.flush();
        return bulk.inOrder(name, encoded.bytes.length, (rest) =>
          bulk.attempt(key, () => scope.store(key, encoded, put, isStored, rest)),
        );
      });
    }
    return chunk.end(results);
  }).finally(() => batch.release());
  return requireComplete(results, "setMany", true);
}

/** See `Cache.deleteMany`. */
export async function deleteMany(
  scope: Scope<unknown>,
  keys: Iterable<string>,
  call: CallOptions | undefined,
): Promise<Results<boolean>> {
  requireIterable(keys, "deleteMany", '["user:1"]');
  checkCall(call, "deleteMany");
  // The caller may reuse its list. A generator is read as its keys are due.
  const own: Iterable<string> = Array.isArray(keys) || keys instanceof Set ? [...keys] : keys;
  const results = new Results<boolean>();
  const chunking = {
    signal: call?.signal,
    unsent: scope.host.unsent,
    shareOf: (key: unknown) => shareOf(typeof key === "string" ? key.length : 0),
  };
  await scope.host.removing(call, (removal) => {
    const bulk = new BulkCall(scope, call, { removal });
    return inChunks(own, chunking, (part) => {
      const chunk = new KeyChunk<boolean>(bulk);
      for (const key of part) chunk.add(key, () => chunk.queue(scope.deletion(key), isOne));
      return chunk.end(results);
    });
  });
  return requireComplete(results, "deleteMany", true);
}

/** The share of a chunk that a key takes with this many bytes. */
function shareOf(sizeBytes: number): number {
  return Math.max(sizeBytes / chunkBytesMax, 1 / chunkKeysMax);
}

function isStored(): true {
  return true;
}
