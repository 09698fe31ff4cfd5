/** The `cache` that a hook gets: the entries of its partitions, while other callers wait. */
import { isUtf8 } from "node:buffer";
import { counted } from "../../base/counted.ts";
import { RingcacheError } from "../../base/errors.ts";
import { described, requireIterable, requireOptions } from "../../config/options.ts";
import { atomicBatchOf, Code, ofKey } from "../../engine/keyspace/operation.ts";
import { unrestorableTagBytes } from "../../engine/keyspace/reserved-tags.ts";
import { scanOf } from "../../engine/operations/databases.ts";
import { type Found, foundOf, isNegative, putOf } from "../../engine/operations/types/entries.ts";
import { isFailure, succeeded } from "../../engine/results/result.ts";
import { scanTuple } from "../../engine/results/tuples.ts";
import type { HookAccess, NodeHooks } from "../../node/hook-access.ts";
import { backupOf, restoreBackup } from "../../node/hook-backups.ts";
import { type HookSettings, type OwnershipChange, wrapHooks } from "../../ring/ownership/hook-types.ts";
import type { Ring } from "../../ring/ring.ts";
import { Flag, Type, typeOf } from "../../storage/extension.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import { redactedMessageOf } from "../../telemetry/redaction.ts";
import { Codec, type CodecOptions } from "../encoding/codec.ts";
import { keyBytes, requireKey } from "../encoding/keys.ts";
import { Results } from "../encoding/results.ts";
import { type EntryOptions, putWith } from "../options/entry-options.ts";
import { pairOf, refuseExtraArguments } from "../options/extra-arguments.ts";

/** The event loop runs after this many entries. */
const chunkEntries = 256;

/** The context of a cache's hook. */
export interface CacheHookContext<Reason, V = unknown> extends OwnershipChange<Reason> {
  readonly ring: Ring;
  /**
   * The entries of the hook's partitions. Use this object in a hook, because the methods of the ordinary cache would
   * wait for the hook to finish.
   */
  readonly cache: HookCache<V>;
}

/**
 * Keys of other partitions, and values that can't be decoded, are listed in `errors`. Any other failure rejects the call. Every
 * method throws CLOSED once the hook has ended, or if its partitions are lost.
 */
export interface HookCache<V = unknown> {
  /** Missing keys are omitted. Renews no idle timeout. */
  getMany(keys: Iterable<string>): Promise<Results<V>>;
  /** Throws HOOK_RESTRICTED unless the hook is `onOwn` with reason `"empty"`. */
  setMany(entries: Iterable<readonly [string, V]>, options?: EntryOptions): Promise<Results<true>>;
  /** Returns the number of entries stored. Also throws DATA_CORRUPT and DATA_DIR_TOO_NEW. */
  setMany(from: {
    readonly backup: Uint8Array | Iterable<Uint8Array> | AsyncIterable<Uint8Array>;
  }): Promise<number>;
  /**
   * Yields the values of database 0, except locks, collections, cached query results and values that can't be decoded.
   */
  entries(options?: { readonly prefix?: string }): AsyncGenerator<[string, V], void>;
  /** Yields a backup of that partition, in chunks. */
  entries(options: { readonly backup: number }): AsyncGenerator<Buffer, void>;
}

export interface CacheHooks<V>
  extends HookSettings<Pick<CacheHookContext<never, V>, "ring" | "cache">>,
    CodecOptions<V> {
  readonly defaults?: EntryOptions | undefined;
}

/** Adapts an application's hooks to the node. Throws OPTION_INVALID. */
export function nodeHooksOf<V>(options: CacheHooks<V>): NodeHooks {
  const codec = new Codec(options);
  return wrapHooks(options, (hook) => (partitions, { access, ...context }) => {
    const cache = new PartitionEntries(access, codec, options.defaults);
    return cache.during(() => hook(partitions, { ...context, cache }));
  });
}

class PartitionEntries<V> implements HookCache<V> {
  readonly #access: HookAccess;
  readonly #codec: Codec<V>;
  readonly #defaults: EntryOptions | undefined;
  readonly #writes = new Set<Promise<unknown>>();
  #skipped: { readonly entries: number; readonly error: unknown } | undefined;

  static {
    refuseExtraArguments(PartitionEntries.prototype, {
      counts: { getMany: 1, setMany: 2, entries: 1 },
      synchronous: ["entries"],
    });
  }

  constructor(access: HookAccess, codec: Codec<V>, defaults: EntryOptions | undefined) {
    this.#access = access;
    this.#codec = codec;
    this.#defaults = defaults;
  }

