/** A cache that reads through to the application's `load`, and writes behind to its `save`. */
import { type Outcome, RingcacheError } from "../../base/errors.ts";
import { keptAlive, raceTimeout } from "../../base/runtime.ts";
import { unsavedShare } from "../../config/config.ts";
import { described, requireIterable } from "../../config/options.ts";
import { Code, ofKey, operation } from "../../engine/keyspace/operation.ts";
import type { Result } from "../../engine/keyspace/result.ts";
import { PutNotice } from "../../engine/operations/backed.ts";
import { type Put, type PutResult, storedOf } from "../../engine/operations/types/entries.ts";
import type { Encoded } from "../encoding/codec.ts";
import { Results, requireComplete } from "../encoding/results.ts";
import { jsonSerializer } from "../encoding/serializers.ts";
import { type CallOptions, checkCall, isOne, timeoutMsOf, unlessAborted } from "../options/calls.ts";
import { inChunks } from "../requests/chunks.ts";
import { type Negative, negative, type ReadRules, read } from "../requests/reading.ts";
import type { Scope } from "../requests/scope.ts";
import { Updates } from "../updates/updates.ts";
import { BackedScope } from "./backed-scope.ts";
import { absent, Loader } from "./loader.ts";
import { type BackedCacheOptions, backedRulesOf, fullNameOf } from "./options.ts";
import { Saver } from "./saver.ts";

/** Names the `Cache` method that returns a {@link BackedCache}. Shared by all copies of this package. */
export const backedCacheMethod: unique symbol = Symbol.for("ringcache.backedCache");

const readRules: ReadRules<Negative> = { ifNegative: negative, needsMetadata: true };

/**
 * Besides the errors of a `Cache`, a method that loads
 * throws FACTORY_FAILED and FACTORY_TIMEOUT, and a write throws MEMORY_FULL once unsaved entries fill a quarter of `maxMemory`.
 */
export class BackedCache<V = unknown> {
  readonly #scope: BackedScope<V>;
  readonly #loader: Loader<V>;
  readonly #saver: Saver<V>;
  readonly #updates: Pick<Updates<V>, "update">;

