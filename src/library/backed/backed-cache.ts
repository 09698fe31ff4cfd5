/**
 * A cache that reads through to the application's `load`, and writes behind to its `save`. This file checks arguments
 * and orders the calls of a key. `Loader` loads misses, `Writer` stores unsaved entries, and its `Saver` saves them.
 *
 * Without a table, `set` and `delete` replace the whole value in one request. With one, a call first waits until the table's
 * definition has been read, and `TableWrites` makes the writes.
 */
import { RingcacheError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import { keptAlive } from "../../base/runtime.ts";
import { described, refuseExtra, requireFunction, requireIterable } from "../../config/options.ts";
import { Results, requireComplete } from "../encoding/results.ts";
import { jsonSerializer } from "../encoding/serializers.ts";
import { type CallOptions, checkCall } from "../options/calls.ts";
import { refuseExtraArguments } from "../options/extra-arguments.ts";
import { BulkCall } from "../requests/bulk-call.ts";
import { inChunks } from "../requests/chunks.ts";
import { type Negative, negative, type ReadRules, read } from "../requests/reading.ts";
import type { Scope } from "../requests/scope.ts";
import type { Limits } from "../requests/send.ts";
import type { Next } from "../updates/update-call.ts";
import { Updates } from "../updates/updates.ts";
import { BackedScope } from "./backed-scope.ts";
import { clear, discardsWith, type ForgetOptions, forget } from "./dropping.ts";
import { absent, Loader } from "./loader.ts";
import { type BackedCacheOptions, type BackedKey, backedRulesOf, fullNameOf, refuseSave } from "./options.ts";
import { copyOf, TableWrites } from "./table-writes.ts";
import { Writer } from "./writer.ts";

/** Names the `Cache` method that returns a {@link BackedCache}. Shared by all copies of this package. */
export const backedCacheMethod: unique symbol = Symbol.for("ringcache.backedCache");

const readRules: ReadRules<Negative> = { ifNegative: negative, needsMetadata: true };

/** Results by the text of each key, as it was given. */
export class BackedResults<V> extends Results<V> {
  override get(key: BackedKey): V | undefined {
    return super.get(String(key));
  }

  override has(key: BackedKey): boolean {
    return super.has(String(key));
  }
}

/**
 * Besides the errors of a `Cache`, a method that loads throws FACTORY_FAILED and FACTORY_TIMEOUT. A write throws MEMORY_FULL if
 * unsaved entries fill a quarter of `maxMemory` until its timeout, and FIELD_INVALID for a value that the serializer would alter.
 */
export class BackedCache<V = unknown> {
  readonly #scope: BackedScope<V>;
  readonly #loader: Loader<V>;
  /** Undefined without `save`. */
  readonly #writer: Writer<V> | undefined;
  /** Undefined without `save` or a table. */
  readonly #tableWrites: TableWrites<V> | undefined;
  readonly #updates: Pick<Updates<V>, "update">;

  static {
    refuseExtraArguments(BackedCache.prototype, {
      counts: {
        get: 2,
        getMany: 2,
        set: 3,
        delete: 2,
        update: 3,
        increment: 3,
        forget: 2,
        clear: 1,
        flush: 2,
      },
    });
  }

  /** @internal Use `backedCache`. */
  constructor(parent: Scope<V>, name: string, options: BackedCacheOptions<V>) {
    const scope = new BackedScope(parent, fullNameOf(parent.prefix, name), backedRulesOf(options));
    this.#scope = scope;
    this.#loader = new Loader(scope);
    const writer = scope.rules.isReadOnly ? undefined : new Writer(scope);
    this.#writer = writer;
    const { table } = scope.rules;
    this.#tableWrites = table && writer && new TableWrites(scope, table, this.#loader, writer);
    this.#updates = new Updates(scope, {
      confirmsAbsence: false,
      load: (key, _, call) => this.#loader.cache(key, call),
      asSaved: (bytes) => bytes,
      store: (key, encoded, put, call) => {
        invariant(writer !== undefined, "an update has reached a read-only backed cache");
        return writer.store(key, encoded, put, call);
      },
    });
  }

  /**
   * Returns the value, or undefined if the key has none. A miss is loaded once in the whole cluster.
   *
   * @example
   * await backed.get("7"); // undefined
   */
  async get(key: BackedKey, call?: CallOptions): Promise<V | undefined> {
    checkCall(call, "get");
    const scope = this.#scope;
    const preparing = this.#prepare("read", call);
    if (preparing !== undefined) await preparing;
    const name = scope.nameOf(key);
    const cached = await this.#read(name, call);
    if (cached !== undefined) return cached === negative ? undefined : cached;
    return (await scope.within(this.#loader.load([name])[0]!, call)).value;
  }

  /** Like `get`, but loads up to 256 keys at once. Keys without a value are omitted. Throws BATCH_FAILED. */
  async getMany(keys: Iterable<BackedKey>, call?: CallOptions): Promise<BackedResults<V>> {
    requireIterable(keys, "getMany", '["7"]');
    checkCall(call, "getMany");
    const preparing = this.#prepare("read", call);
    if (preparing !== undefined) await preparing;
    const results = new BackedResults<V>();
    const limit = call?.timeout === undefined ? undefined : { timeout: call.timeout };
    const bulk = new BulkCall(this.#scope, limit);
    await inChunks(new Set(keys), { signal: call?.signal }, (chunk) =>
      this.#getChunk(chunk, bulk, limit, results),
    );
    requireComplete(results, "getMany");
    return results;
  }

  /**
   * Stores the value, and resolves once the cluster has it. It is saved within `delay`.
   *
   * @example
   * await backed.set("7", ["book"]);
   * await backed.get("7"); // ["book"]
   */
  async set(key: BackedKey, value: V, call?: CallOptions): Promise<void> {
    checkCall(call, "set");
    let kept = value;
    const write = (name: string, writer: Writer<V>): Promise<void> => {
      if (this.#tableWrites !== undefined) return this.#tableWrites.set(name, kept, call);
      const encoded = this.#scope.codec.encode(value);
      const store = (rest?: Limits): Promise<void> => writer.replace(name, encoded, rest);
      return this.#scope.inOrder("write", name, call, store, encoded.bytes.length);
    };
    await this.#writeBeforeClose(key, call, write, () => (kept = copyOf(kept)));
  }

  /** Deletes the value. `save` gets a change that has no `value`. */
  async delete(key: BackedKey, call?: CallOptions): Promise<void> {
    checkCall(call, "delete");
    await this.#writeBeforeClose(
      key,
      call,
      (name, writer) =>
        this.#tableWrites?.delete(name, call) ??
        this.#scope.inOrder("write", name, call, (rest) => writer.replace(name, absent, rest)),
    );
  }

  /**
   * Like `Cache.update`, but first loads a missing entry.
   *
   * @example
   * await backed.update("7", (items = []) => [...items, "book"]); // ["book"]
   */
  async update(
    key: BackedKey,
    next: (value: V | undefined) => V | undefined | Promise<V | undefined>,
    call?: CallOptions,
  ): Promise<V | undefined> {
    checkCall(call, "update");
    requireFunction(next, "the second argument of update");
    return await this.#write(key, call, (name) =>
      this.#scope.inOrder("update", name, call, (rest, onTags) => {
        onTags?.([]);
        const update = (): Promise<V | undefined> => this.#update(name, next, rest);
        return this.#earlierSet(name)?.then(update) ?? update();
      }),
    );
  }

  /**
   * Adds a whole number and returns the sum. A key without a value counts as 0. Throws FIELD_INVALID.
   *
   * @example
   * await backed.increment("views", 5); // 5
   */
  async increment(key: BackedKey, by = 1, call?: CallOptions): Promise<number> {
    if (!Number.isSafeInteger(by))
      throw new RingcacheError("FIELD_INVALID", `increment requires a whole number, not ${described(by)}`);
    checkCall(call, "increment");
    const { codec, rules } = this.#scope;
    if (rules.table?.hasRows === true)
      throw new RingcacheError("FIELD_INVALID", "increment needs the option column of postgresTable");
    // The owner can add only to a value that is stored as decimal digits. Any other takes an update.
    const storesDigits = codec.serializer === jsonSerializer || rules.table !== undefined;
    let total = 0;
    const add = (value: unknown = 0): V => {
      total = (value as number) + by;
      if (Number.isSafeInteger(value) && Number.isSafeInteger(total)) return total as V;
      const message = `can't add ${by} to ${described(value)}, the value of ${described(String(key))}: both it and the sum must be safe integers`;
      throw new RingcacheError("FIELD_INVALID", message);
    };
    return await this.#write(key, call, (name, writer) =>
      this.#scope.inOrder("increment", name, call, async (rest) => {
        const earlier = this.#earlierSet(name);
        if (earlier !== undefined) await earlier;
        const sum = storesDigits ? await writer.add(name, by, rest) : undefined;
        return sum ?? (await this.#update(name, add, rest).then(() => total));
      }),
    );
  }

  /**
   * Drops the cached entry, so that the next read loads it. Call it after changing a row without this cache. Returns false if
   * the entry is unsaved: then it stays, and will overwrite the row.
   *
   * @example
   * await backed.set("7", ["book"]);
   * await backed.forget("7", { discard: true }); // true
   */
  async forget(key: BackedKey, options: ForgetOptions = {}): Promise<boolean> {
    const discards = discardsWith(options, "forget");
    const scope = this.#scope;
    const preparing = this.#prepare("read", options);
    if (preparing !== undefined) await preparing;
    const name = scope.nameOf(key);
    return await scope.inOrder("write", name, options, (rest) => forget(scope, name, discards, rest));
  }

  /** Like `forget`, for all entries of this backed cache. It deletes nothing from the database. */
  async clear(options: ForgetOptions = {}): Promise<void> {
    const discards = discardsWith(options, "clear");
    const scope = this.#scope;
    const checking = this.#refuseOtherSource(options);
    if (checking !== undefined) await checking;
    await scope.order.run(
      { access: "write", target: { prefix: scope.prefix }, limits: options },
      (rest = {}) => clear(scope, this.#writer?.saver, discards, rest),
    );
  }

  /**
   * Saves every write that any process had acknowledged before the call. With a key, it waits only for that key, so a
   * failure of another row doesn't fail the call. It retries until `timeout`, and then throws SAVE_FAILED with the last
   * error, or DEADLINE_EXCEEDED.
   *
   * @example
   * await backed.set("7", ["book"]);
   * await backed.flush("7");
   * await backed.flush({ timeout: "30s" });
   */
  async flush(key?: BackedKey | CallOptions, call?: CallOptions): Promise<void> {
    const isAll = typeof key === "object" || (key === undefined && call === undefined);
    if (isAll) refuseExtra([call], "flush");
    const limit = isAll ? (key as CallOptions | undefined) : call;
    checkCall(limit, "flush");
    const scope = this.#scope;
    const { saver } = this.#writer ?? refuseSave();
    const timeoutMs = scope.timeoutMsOf(limit);
    await keptAlive(scope.host.runtime, scope.joined(limit));
    await (isAll ? this.#refuseOtherSource(limit) : this.#prepare("write", limit));
    const saving = isAll ? saver.flush(timeoutMs) : saver.flushKey(scope.nameOf(key!), timeoutMs);
    await scope.within(saving, limit?.signal && { signal: limit.signal }, "unknown");
  }

  /**
   * Waits for the table's definition. Undefined if there is nothing to wait for, so that the caller can continue
   * synchronously.
   */
  #prepare(access: "read" | "write", call: CallOptions | undefined): Promise<unknown> | undefined {
    const preparing = this.#scope.sourceCheck?.prepare(access === "write");
    return preparing && this.#scope.within(preparing, call);
  }

  /** For the calls that may work without the database. */
  #refuseOtherSource(call: CallOptions | undefined): Promise<unknown> | undefined {
    const scope = this.#scope;
    return this.#prepare("read", { ...call, timeout: scope.timeoutMsOf(call) / 1_000 })?.catch((error) => {
      if (scope.sourceCheck!.isRefused) throw error;
    });
  }

  /** Like `#write`, but `close` waits for the write, even while the write is still waiting for the table's definition. */
  async #writeBeforeClose(
    key: BackedKey,
    call: CallOptions | undefined,
    write: (name: string, writer: Writer<V>) => Promise<void>,
    onWait?: () => void,
  ): Promise<void> {
    const { writes } = this.#scope.host.unsaved;
    writes.count++;
    try {
      await this.#write(key, call, write, onWait);
    } finally {
      writes.ended();
    }
  }

  /** Starts `write` synchronously if possible, so that calls take effect in the order in which they were made. Otherwise calls `onWait`. */
  #write<T>(
    key: BackedKey,
    call: CallOptions | undefined,
    write: (name: string, writer: Writer<V>) => Promise<T>,
    onWait?: () => void,
  ): Promise<T> {
    const scope = this.#scope;
    const writer = this.#writer ?? refuseSave();
    const { table } = scope.rules;
    if (table === undefined) return write(scope.nameOf(key), writer);
    const attempt = (): Promise<T> => write(scope.nameOf(key), writer);
    const start = (): Promise<T> => {
      try {
        return attempt();
      } catch (error) {
        onWait?.();
        // Later writes wait for the same refresh, and so keep their order.
        return scope.refreshed(error, call).then(attempt);
      }
    };
    const preparing = this.#prepare("write", call);
    if (preparing === undefined) return start();
    onWait?.();
    return preparing.then(start);
  }

  #update(name: string, next: Next<V>, limits: Limits | undefined): Promise<V | undefined> {
    if (this.#tableWrites !== undefined) return this.#tableWrites.update(name, next, limits);
    const { leftMs, ...call } = limits ?? {};
    return keptAlive(this.#scope.host.runtime, this.#updates.update(name, next, call, leftMs));
  }

  /**
   * Settles with the key's unfinished `set` and `delete` calls, if any. With a table, a `set` takes several requests, which
   * later calls must not overtake.
   */
  #earlierSet(name: string): Promise<unknown> | undefined {
    return this.#tableWrites && this.#writer!.pending(name);
  }

  /** Undefined for a miss. A saved row that was cached before its table gained or lost a column is dropped. */
  async #read(name: string, call: CallOptions | undefined): Promise<V | Negative | undefined> {
    const scope = this.#scope;
    // A waiting `set` must have begun before `#earlierSet` can see it.
    if (this.#tableWrites !== undefined && scope.mustWait("read", name))
      await scope.inOrder("read", name, call, () => {});
    const earlier = this.#earlierSet(name);
    if (earlier !== undefined) await scope.within(earlier, call);
    const cached = await read(scope, name, call, readRules);
    const isOutdated =
      cached !== undefined && cached !== negative && scope.rules.table?.hasColumnsOf(cached) === false;
    return scope.counts.read(isOutdated && (await forget(scope, name, false, call)) ? undefined : cached);
  }

  /** Reads all keys, loads the misses together, and adds each key's value or error to `results`. */
  async #getChunk(
    keys: readonly BackedKey[],
    bulk: BulkCall,
    call: CallOptions | undefined,
    results: Results<V>,
  ): Promise<void> {
    const scope = this.#scope;
    const reads = await Promise.allSettled(
      keys.map(async (key) => {
        const name = scope.nameOf(key);
        return { name, value: await bulk.attempt(scope.key(name), (limits) => this.#read(name, limits)) };
      }),
    );
    const misses = reads.flatMap((one) =>
      one.status === "fulfilled" && one.value.value === undefined ? [one.value.name] : [],
    );
    // Keys that are spelled differently, such as 7 and "7", may have the same name.
    const missedNames = [...new Set(misses)];
    const loads = await Promise.allSettled(
      this.#loader.load(missedNames).map((load) => scope.within(load, call)),
    );
    for (const [i, cached] of reads.entries()) {
      const loaded =
        cached.status === "fulfilled" ? loads[missedNames.indexOf(cached.value.name)] : undefined;
      const outcome = loaded ?? cached;
      if (outcome.status === "rejected") results.errors.set(String(keys[i]), outcome.reason as Error);
      else if (outcome.value.value !== undefined && outcome.value.value !== negative)
        results.set(String(keys[i]), outcome.value.value as V);
    }
  }
}
