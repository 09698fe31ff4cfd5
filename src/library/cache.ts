/** The library's public API: a cache of typed values, backed by a node in the application's process. */

import { brand } from "../base/brand.ts";
import { RingcacheError } from "../base/errors.ts";
import { keptAlive } from "../base/runtime.ts";
import type { Duration } from "../config/durations.ts";
import { refuseExtra, requireFunction } from "../config/options.ts";
import { atomicBatchOf, Code, ofKey, operation } from "../engine/keyspace/operation.ts";
import type { CacheNode } from "../node/node.ts";
import { type BindOptions, bindToProcess } from "../process/process-binding.ts";
import type { StatusReport } from "../reports/report.ts";
import { BackedCache, backedCacheMethod } from "./backed/backed-cache.ts";
import type { BackedCacheOptions } from "./backed/options.ts";
import { increment } from "./counters.ts";
import { requireKey } from "./encoding/keys.ts";
import type { Results } from "./encoding/results.ts";
import {
  compareAndSet,
  conditionalResultOf,
  conditionOf,
  type Entry,
  pull,
  readEntry,
  type Stored,
} from "./entries.ts";
import { type ClearOptions, clear, type InvalidateOptions, invalidateTag } from "./invalidating.ts";
import { type IterationOptions, iterateEntries, iterateKeys } from "./iteration.ts";
import { LimitCounters, limitCountersMethod } from "./limit-counters.ts";
import type { Factory, FactoryContext } from "./loads/factory-call.ts";
import { getOrSet } from "./loads/get-or-set.ts";
import {
  forcedInOrder,
  getOrSetMany,
  type ManyContext,
  type ManyFactory,
  type Pairs,
} from "./loads/loading-many.ts";
import { type Lease, type LockOptions, lock } from "./locks.ts";
import { type Memoized, type MemoizeOptions, memoize } from "./memoize.ts";
import { type NamespaceOptions, namespaceScopeOf } from "./namespaces.ts";
import { Mark, Weight } from "./node/call-budget.ts";
import { type CallOptions, checkCall, isOne } from "./options/calls.ts";
import { type Condition, putWith, type SetOptions, snapshotOf } from "./options/entry-options.ts";
import { isFromMap, refuseExtraArguments } from "./options/extra-arguments.ts";
import { callOptionsOf, setOptionsOf } from "./options/lenient-options.ts";
import { checkLoad, type LoadOptions } from "./options/load-options.ts";
import {
  cursorScope,
  type QueryBackend,
  QueryResults,
  queryBackendMethod,
  requireCurrentCaller,
  scopeIdOf,
  signalKeyOf,
} from "./query-backend.ts";
import {
  peekRateLimit,
  type RateLimit,
  type RateLimitOptions,
  rateLimit,
  resetRateLimit,
} from "./rate-limiting.ts";
import type { Host } from "./requests/host.ts";
import { deleteMany, getMany, setMany } from "./requests/many.ts";
import { exists, read } from "./requests/reading.ts";
import { Scope, type ScopeOptions } from "./requests/scope.ts";
import type { Limits } from "./requests/send.ts";
import { SessionBackend, sessionBackendMethod } from "./session-backend.ts";
import { Updates } from "./updates/updates.ts";
import { type Change, type WatchOptions, watch } from "./watching.ts";
import { type LockContext, type WithLockOptions, withLock } from "./with-lock.ts";

/** The result type of a load: `V` for a typed cache, and the factory's result type `T` for an untyped one. */
export type Inferred<V, T> = V & (unknown extends V ? T : unknown);

// Generic methods are overloaded, with equal type parameters, so that a mock or wrapper that isn't generic still
// matches them. They infer `Own` from `this`, because a condition on `V` would stop a typed cache from being passed as
// a `Cache`.
export class Cache<V = unknown> implements AsyncDisposable {
  readonly #scope: Scope<V>;
  /** Called by `close` instead of closing the host, if other caches share the host. */
  readonly #release: (() => Promise<void>) | undefined;
  #updates: Pick<Updates<V>, "update"> | undefined;