  /** @internal Use `backedCache`. */
  constructor(parent: Scope<V>, name: string, options: BackedCacheOptions<V>) {
    const scope = new BackedScope(parent, fullNameOf(parent.prefix, name));
    const rules = backedRulesOf(options);
    this.#scope = scope;
    this.#loader = new Loader(scope, rules);
    this.#saver = new Saver(scope, rules);
    this.#updates = new Updates(scope, {
      load: async (key, call) => {
        const { storeError } = await this.#within(this.#loader.load([key])[0]!, call);
        if (storeError !== undefined) throw storeError;
      },
      store: (key, encoded, put, call) => this.#store(key, encoded, put, call),
    });
  }

  /**
   * Returns the value, or undefined if the key has none. A miss is loaded once in the whole cluster.
   *
   * @example
   * await backed.get("7"); // undefined
   */
  async get(key: string, call?: CallOptions): Promise<V | undefined> {
    checkCall(call, "get");
    const cached = this.#scope.counts.read(await read(this.#scope, key, call, readRules));
    if (cached !== undefined) return cached === negative ? undefined : cached;
    return (await this.#within(this.#loader.load([key])[0]!, call)).value;
  }

  /** Like `get`, but loads up to 256 keys at once. Keys without a value are omitted. Throws BATCH_FAILED. */
  async getMany(keys: Iterable<string>, call?: CallOptions): Promise<Results<V>> {
    requireIterable(keys, "getMany", '["7"]');
    checkCall(call, "getMany");
    const results = new Results<V>();
    const limit = call?.timeout === undefined ? undefined : { timeout: call.timeout };
    await inChunks(new Set(keys), { signal: call?.signal }, (chunk) => this.#getChunk(chunk, limit, results));
    return requireComplete(results, "getMany");
  }

  /**
   * Stores the value, and resolves once the cluster has it. It is saved within `delay`.
   *
   * @example
   * await backed.set("7", ["book"]);
   * await backed.get("7"); // ["book"]
   */
  async set(key: string, value: V, call?: CallOptions): Promise<void> {
    checkCall(call, "set");
    await this.#store(key, this.#scope.codec.encode(value), {}, call);
  }

  /** Deletes the value. `save` gets a change without one. */
  async delete(key: string, call?: CallOptions): Promise<void> {
    checkCall(call, "delete");
    await this.#store(key, absent, {}, call);
  }

  /**
   * Like `Cache.update`, but first loads a missing entry.
   *
   * @example
   * await backed.update("7", (items = []) => [...items, "book"]); // ["book"]
   */
  async update(
    key: string,
    next: (value: V | undefined) => V | undefined | Promise<V | undefined>,
    call?: CallOptions,
  ): Promise<V | undefined> {
    checkCall(call, "update");
    return await keptAlive(this.#scope.host.runtime, this.#updates.update(key, next, call));
  }

  /**
   * Adds a whole number and returns the sum. A key without a value counts as 0. Throws FIELD_INVALID.
   *
   * @example
   * await backed.increment("views", 5); // 5
   */
  async increment(key: string, by = 1, call?: CallOptions): Promise<number> {
    if (!Number.isSafeInteger(by))
      throw new RingcacheError("FIELD_INVALID", `increment requires a whole number, not ${described(by)}`);
    checkCall(call, "increment");
    const isJson = this.#scope.codec.serializer === jsonSerializer;
    const sum = isJson ? await this.#addOnOwner(key, by, call) : undefined;
    if (sum !== undefined) return sum;
    const add = (value: unknown = 0): V => {
      const total = (value as number) + by;
      if (Number.isSafeInteger(value) && Number.isSafeInteger(total)) return total as V;
      const message = `can't add ${by} to ${described(value)}, the value of ${described(key)}: both it and the sum must be safe integers`;
      throw new RingcacheError("FIELD_INVALID", message);
    };
    return (await this.update(key, add, call)) as number;
  }

  /**
   * Drops the cached entry, so that the next read loads it. Call it after changing a row without this cache. Returns false if
   * the entry is unsaved: then it stays, and will overwrite the row.
   */
  async forget(key: string, call?: CallOptions): Promise<boolean> {
    checkCall(call, "forget");
    return await this.#scope.execute(ofKey(Code.forgetSaved, this.#scope.key(key)), isOne, call);
  }

  /**
   * Saves every write that any process had acknowledged before the call. It retries until `timeout`, and then throws
   * SAVE_FAILED with the last error, or DEADLINE_EXCEEDED.
   *
   * @example
   * await backed.set("7", ["book"]);
   * await backed.flush({ timeout: "30s" });
   */
  async flush(call?: CallOptions): Promise<void> {
    checkCall(call, "flush");
    const { handle, runtime } = this.#scope.host;
    const timeoutMs = call?.timeout === undefined ? handle.requestDeadlineMs : timeoutMsOf(call.timeout);
    await keptAlive(runtime, this.#scope.joined(call));
    await this.#within(this.#saver.flush(timeoutMs), call?.signal && { signal: call.signal }, "unknown");
  }

  async #getChunk(
    keys: readonly string[],
    call: CallOptions | undefined,
    results: Results<V>,
  ): Promise<void> {
    const reads = await Promise.allSettled(
      keys.map(async (key) => this.#scope.counts.read(await read(this.#scope, key, call, readRules))),
    );
    const missing = keys.filter((_, i) => reads[i]!.status === "fulfilled" && reads[i]!.value === undefined);
    const loads = this.#loader.load(missing).map(async (load) => (await this.#within(load, call)).value);
    const loaded = new Map((await Promise.allSettled(loads)).map((outcome, i) => [missing[i]!, outcome]));
    for (const [i, key] of keys.entries()) {
      const outcome = loaded.get(key) ?? reads[i]!;
      if (outcome.status === "rejected") results.errors.set(key, outcome.reason as Error);
      else if (outcome.value !== undefined && outcome.value !== negative)
        results.set(key, outcome.value as V);
    }
  }

  async #store(name: string, encoded: Encoded, put: Put, call: CallOptions | undefined): Promise<PutResult> {
    const key = this.#scope.key(name);
    const options = { if: put.if, turn: put.turn ?? 0, isUnsaved: true } as Put;
    const writing = this.#scope.store(key, encoded, options, numbersOf, call);
    return storedOf(await this.#acknowledge(name, key, writing, () => encoded, call));
  }

  /** Resolves with the result of a write once it may be acknowledged. `encodedOf` returns what it has stored. */
  async #acknowledge(
    name: string,
    key: Buffer,
    writing: Promise<readonly number[]>,
    encodedOf: (result: readonly number[]) => Encoded,
    call: CallOptions | undefined,
  ): Promise<readonly number[]> {
    const { unsaved, handle } = this.#scope.host;
    const { writes } = unsaved;
    writes.count++;
    try {
      const result = await writing;
      const [stored, , , , notice] = result;
      if (notice === PutNotice.full) throw fullError(this.#scope.namespace);
      if (stored === 0) return result;
      if (notice === PutNotice.saveNow || unsaved.isStopping) {
        const limit = { ...call, timeout: call?.timeout ?? handle.requestDeadlineMs / 1_000 };
        await this.#within(this.#saver.saveNow(name, encodedOf(result), storedOf(result)), limit, "unknown");
      } else this.#saver.written(key);
      return result;
    } finally {
      writes.ended();
    }
  }

  /** Increments in one round trip. Undefined if the owner can't: see `addUnsaved`. */
  async #addOnOwner(name: string, by: number, call: CallOptions | undefined): Promise<number | undefined> {
    const scope = this.#scope;
    const key = scope.key(name);
    const writing = scope.execute(operation(Code.addUnsaved, [key], { delta: by }), numbersOf, call);
    const sumOf = (result: readonly number[]): number | undefined => result[5];
    return sumOf(
      await this.#acknowledge(name, key, writing, (result) => scope.codec.encode(sumOf(result) as V), call),
    );
  }

  /** Ends the caller's wait, but not the work, which other callers may share. */
  #within<T>(work: Promise<T>, call: CallOptions | undefined, outcome: Outcome = "none"): Promise<T> {
    const { runtime } = this.#scope.host;
    const { signal, timeout } = call ?? {};
    const timeUp = (): never => {
      const message = `the database did not answer within the timeout of ${described(timeout)}`;
      throw new RingcacheError("DEADLINE_EXCEEDED", message, { outcome });
    };
    const timed = timeout === undefined ? work : raceTimeout(runtime, work, timeoutMsOf(timeout), timeUp);
    return keptAlive(runtime, signal === undefined ? timed : unlessAborted(timed, signal, outcome));
  }
}

function numbersOf(result: Result): readonly number[] {
  return result as readonly number[];
}

function fullError(name: string): RingcacheError {
  const message = `can't write to "${name}": unsaved entries have reached their limit of ${100 * unsavedShare}% of max memory on a node, because saves are failing or too slow`;
  return new RingcacheError("MEMORY_FULL", message);
}