  /** Runs the hook, and then waits for the writes that it hasn't awaited. */
  async during(hook: () => unknown): Promise<void> {
    await hook();
    await Promise.all(this.#writes);
    if (this.#skipped === undefined) return;
    const { entries, error } = this.#skipped;
    this.#access.log.warn(
      { event: "hook-skipped", entries, error: redactedMessageOf(error) },
      `a hook's cache left out ${counted(entries, "value")} that its serializer can't decode`,
    );
  }

  async getMany(keys: Iterable<string>): Promise<Results<V>> {
    requireIterable(keys, "getMany", '["user:1"]');
    this.#access.requireReadable();
    const results = new Results<V>();
    let count = 0;
    for (const name of keys) {
      const { key, partition } = this.#locate(name, results);
      if (partition === undefined) continue;
      if (++count % chunkEntries === 0 || this.#access.isCongested(partition))
        await this.#access.pause(partition);
      const found = this.#find(partition, key);
      if (found === undefined) continue;
      const decoded = await this.#decode(found, name);
      if ("value" in decoded) results.set(name, decoded.value);
      else results.errors.set(name, decoded.error as Error);
    }
    return results;
  }

  setMany(entries: Iterable<readonly [string, V]>, options?: EntryOptions): Promise<Results<true>>;
  setMany(from: { readonly backup: unknown }): Promise<number>;
  setMany(given: Iterable<readonly [string, V]> | { readonly backup: unknown }, options?: EntryOptions) {
    const writing = hasBackup(given) ? this.#restore(given, options) : this.#setMany(given, options);
    const written: Promise<unknown> = writing.finally(() => this.#writes.delete(written));
    this.#writes.add(written);
    return written;
  }

  entries(options?: { readonly prefix?: string }): AsyncGenerator<[string, V], void>;
  entries(options: { readonly backup: number }): AsyncGenerator<Buffer, void>;
  async *entries(
    options: { readonly prefix?: string } | { readonly backup: number } = {},
  ): AsyncGenerator<unknown, void> {
    requireOptions(options, [hasBackup(options) ? "backup" : "prefix"], "entries", '{ prefix: "user:" }');
    if (hasBackup(options)) return yield* backupOf(this.#access, options.backup);
    const { prefix = "" } = options;
    if (typeof prefix !== "string")
      throw new RingcacheError("OPTION_INVALID", `prefix must be a string, not ${described(prefix)}`);
    for (const partition of this.#access.partitions) {
      for await (const key of this.#keysOf(partition)) {
        const name = key.toString("utf8");
        const found = name.startsWith(prefix) ? this.#find(partition, key) : undefined;
        if (found === undefined || !isSaveable(found)) continue;
        const decoded = await this.#decode(found, name);
        if ("value" in decoded) yield [name, decoded.value];
      }
    }
  }

  /** Never rejects. Any client can store such a value, and it would fail every retry of the hook. */
  async #decode(found: Found, name: string): Promise<{ value: V } | { error: unknown }> {
    try {
      return { value: await this.#codec.decodeResult(found, name) };
    } catch (error) {
      this.#skipped = { entries: (this.#skipped?.entries ?? 0) + 1, error };
      return { error };
    }
  }

  async #restore(from: { readonly backup: unknown }, options: EntryOptions | undefined): Promise<number> {
    requireOptions({ ...from, ...options }, ["backup"], "setMany", "{ backup }");
    return await restoreBackup(this.#access, from.backup);
  }

  async #setMany(
    entries: Iterable<readonly [string, V]>,
    options: EntryOptions | undefined,
  ): Promise<Results<true>> {
    requireIterable(entries, "setMany", '[["user:1", value]]');
    this.#access.requireWritable();
    const results = new Results<true>();
    let count = 0;
    for (const entry of entries) {
      const [name, value] = pairOf(entry);
      const { key, partition } = this.#locate(name, results);
      if (partition === undefined) continue;
      const { bytes, flags, plainBytes } = await this.#codec.encodeForStorage(value);
      if (++count % chunkEntries === 0 || this.#access.isCongested(partition))
        await this.#access.pause(partition);
      const put = this.#codec.version.applyTo(
        putWith(options, this.#defaults, "setMany", this.#access.runtime),
      );
      const result = this.#access.execute(
        partition,
        putOf(key, bytes, { ...put, flags, plainBytes, isDated: true }),
      );
      if (isFailure(result)) throw new RingcacheError("FIELD_INVALID", result.failure);
      results.set(name, true);
    }
    return results;
  }

  /** The partition is undefined if it isn't one of the hook's, which is then listed in `results`. */
  #locate(name: string, results: Results<unknown>): { key: Buffer; partition: number | undefined } {
    const key = keyBytes(requireKey(name));
    const partition = this.#access.partitionOf(key);
    if (partition === undefined) {
      const message = `the key ${described(name)} isn't in one of the hook's partitions`;
      results.errors.set(name, new RingcacheError("HOOK_RESTRICTED", message));
    }
    return { key, partition };
  }

  /** The result is valid until the next request. */
  #find(partition: number, key: Buffer): Found | undefined {
    const found = foundOf(succeeded(this.#access.execute(partition, ofKey(Code.find, key))));
    if (found === undefined || found.isStale || isNegative(found)) return undefined;
    return this.#codec.version.accepts(found) ? found : undefined;
  }

  async *#keysOf(partition: number): AsyncGenerator<Buffer, void> {
    for (let cursor = 0; cursor < cursorEnd;) {
      await this.#access.pause(partition);
      const [page] = this.#access.execute(
        partition,
        atomicBatchOf([scanOf(0, cursor, chunkEntries)], partition),
      );
      const { cursor: next, keys: found } = scanTuple.decode(succeeded(page));
      cursor = next;
      // A key stored through the Redis or HTTP API may be empty or not UTF-8.
      yield* found.map(({ buffer }) => Buffer.from(buffer)).filter((key) => key.length > 0 && isUtf8(key));
    }
  }
}

function hasBackup(given: unknown): given is { readonly backup: unknown } {
  return "backup" in Object(given);
}

function isSaveable({ flags, tags }: Found): boolean {
  const isLock = (flags & Flag.pinned) !== 0;
  return !isLock && typeOf(flags) === Type.string && !tags.some((tag) => tag.equals(unrestorableTagBytes));
}