  static {
    // `get`, `set` and `getOrSet` check their own arguments, which saves a call on the hot paths.
    refuseExtraArguments(Cache.prototype, {
      counts: {
        ...{ status: 0, metrics: 0, whenJoined: 0, redisUrl: 0, close: 0, bindToProcess: 1, namespace: 2 },
        ...{
          peek: 1,
          has: 2,
          entry: 2,
          getMany: 2,
          getOrSetMany: 3,
          memoize: 2,
          keys: 1,
          entries: 1,
          watch: 1,
        },
        ...{ compareAndSet: 4, update: 3, increment: 3, touch: 3, setMany: 2 },
        ...{ delete: 2, pull: 2, expire: 2, deleteMany: 2, invalidateTag: 2, clear: 1 },
        ...{ rateLimit: 2, peekRateLimit: 2, resetRateLimit: 2, lock: 2, withLock: 3 },
      },
      synchronous: ["peek", "memoize", "namespace", "keys", "entries", "watch"],
      mappable: ["peek", "has", "delete"],
    });
    Object.defineProperty(Cache.prototype, sessionBackendMethod, {
      value(this: Cache): SessionBackend {
        return new SessionBackend(this.#scope);
      },
    });
    Object.defineProperty(Cache.prototype, backedCacheMethod, {
      value(this: Cache, name: string, options: BackedCacheOptions<unknown>): BackedCache {
        return new BackedCache(this.#scope, name, options);
      },
    });
    Object.defineProperty(Cache.prototype, limitCountersMethod, {
      value(this: Cache, name: string, windowMs: number) {
        return new LimitCounters(this.#scope, name, windowMs);
      },
    });
    Object.defineProperty(Cache.prototype, queryBackendMethod, {
      value(this: Cache, level?: number): QueryBackend<Cache> {
        requireCurrentCaller(level);
        const { host } = this.#scope;
        const cursors = new Cache(host, cursorScope());
        return {
          host,
          cursors,
          scopeId: scopeIdOf(this.#scope),
          resultsOf: (sourceId) => new QueryResults(this.#scope, sourceId),
          signalKeyOf: (name, endsWithResults) => signalKeyOf(this.#scope, name, endsWithResults),
        };
      },
    });
  }

  /** @internal Use `sharedCache`. */
  constructor(host: Host, options: ScopeOptions<V>, release?: () => Promise<void>) {
    this.#scope = new Scope(host, options);
    this.#release = release;
  }

  /**
   * The underlying node, with its ring, events and statistics. Only for `createCache`: with `sharedCache` it throws
   * NODE_INACCESSIBLE. Throws NOT_READY before {@link whenJoined} resolves.
   */
  get node(): CacheNode {
    const { handle, isShared } = this.#scope.host;
    if (!isShared) return handle.node!;
    throw new RingcacheError(
      "NODE_INACCESSIBLE",
      "sharedCache runs its node on another thread: use cache.status() and cache.metrics(), or createCache for cache.node",
    );
  }

  /**
   * The cluster's members, partitions and warnings, as this node sees them. Throws NOT_READY and CLOSED.
   *
   * @example
   * await cache.whenJoined();
   * (await cache.status()).members.length; // 1
   */
  status(): Promise<StatusReport> {
    return this.#keptAlive(this.#scope.host.status());
  }

  /**
   * This node's metrics in the Prometheus text format. Throws NOT_READY and CLOSED.
   *
   * @example
   * await cache.whenJoined();
   * (await cache.metrics()).includes("ringcache_memory_used_bytes"); // true
   */
  metrics(): Promise<string> {
    return this.#keptAlive(this.#scope.host.metrics());
  }

  /**
   * Resolves once the node has joined, which takes time with `sharedCache` and `join: "background"`. Rejects with
   * CLOSED, and with every error that needs an operator, such as COORDINATION_REFUSED or JOIN_REFUSED. If the node's
   * ID, port or data folder is in use, it rejects after `startTimeoutMs`. The node keeps trying, so a later call may
   * resolve.
   *
   * @example
   * await cache.whenJoined();
   * (await cache.status()).coordination; // "connected"
   */
  async whenJoined(): Promise<void> {
    await this.#scope.host.handle.joining?.joinedUnlessBlocked();
  }

  /**
   * Ties the cache to its process. On SIGTERM and SIGINT it hands its entries over before the application's own
   * listeners run, or before the process exits if there are none. `sharedCache` hands over on these signals even
   * without this call. Resolves when another process can be stopped safely, and then reports ready to PM2 and
   * `node:cluster`. Await it before the application listens. Rejects on a permanent error, such as
   * COORDINATION_REFUSED. For outages, see "Starting during an outage" in `docs/reference/lifecycle.md`.
   *
   * @example
   * await cache.bindToProcess({ reportReady: false });
   */
  bindToProcess(options: BindOptions = {}): Promise<void> {
    return this.#keptAlive(bindToProcess(options, () => this.#scope.host.bind()));
  }

  /**
   * The URL at which this process's Redis clients reach the cluster. It needs `sharedCache({ redis: true })`, contains
   * a password, and is valid until the cache closes. Resolves when the node has joined, or in an outage when
   * `bindToProcess` would. Throws OPTION_INVALID, PORT_UNUSABLE, and permanent join errors such as
   * COORDINATION_REFUSED.
   *
   * @example
   * const redis = new Redis(await cache.redisUrl());
   * await redis.ping(); // "PONG"
   * await redis.quit();
   */
  redisUrl(): Promise<string> {
    return this.#keptAlive(this.#scope.host.redisUrl());
  }

  /**
   * Returns the value, or undefined if the key doesn't exist. A key is 1 to 65,536 bytes of UTF-8. All operations can
   * throw KEY_MISSING, KEY_INVALID, KEY_TOO_LONG, DEADLINE_EXCEEDED, OVERLOADED, LINK_LOST, ABORTED and CLOSED; the
   * error's `outcome` says whether the operation may have been executed.
   *
   * @example
   * await cache.set("a", 1);
   * await cache.get("a"); // 1
   */
  get<T extends V = V>(key: string): Promise<T | undefined>;
  get<T extends V = V>(key: string, call?: CallOptions | number): Promise<T | undefined>;
  get(key: string, call?: CallOptions | number, ...extra: unknown[]): Promise<V | undefined> {
    try {
      if (extra.length > 0 && isFromMap(call, extra[0])) return this.get(key);
      if (extra.length > 0) refuseExtra(extra, "get");
      const { counts, host } = this.#scope;
      const value = read(this.#scope, key, callOptionsOf(call, "get"));
      // Not `async`, which would add promises to every read.
      if (!(value instanceof Promise)) return Promise.resolve(counts.read(value));
      return host.handle.calls.isRefusal(value) ? value : value.then((found) => counts.read(found));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Synchronously returns a valid value from the near cache, or undefined. Throws KEY_MISSING and KEY_INVALID.
   *
   * @example
   * await cache.set("a", 1);
   * cache.peek("a") ?? (await cache.get("a")); // 1
   */
  peek(key: string): V | undefined {
    const value = this.#scope.mustWait("read", key) ? undefined : this.#scope.nearFor(key)?.peek(key);
    if (value === undefined) requireKey(key);
    return value;
  }

  /**
   * Returns the value. On a miss, runs `factory` and stores its result. Only one caller in the cluster runs the
   * factory; the others wait or get a stale value. The result isn't stored if the key was written or invalidated during
   * the load. Throws FACTORY_FAILED and FACTORY_TIMEOUT unless there is a stale value. `signal` and `timeout` end only
   * this caller's wait. If another process's factory fails or outlasts `timeout`, this process runs its own factory. If
   * the cache is unreachable, `factory` runs without the cache.
   *
   * @example
   * await cache.getOrSet("user:1", async () => "Alice", { ttl: "10m" }); // "Alice"
   * await cache.getOrSet("user:1", async () => "Bob"); // "Alice"
   */
  getOrSet<T extends V, Own = V>(
    this: Cache<Own>,
    key: string,
    factory: (context: FactoryContext<V>) => T | PromiseLike<T>,
    options?: LoadOptions,
  ): Promise<Inferred<Own, T>>;
  getOrSet<T extends V, Own = V>(
    this: Cache<Own>,
    key: string,
    factory: (context: FactoryContext<V>) => T | undefined | PromiseLike<T | undefined>,
    options?: LoadOptions,
  ): Promise<Inferred<Own, T> | undefined>;
  getOrSet<_T extends V, _Own = V>(
    key: string,
    factory: Factory<V>,
    options?: LoadOptions,
  ): Promise<V | undefined>;
  getOrSet(
    key: string,
    factory: Factory<V>,
    options?: LoadOptions,
    ...extra: unknown[]
  ): Promise<V | undefined> {
    try {
      if (extra.length > 0) refuseExtra(extra, "getOrSet");
      requireFunction(factory, "factory");
      if (options !== undefined) checkLoad(options, "getOrSet");
      const scope = this.#scope;
      if (options?.forceFresh !== true) return getOrSet(scope, key, factory, options);
      const forced = snapshotOf(options);
      return forcedInOrder(scope, key, forced, () => getOrSet(scope, key, factory, forced));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Like `getOrSet`, but calls `factory` with the missing keys in batches of up to 256. Throws BATCH_FAILED if
   * a key fails and has no stale value. `timeout` applies per key, and `signal` aborts the whole call.
   *
   * @example
   * const names = await cache.getOrSetMany(["1", "2"], ({ keys }) => keys.map((id) => [id, "user " + id]));
   * names.get("2"); // "user 2"
   */
  getOrSetMany<T extends V, Own = V>(
    this: Cache<Own>,
    keys: Iterable<string>,
    factory: (context: ManyContext<V>) => Pairs<T> | Promise<Pairs<T>>,
    options?: LoadOptions,
  ): Promise<Results<Inferred<Own, T>>>;
  getOrSetMany<_T extends V, _Own = V>(
    keys: Iterable<string>,
    factory: ManyFactory<V>,
    options?: LoadOptions,
  ): Promise<Results<V>>;
  getOrSetMany(
    keys: Iterable<string>,
    factory: ManyFactory<V>,
    options: LoadOptions = {},
  ): Promise<Results<V>> {
    return getOrSetMany(this.#scope, keys, factory, options);
  }

  /**
   * Returns a function that caches the results of `fn` as `getOrSet` does, under keys that it derives from the arguments.
   * `fn` is called without `this`, and `rethrow` defaults to true. Throws OPTION_INVALID, also without a `ttl`, or if the
   * process has memoized another function under the `name`. A call rejects with KEY_INVALID if an argument isn't data,
   * such as a function.
   *
   * @example
   * const double = cache.memoize(async (n) => 2 * n, { name: "double", ttl: "10m" });
   * await double(21); // 42
   * await double.invalidate(21); // true
   */
  memoize<F extends (...args: never[]) => unknown>(
    fn: F,
    options: MemoizeOptions<Parameters<F>>,
  ): Memoized<Parameters<F>, Awaited<ReturnType<F>>> {
    const cacheOf = (scope: ScopeOptions<unknown>): Cache => new Cache(this.#scope.host, scope);
    return memoize(this.#scope, cacheOf, fn as (...args: Parameters<F>) => Awaited<ReturnType<F>>, options);
  }

  /**
   * Invalidates all entries with any of the tags, in all namespaces. It sends a message to every member, even if no
   * entry has one of the tags, so it costs more than `delete`. Once it resolves, no read returns those entries again.
   * Rejects if a partition is unreachable; retrying is safe.
   *
   * @example
   * await cache.set("a", 1, { tags: ["prices"] });
   * await cache.invalidateTag(["prices", "stock"]);
   * await cache.get("a"); // undefined
   */
  invalidateTag(tag: string | readonly string[], options?: InvalidateOptions): Promise<void> {
    return this.#admitted(
      () => this.#keptAlive(invalidateTag(this.#scope, tag, options)),
      Weight.load,
      Mark.reserve,
    );
  }

  /**
   * Removes the cached values of the cache or namespace, with the same guarantees as `invalidateTag`. It keeps
   * sessions, locks, rate-limit counters and the keys of Redis clients, unless you pass `all`. Throws OPTION_INVALID
   * if the namespace's full name exceeds 254 bytes.
   *
   * @example
   * await cache.set("a", 1);
   * await cache.clear();
   * await cache.get("a"); // undefined
   */
  clear(options?: ClearOptions): Promise<void> {
    return this.#admitted(() => this.#keptAlive(clear(this.#scope, options)), Weight.load, Mark.reserve);
  }

  /**
   * Returns the value and its metadata, even if it is stale, or undefined if the key doesn't exist.
   *
   * @example
   * await cache.set("a", 1, { tags: ["prices"] });
   * (await cache.entry("a")).tags; // ["prices"]
   */
  entry(key: string, call?: CallOptions): Promise<Entry<V> | undefined> {
    return this.#admitted(() => readEntry(this.#scope, key, call));
  }

  /**
   * Stores a value. With `if`, the result says whether the condition was met. Also throws VALUE_TOO_LARGE (over 16
   * MiB), FIELD_INVALID for a value that the serializer would alter, TTL_INVALID and OPTION_INVALID.
   *
   * @example
   * await cache.set("a", 1, { ttl: "10m" });
   * (await cache.set("a", 2, { if: "absent" })).stored; // false
   */
  set(key: string, value: V, options: SetOptions & { readonly if: Condition }): Promise<Stored>;
  set(key: string, value: V, options?: SetOptions): Promise<void>;
  set(key: string, value: V, given?: SetOptions, ...extra: unknown[]): Promise<unknown> {
    const { calls } = this.#scope.host.handle;
    // Not `async`: a suspended call would keep its encoded value, even after the node has stored that.
    try {
      if (extra.length > 0) refuseExtra(extra, "set");
      return calls.isFull() ? calls.refusal() : this.#set(key, value, given);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #set(key: string, value: V, given: SetOptions | undefined): Promise<unknown> {
    const options = setOptionsOf(given, "set");
    const scope = this.#scope;
    const encoded = scope.codec.encode(value);
    const put = scope.put(options, "set");
    const bytes = scope.key(key);
    const condition = options?.if;
    if (condition === undefined && scope.order.isEmpty)
      return scope.store(bytes, encoded, put, nothing, options);
    const conditional = condition === undefined ? undefined : { ...put, if: conditionOf(condition) };
    const store = (rest?: Limits): Promise<unknown> =>
      conditional === undefined
        ? scope.store(bytes, encoded, put, nothing, rest)
        : scope.store(bytes, encoded, conditional, conditionalResultOf, rest);
    return scope.inOrder("write", key, options, store, encoded.bytes.length);
  }

  /**
   * Stores `value` if the current value equals `expected` (undefined for a missing key), and returns whether it did.
   * Serialized bytes are compared, so JSON objects with a different field order are not equal. The ttl applies to the
   * new value; omitted or 0 means no expiry. Also throws VALUE_TOO_LARGE (both values together over 16 MiB) and
   * TTL_INVALID.
   *
   * @example
   * await cache.compareAndSet("order", undefined, "open"); // true
   * await cache.compareAndSet("order", "paid", "sent"); // false
   */
  compareAndSet(key: string, expected: V | undefined, value: V, options?: SetOptions): Promise<boolean> {
    return this.#admitted(() => compareAndSet(this.#scope, key, expected, value, options));
  }

  /**
   * Calls `next` with the current value (undefined on a miss), then stores and returns its result. If `next` returns
   * undefined, nothing is stored, and the call throws FIELD_INVALID if `next` has modified its argument. Expiry and
   * tags are kept unless `options` overrides them. Concurrent updates take turns, and `next` may run more than once.
   * This process's later writes of the key wait for the update. Throws VERSION_CHANGED after 50 attempts, if `next`
   * takes over 1 s or other writes keep changing the entry. Throws VERSION_MISMATCH for an entry of another `version`,
   * unless a factory has loaded it.
   *
   * @example
   * await cache.update("cart", (items = []) => [...items, "book"]); // ["book"]
   */
  update(
    key: string,
    next: (value: V | undefined) => V | undefined | Promise<V | undefined>,
    options?: SetOptions,
  ): Promise<V | undefined> {
    this.#updates ??= new Updates(this.#scope);
    const updates = this.#updates;
    return this.#admitted(() => this.#keptAlive(updates.update(key, next, options)), Weight.load);
  }

  /**
   * Adds an integer to a counter and returns the sum. A missing key counts as 0. The `ttl` starts at the first
   * increment, and the cache's `defaults` don't change it. All `version`s share the counter. It is evicted like any
   * entry of its namespace, so use `rateLimit` for limits.
   *
   * @example
   * await cache.increment("visits", 5, { ttl: "1h" }); // 5
   */
  increment(key: string, by = 1, options?: SetOptions): Promise<number> {
    return this.#admitted(() => increment(this.#scope, key, by, options));
  }

  /**
   * Counts a call against a fixed window, in one round trip. With `tolerance`, most calls need no round trip. A denied
   * call isn't counted. Calls share a counter if they have the same key, window and `name`, or without a name, the same
   * key, window and `limit`. Counters have their own share of memory, an eighth of `maxMemory`, within which nothing
   * evicts them. Throws OPTION_INVALID, also for a `window` that changes between calls.
   *
   * @example
   * (await cache.rateLimit("alice", { name: "login", limit: 5, window: "15m" })).remaining; // 4
   */
  rateLimit(key: string, options: RateLimitOptions): Promise<RateLimit> {
    return this.#admitted(() => rateLimit(this.#scope, key, options));
  }

  /**
   * Returns the state of a limit without counting a call. `allowed` says whether a call with these options would be allowed now.
   *
   * @example
   * (await cache.peekRateLimit("alice", { name: "login", limit: 5, window: "15m" })).remaining; // 5
   */
  peekRateLimit(key: string, options: RateLimitOptions): Promise<RateLimit> {
    return this.#admitted(() => this.#keptAlive(peekRateLimit(this.#scope, key, options)), Weight.load);
  }

  /**
   * Resets the key's counter for the limit that these options identify, so that the key's next call starts a new
   * window.
   *
   * @example
   * const login = { name: "login", limit: 5, window: "15m" };
   * await cache.rateLimit("alice", login);
   * await cache.resetRateLimit("alice", login);
   * (await cache.peekRateLimit("alice", login)).remaining; // 5
   */
  resetRateLimit(key: string, options: RateLimitOptions): Promise<void> {
    return this.#admitted(() => this.#keptAlive(resetRateLimit(this.#scope, key, options)), Weight.load);
  }

  /**
   * Deletes the entry and returns whether it existed.
   *
   * @example
   * await cache.set("a", 1);
   * await cache.delete("a"); // true
   */
  delete(key: string, call?: CallOptions | number): Promise<boolean> {
    return this.#admitted(
      async () =>
        await this.#scope.write(key, this.#scope.deletion(key), isOne, callOptionsOf(call, "delete")),
      Weight.call,
      Mark.reserve,
    );
  }

  /**
   * Atomically reads and deletes the entry: of concurrent callers, only one gets the value. Throws VERSION_MISMATCH for
   * an entry of another `version`, unless a factory has loaded it.
   *
   * @example
   * await cache.set("code", 1234);
   * await cache.pull("code"); // 1234
   * await cache.pull("code"); // undefined
   */
  pull(key: string, call?: CallOptions): Promise<V | undefined> {
    return this.#admitted(() => pull(this.#scope, key, call));
  }

  /**
   * Checks whether the entry exists, without fetching its value.
   *
   * @example
   * await cache.has("a"); // false
   */
  has(key: string, call?: CallOptions | number): Promise<boolean> {
    return this.#admitted(async () => await exists(this.#scope, key, callOptionsOf(call, "has")));
  }

  /**
   * Expires the entry now and returns whether it existed. An entry stored with `stale` becomes stale; any other is
   * removed.
   *
   * @example
   * await cache.set("a", 1, { ttl: "10m", stale: "1h" });
   * await cache.expire("a"); // true
   * (await cache.entry("a")).isStale; // true
   */
  expire(key: string, call?: CallOptions): Promise<boolean> {
    return this.#admitted(
      async () => {
        checkCall(call, "expire");
        return await this.#scope.write(key, ofKey(Code.outdate, this.#scope.key(key)), isOne, call);
      },
      Weight.call,
      Mark.reserve,
    );
  }

  /**
   * Sets a new `ttl`, counted from now, and returns whether the entry exists. 0 means no expiry.
   *
   * @example
   * await cache.set("a", 1, { ttl: "10m" });
   * await cache.touch("a", "1h"); // true
   */
  touch(key: string, ttl: Duration, call?: CallOptions): Promise<boolean> {
    return this.#admitted(async () => {
      checkCall(call, "touch");
      if (ttl === undefined)
        throw new RingcacheError("TTL_INVALID", "touch requires a ttl, such as 60, or 0 for no expiry");
      const { expiry = 0 } = putWith({ ttl }, undefined, "touch", this.#scope.host.runtime);
      const bytes = this.#scope.key(key);
      const expire = operation(Code.expire, [bytes], { expiry });
      const both = atomicBatchOf([expire, ofKey(Code.exists, bytes)]);
      return await this.#scope.write(key, both, ([, exists]) => exists === 1, call);
    });
  }

  /**
   * Reads several keys with one message per owner. Missing keys are omitted. Throws BATCH_FAILED if a key fails.
   *
   * @example
   * await cache.set("a", 1);
   * [...(await cache.getMany(["a", "b"]))]; // [["a", 1]]
   */
  getMany<T extends V = V>(keys: Iterable<string>): Promise<Results<T>>;
  getMany<T extends V = V>(keys: Iterable<string>, call?: CallOptions): Promise<Results<T>>;
  getMany(keys: Iterable<string>, call?: CallOptions): Promise<Results<V>> {
    return this.#admitted(() => this.#keptAlive(getMany(this.#scope, keys, call)), Weight.load);
  }

  /**
   * Stores each entry independently. Throws BATCH_FAILED if one fails; the others are still stored.
   *
   * @example
   * await cache.setMany([["a", 1], ["b", 2]], { ttl: "10m" });
   * await cache.get("b"); // 2
   */
  setMany(entries: Iterable<readonly [string, V]>, options?: SetOptions): Promise<Results<true>> {
    return this.#admitted(() => this.#keptAlive(setMany(this.#scope, entries, options)), Weight.load);
  }

  /**
   * Deletes several keys and returns whether each existed. Throws BATCH_FAILED if one fails; the others are still deleted.
   *
   * @example
   * await cache.set("a", 1);
   * [...(await cache.deleteMany(["a", "b"]))]; // [["a", true], ["b", false]]
   */
  deleteMany(keys: Iterable<string>, call?: CallOptions): Promise<Results<boolean>> {
    return this.#admitted(
      () => this.#keptAlive(deleteMany(this.#scope, keys, call)),
      Weight.load,
      Mark.reserve,
    );
  }

  /**
   * Yields every key once, except the keys of locks and of this process's session stores, in no particular order. Keys
   * added or removed during iteration may or may not appear.
   *
   * @example
   * await cache.set("user:1", "Alice");
   * for await (const key of cache.keys({ prefix: "user:" })) {
   *   key; // "user:1"
   * }
   */
  keys(options: IterationOptions = {}): AsyncGenerator<string, void> {
    return iterateKeys(this.#scope, options);
  }

  /**
   * Like `keys`, but yields key-value pairs. Holds one page in memory at a time.
   *
   * @example
   * await cache.set("a", 1);
   * for await (const entry of cache.entries()) {
   *   entry; // ["a", 1]
   * }
   */
  entries(options: IterationOptions = {}): AsyncGenerator<[string, V], void> {
    return iterateEntries(this.#scope, options);
  }

  /**
   * Yields changes to entries across the cluster. It emits a `gap` first, and again whenever changes may have been
   * missed because a partition moved, a node was unreachable or the consumer was too slow. Reload your state at each
   * gap. Ends when the loop exits or the cache closes. Also throws OPTION_INVALID.
   *
   * @example
   * for await (const change of cache.watch({ key: "a" })) {
   *   if (change.type === "gap") await cache.set("a", 1);
   *   else {
   *     change; // { type: "set", key: "a" }
   *     break;
   *   }
   * }
   */
  watch(options: WatchOptions = {}): AsyncIterableIterator<Change> {
    return watch(this.#scope, options);
  }

  /**
   * Runs `work` while it holds the lock, and returns its result. It renews the lock meanwhile, and releases it however
   * the work ends. With `sharedCache`, renewals continue while the event loop is blocked, for up to ten times the `ttl`.
   * Throws LOCK_HELD if another caller still holds the lock after `wait`, and LOCK_LOST if the lock couldn't be renewed.
   *
   * @example
   * await cache.withLock("invoices", async ({ token }) => token.length, { wait: "5s" }); // 25
   */
  withLock<T>(
    name: string,
    work: (context: LockContext) => T | PromiseLike<T>,
    options?: WithLockOptions,
  ): Promise<T> {
    return this.#admitted(() => this.#keptAlive(withLock(this.#scope, name, work, options)), Weight.load);
  }

  /**
   * Acquires a lock, or returns undefined if it is still held after `wait`. The lock expires after `ttl`, so a
   * crashed holder can't keep it. Locks are entries with the key prefix `lock:` and are never evicted.
   *
   * @example
   * const lock = await cache.lock("invoices", { ttl: "10m" });
   * await cache.lock("invoices", { ttl: "10m" }); // undefined
   * await lock.release(); // true
   */
  lock(key: string, options: LockOptions): Promise<Lease | undefined> {
    return this.#admitted(() => this.#keptAlive(lock(this.#scope, key, options)), Weight.load);
  }

  /**
   * Returns a lightweight view of the keys prefixed with `name:`, with its own options. Throws OPTION_INVALID.
   *
   * @example
   * await cache.namespace("users", { defaults: { ttl: "10m" } }).set("1", "Alice");
   * await cache.get("users:1"); // "Alice"
   */
  namespace<W = V>(name: string, options: NamespaceOptions<W> = {}): Cache<W> {
    return new Cache(this.#scope.host, namespaceScopeOf(this.#scope, name, options));
  }

  /**
   * Hands over this process's partitions, leaves the ring and releases the node's resources. If `sharedCache` was
   * called several times, the node stops only when the last of those caches closes. Has no effect on a namespace.
   *
   * @example
   * await cache.close();
   * await cache.get("a").catch((error) => error.code); // "CLOSED"
   */
  async close(): Promise<void> {
    if (this.#scope.prefix === "") await (this.#release?.() ?? this.#scope.host.close());
  }

  /**
   * @example
   * await using closedAtEndOfScope = cache;
   */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Counts a call that holds more than its request, or refuses it with OVERLOADED. */
  #admitted<T>(start: () => Promise<T>, weight?: number, mark?: Mark): Promise<T> {
    return this.#scope.host.handle.calls.run(start, weight, mark);
  }

  /** Keeps the process alive during a call. Not needed if the call awaits only {@link Scope.execute}. */
  #keptAlive<T>(call: Promise<T>): Promise<T> {
    return keptAlive(this.#scope.host.runtime, call);
  }
}
brand(Cache, "Cache");

function nothing(): undefined {}
