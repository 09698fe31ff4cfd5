/**
 * The miss path of `getOrSet`: a single-flight load. The key's owner lets one caller in the cluster run its factory,
 * while the others wait or use a stale value. If the cache is unavailable, the factory runs without it.
 */

import { messageOf, RingcacheError } from "../../base/errors.ts";
import { type Runtime, raceTimeout, sleep } from "../../base/runtime.ts";
import { type Found, putOf } from "../../engine/operations/types/entries.ts";
import { Basis, Status, type Token } from "../../engine/operations/types/load-completion.ts";
import type { Loaded } from "../../engine/operations/types/loads.ts";
import { Flag } from "../../storage/extension.ts";
import type { Encoded } from "../encoding/codec.ts";
import type { PendingRead } from "../near/near-tracker.ts";
import { throwIfAborted, unlessAborted } from "../options/calls.ts";
import { callErrorHandler, type ErrorContext } from "../options/hidden-errors.ts";
import { type LoadOptions, type LoadRules, loadRulesOf } from "../options/load-options.ts";
import { isUnavailable } from "../requests/circuit-breaker.ts";
import { refuseLock } from "../requests/reserved-keys.ts";
import { enclosingFactories, recordRead, runFactory } from "../requests/running-factories.ts";
import type { Scope } from "../requests/scope.ts";
import { FactoryCall, type FactoryContext } from "./factory-call.ts";
import type { FirstRead } from "./first-read.ts";
import { loadStateOf } from "./load-state.ts";
import type { LoadOutcome, SharedLoads, SharingLimit } from "./shared-loads.ts";

export type Factory<V> = (context: FactoryContext<V>) => V | undefined | Promise<V | undefined>;

export interface LoadStart {
  /** When the call and its timeout began, on the monotonic clock. */
  readonly askedAtMs: number;
  /** The read that missed. Its reply is taken synchronously or not at all. */
  readonly first?: FirstRead | undefined;
  /** Makes the load bypass the cache as if it had failed with this error. The caller logs the error. */
  readonly bypassedBy?: RingcacheError;
  /** The call's signal. The factory may use it too, so a failure after its abort isn't passed on to other callers. */
  readonly signal?: AbortSignal | undefined;
  /** Called when this load starts waiting for another caller's factory. */
  onWait?(): void;
}

const retryMs = 5;

/** One caller's load of one key. */
export class KeyLoad<V> {
  readonly #scope: Scope<V>;
  readonly #runtime: Runtime;
  readonly #loads: SharedLoads;
  /** The key as the caller gave it, without the namespace's prefix. */
  readonly #name: string;
  readonly #key: Buffer;
  /** Undefined unless a value that the owner returns may enter the near cache. */
  readonly #nearRead: PendingRead | undefined;
  readonly #factory: Factory<V>;
  readonly #rules: LoadRules;
  readonly #start: LoadStart;
  /** The factory's result, which may not be stored yet. */
  #result: { readonly value: V | undefined } | undefined;
  /** The key can no longer hold a value from before this load, or the factory called `skip` to leave it unchanged. */
  #isOldValueHandled = false;
  #hasRetriedFailure = false;
  /** The owner has confirmed that this call's own load overlaps no removal. */
  #isConfirmed = false;
  /** The first load that this call has waited for. All later ones began after this call. */
  #firstAwaited: Token | undefined;
  /** When a nested load stops waiting for other loads, which may be waiting for it. Undefined unless nested. */
  #nestedUntilMs: number | undefined;

  /** Throws KEY_MISSING, KEY_INVALID and KEY_TOO_LONG. */
  constructor(scope: Scope<V>, name: string, factory: Factory<V>, rules: LoadRules, start: LoadStart) {
    this.#scope = scope;
    this.#runtime = scope.host.runtime;
    this.#loads = loadStateOf(scope.host).loads;
    this.#name = name;
    this.#key = scope.key(name);
    this.#nearRead = scope.near?.admits(name) === true ? scope.near.beginRead(this.#key) : undefined;
    this.#factory = factory;
    this.#rules = rules;
    this.#start = start;
  }

  async run(): Promise<V | undefined> {
    try {
      const value = await this.#load();
      if (this.#rules.forceFresh && !this.#isOldValueHandled) await this.#removeOldValue();
      return value;
    } catch (error) {
      const isWrapped = error instanceof RingcacheError && error.code === "FACTORY_FAILED";
      throw this.#rules.rethrow && isWrapped ? (error.cause ?? error) : error;
    }
  }

  /**
   * Deletes the old value when a forced refresh could not store its own. No read may return the old value
   * after the refresh has returned.
   */
  #removeOldValue(): Promise<void> {
    return this.#withTimeout(this.#loads.remove(this.#key), () =>
      this.#throwTimeout("the previous value was not removed"),
    );
  }

  async #load(): Promise<V | undefined> {
    const { first, bypassedBy } = this.#start;
    const reader = this.#nearRead?.session;
    const { hardTimeoutMs, eager, forceFresh } = this.#rules;
    const nowMs = this.#runtime.monotonicMs();
    recordRead();
    let waitMs = hardTimeoutMs;
    for (const outer of enclosingFactories()) {
      if (outer.clusterId === this.#loads.clusterId && outer.key.equals(this.#key)) {
        throw new RingcacheError("FACTORY_FAILED", `the factory for "${this.#name}" requested its own key`);
      }
      // Two factories may request each other's key. A nested call must stop waiting while it still has time
      // to load the value itself.
      waitMs = Math.min(waitMs, (outer.untilMs - nowMs) / 2);
    }
    const untilMs = nowMs + waitMs;
    if (enclosingFactories().length > 0) this.#nestedUntilMs = untilMs;
    if (bypassedBy !== undefined) return await this.#fallBack(bypassedBy);
    while (this.#runtime.monotonicMs() < untilMs) {
      const answer = forceFresh
        ? this.#loads.force(this.#key, hardTimeoutMs)
        : (first?.take() ?? this.#loads.request(this.#key, hardTimeoutMs, eager, reader));
      let loaded: Loaded;
      try {
        loaded = await this.#withTimeout(answer, () => this.#throwTimeout("the cache did not answer"));
      } catch (error) {
        this.#loads.decline(this.#key, answer);
        if (!isUnavailable(error)) throw error;
        return await this.#fallBack(error);
      }
      const done = await this.#withTimeout(
        this.#handleReply(loaded, untilMs),
        () => this.#result ?? this.#throwTimeout(),
      );
      if (done !== undefined) return done.value;
      // Retry: the loading caller is gone, or the partition is moving.
      await sleep(this.#runtime, retryMs);
    }
    return await this.#withTimeout(this.#loadLocally("another caller's load is taking too long"), () =>
      this.#throwTimeout(),
    );
  }

  /** Settles like `work`, or with the result of `onTimeout` after the caller's timeout. Doesn't cancel the work. */
  #withTimeout<T>(work: Promise<T>, onTimeout: () => T, fromMs = this.#start.askedAtMs): Promise<T> {
    const { timeoutMs } = this.#rules;
    if (timeoutMs === undefined) return work;
    return raceTimeout(
      this.#runtime,
      work,
      Math.max(fromMs + timeoutMs - this.#runtime.monotonicMs(), 0),
      onTimeout,
    );
  }

  #throwTimeout(what = "the value was not loaded"): never {
    throw new RingcacheError("DEADLINE_EXCEEDED", `${what} within ${this.#rules.timeoutMs} ms`);
  }

  #reportError(error: unknown, reason: ErrorContext["reason"]): void {
    const { namespace } = this.#scope;
    const { onError } = this.#rules;
    if (onError !== undefined) void callErrorHandler(onError, error, { key: this.#name, namespace, reason });
  }

  /** Acts on the owner's reply. Returns undefined if the request must be repeated. */
  async #handleReply(
    loaded: Loaded,
    untilMs: number,
  ): Promise<{ readonly value: V | undefined } | undefined> {
    const { status, token } = loaded;
    refuseLock(loaded.found);
    // A forced refresh never answers with the previous value.
    const found = this.#rules.forceFresh ? undefined : loaded.found;
    if (status === Status.hit) return await this.#decodeHit(found!);
    if (status === Status.full) return { value: await this.#loadLocally("too many loads are in progress") };
    if (status !== Status.granted && status !== Status.others) return undefined;
    const isLoader = status === Status.granted;
    const loading = isLoader ? this.#runSharedLoad(token, loaded.found) : undefined;
    const mayUse = found !== undefined && (!found.isStale || this.#rules.revalidate === "background");
    if (mayUse || (found !== undefined && token.id === 0)) return { value: await this.#useCached(found) };
    const outcome = await this.#withSoftTimeout(loading ?? this.#wait(loaded, untilMs), found);
    if (outcome.kind === "again" || this.#claimRetry(outcome, loaded)) return undefined;
    if (outcome.kind === "unshared") return { value: await this.#loadUnshared() };
    if (outcome.kind === "softTimeout" || (outcome.kind === "failed" && found !== undefined)) {
      return { value: await this.#useCached(found!) };
    }
    this.#scope.counts.misses++;
    return { value: outcome.kind === "value" ? outcome.value : await this.#unwrapOutcome(outcome) };
  }

  /**
   * Whether to retry after another caller's load failed. An error such as "not found" is outdated if an invalidation
   * came between that load's start and this call. One retry suffices: the next load begins after this call.
   */
  #claimRetry({ kind }: LoadResult<V> | SoftTimeout, { isLate, found }: Loaded): boolean {
    if (kind !== "failed" || !isLate || found !== undefined || this.#hasRetriedFailure) return false;
    this.#hasRetriedFailure = true;
    return true;
  }

  /** Returns the value of another caller's load, or throws its error. */
  async #unwrapOutcome(outcome: LoadOutcome): Promise<V | undefined> {
    if (outcome.kind === "found") return await this.#valueOf(outcome.found);
    if (outcome.kind === "failed") throw outcome.error;
    return undefined;
  }

  /** Decodes a hit. A value that can't be decoded is removed, and undefined is returned so that it is loaded again. */
  async #decodeHit(found: Found): Promise<{ readonly value: V | undefined } | undefined> {
    try {
      return { value: await this.#useCached(found) };
    } catch (error) {
      this.#reportError(error, "decode");
      const { host, counts, prefix } = this.#scope;
      loadStateOf(host).unstored.addUndecodable(counts, prefix + this.#name, found.version.lsn, error);
      await this.#loads.removeIfUnchanged(this.#key, found);
      return undefined;
    }
  }

  #wait(loaded: Loaded, untilMs: number): Promise<LoadResult<V>> {
    this.#scope.counts.waits++;
    this.#start.onWait?.();
    const again = (): LoadResult<V> => ({ kind: "again" });
    this.#firstAwaited ??= loaded.token;
    const first = this.#firstAwaited;
    const others = this.#loads
      .waitFor(this.#key, loaded)
      .then((done) => (isValidAfter(done, first) ? done : again()), again);
    return raceTimeout(this.#runtime, others, Math.max(untilMs - this.#runtime.monotonicMs(), 1), again);
  }

  /**
   * If there is a stale value, stops waiting at the soft timeout so that it can be served. The factory keeps running.
   */
  #withSoftTimeout(
    loading: Promise<LoadResult<V>>,
    found: Found | undefined,
  ): Promise<LoadResult<V> | SoftTimeout> {
    const { softTimeoutMs } = this.#rules;
    if (found === undefined || softTimeoutMs === undefined) return loading;
    return raceTimeout<LoadResult<V> | SoftTimeout>(this.#runtime, loading, softTimeoutMs, () => ({
      kind: "softTimeout",
    }));
  }

  /** Runs the factory on behalf of all callers. Never rejects. */
  #runSharedLoad(token: Token, found: Found | undefined): Promise<LoadResult<V>> {
    const loading = this.#loadAndStore(token, found);
    const shared = loading.then((done): LoadOutcome | Promise<LoadOutcome> => {
      if (done.kind === "failed" && this.#start.signal?.aborted) return { kind: "again" };
      if (done.kind !== "value") return done;
      // Local waiters get the encoded value and decode it themselves, so that callers never share an object.
      return done.found === undefined
        ? { kind: "unshared" }
        : { kind: "found", found: done.found, onlyBefore: done.onlyBefore };
    });
    this.#loads.registerLoad(this.#key, token, shared);
    return loading;
  }

  async #loadAndStore(token: Token, found: Found | undefined): Promise<LoadResult<V>> {
    const { forceFresh, retryAfterMs } = this.#rules;
    const call = await this.#newCall(found);
    const limit = (): SharingLimit =>
      this.#isConfirmed || call.basis === Basis.source ? {} : { onlyBefore: token };
    let value: V | undefined;
    try {
      value = await this.#runFactory(call);
    } catch (thrown) {
      const error = thrown as RingcacheError;
      if (this.#start.signal?.aborted) {
        await this.#loads.abandon(this.#key, token, { outcome: "declined" }).catch(ignored);
        return { kind: "failed", error };
      }
      if (found !== undefined && !forceFresh) this.#reportError(error, "factory");
      this.#isConfirmed = await this.#loads
        .fail(this.#key, token, error, retryAfterMs, call.basis)
        .catch(() => false);
      return { kind: "failed", error, ...limit() };
    }
    this.#result = { value };
    this.#isOldValueHandled = call.isSkipped;
    const stored = await this.#store(call, token, value, found).catch(async (error: unknown) => {
      // The caller still gets its value.
      this.#reportUnstored(error);
      this.#reportError(error, "store");
      await this.#loads
        .abandon(this.#key, token, { outcome: "refused", message: messageOf(error) })
        .catch(ignored);
      return undefined;
    });
    if (found !== undefined && !this.#isOldValueHandled && (value === undefined || call.isExpired))
      await this.#loads.removeIfUnchanged(this.#key, found).catch(ignored);
    if (value === undefined) return { kind: "nothing", ...limit() };
    return { kind: "value", value, found: stored, ...limit() };
  }

  /** Completes the load at the owner. Returns the encoded value if callers in this process may share it. */
  async #store(
    call: FactoryCall<V>,
    token: Token,
    value: V | undefined,
    previous: Found | undefined,
  ): Promise<Found | undefined> {
    const { forceFresh, negativeTtlMs } = this.#rules;
    const { basis } = call;
    const changesNothing =
      value === undefined && previous === undefined && negativeTtlMs === 0 && !forceFresh;
    if (call.isSkipped || changesNothing || (call.isExpired && value !== undefined)) {
      const outcome = value === undefined ? "nothing" : "refused";
      this.#isConfirmed = await this.#loads.abandon(this.#key, token, { outcome, basis });
      return undefined;
    }
    const put = call.putFor(this.#rules.entry, negativeTtlMs, value, this.#runtime);
    const encoded =
      value === undefined ? noValue : await this.#scope.codec.encodeForStorage(value, call.encoded);
    const flags = encoded.flags | (put.flags ?? 0);
    const { bytes, plainBytes } = encoded;
    // Negative entries are never exempt from eviction.
    const isExempt = this.#scope.policy.evict === false && value !== undefined;
    const { stored, since } = await this.#loads.complete(
      this.#key,
      putOf(this.#key, bytes, { ...put, flags, plainBytes, token, basis, isDated: true, isExempt }),
    );
    this.#isConfirmed = stored;
    this.#isOldValueHandled = stored || since !== 0;
    return loadedEntryOf(bytes, flags, plainBytes, basis);
  }

  /** Loads the value without the cache, which `error` has made unavailable. */
  async #fallBack(error: RingcacheError): Promise<V | undefined> {
    if (this.#rules.whenUnavailable === "throw") throw error;
    this.#reportError(error, "unavailable");
    // A load that began before this call may return outdated data, and one load per caller would stampede the source.
    // So callers wait for the running load to end, and share the next one.
    const running = this.#loads.localLoad(this.#key, Number.NEGATIVE_INFINITY);
    if (running !== undefined && this.#loads.localLoad(this.#key, this.#start.askedAtMs) === undefined) {
      this.#start.onWait?.();
      await this.#withTimeout<unknown>(this.#unlessDeadlocked(running), ignored);
    }
    // The timeout restarts: the cache may have used all of it.
    return await this.#withTimeout(
      this.#loadLocally(error),
      () => this.#throwTimeout(),
      this.#runtime.monotonicMs(),
    );
  }

  /** Loads without the cluster. The value isn't stored, but is shared with local calls that began before the load. */
  async #loadLocally(why: unknown): Promise<V | undefined> {
    const other = this.#loads.localLoad(this.#key, this.#start.askedAtMs);
    if (other !== undefined) {
      this.#scope.counts.waits++;
      this.#start.onWait?.();
      const outcome = await this.#unlessDeadlocked(other);
      if (outcome.kind === "unshared") return await this.#loadUnshared();
      this.#scope.counts.misses++;
      return await this.#unwrapOutcome(outcome);
    }
    const fromMs = this.#runtime.monotonicMs();
    const call = new FactoryCall<V>(this.#name, undefined);
    const loading = this.#loadUnshared(call);
    const shared = async (value: V | undefined): Promise<LoadOutcome> => {
      if (call.isSkipped || call.isExpired) return { kind: "unshared" };
      if (value === undefined) return { kind: "nothing" };
      this.#reportUnstored(why);
      const { bytes, flags, plainBytes } = await this.#scope.codec.encodeForStorage(value, call.encoded);
      return { kind: "found", found: loadedEntryOf(bytes, flags, plainBytes, call.basis) };
    };
    const failed = (error: RingcacheError): LoadOutcome =>
      this.#start.signal?.aborted ? { kind: "unshared" } : { kind: "failed", error };
    const outcome = loading.then(
      (value) => shared(value).catch((): LoadOutcome => ({ kind: "unshared" })),
      failed,
    );
    this.#loads.registerLocalLoad(this.#key, fromMs, outcome);
    return await loading;
  }

  /** Limits a nested load's wait, because two factories may be waiting for each other's key. */
  #unlessDeadlocked(other: Promise<LoadOutcome>): Promise<LoadOutcome> {
    if (this.#nestedUntilMs === undefined) return other;
    return raceTimeout(this.#runtime, other, this.#nestedUntilMs - this.#runtime.monotonicMs(), () => ({
      kind: "unshared",
    }));
  }

  /** Runs the factory for this caller only. */
  async #loadUnshared(call = new FactoryCall<V>(this.#name, undefined)): Promise<V | undefined> {
    this.#scope.counts.misses++;
    const value = await this.#runFactory(call);
    this.#isOldValueHandled = call.isSkipped;
    return value;
  }

  async #newCall(found: Found | undefined): Promise<FactoryCall<V>> {
    if (found === undefined || (found.flags & Flag.nothing) !== 0)
      return new FactoryCall<V>(this.#name, undefined);
    try {
      const value = await this.#decode(found);
      return new FactoryCall<V>(this.#name, { value, ageMs: found.ageMs ?? 0 }, found.tags);
    } catch {
      // Ignore a value that was written with another serializer.
      return new FactoryCall<V>(this.#name, undefined);
    }
  }

  #runFactory(call: FactoryCall<V>): Promise<V | undefined> {
    const { hardTimeoutMs } = this.#rules;
    const startedAtMs = this.#runtime.monotonicMs();
    const own = {
      clusterId: this.#loads.clusterId,
      key: this.#key,
      call,
      startedAtMs,
      untilMs: startedAtMs + hardTimeoutMs,
      isFinished: false,
    };
    this.#scope.counts.loads++;
    const loading = runFactory(own, () => call.invoke(this.#factory, this.#runtime, hardTimeoutMs));
    loading.catch(() => this.#scope.counts.failedLoads++);
    return loading.then((value) =>
      value === undefined || call.isSkipped ? value : this.#asCached(call, value),
    );
  }

  /** The value as later callers get it. One that can't be cached is returned as it is, and storing it reports why. */
  #asCached(call: FactoryCall<V>, value: V): V {
    const { codec } = this.#scope;
    try {
      call.encoded = codec.encode(value);
      return codec.decodeRetained(call.encoded.bytes, this.#name);
    } catch {
      return value;
    }
  }

  /** Returns the cached value, and counts it as a hit or a stale read. */
  async #useCached(found: Found): Promise<V | undefined> {
    const value = await this.#valueOf(found);
    if (found.isStale) this.#scope.counts.stale++;
    else this.#scope.counts.hits++;
    return value;
  }

  async #valueOf(found: Found): Promise<V | undefined> {
    if (found.isStale) recordRead(Basis.stale);
    return (found.flags & Flag.nothing) !== 0 ? undefined : await this.#decode(found);
  }

  #decode(found: Found): V | Promise<V> {
    if (this.#nearRead === undefined) return this.#scope.codec.decodeFound(found, this.#name);
    return this.#scope.near!.keep(this.#name, this.#nearRead, found);
  }

  /** Counts and logs a loaded value that could not be stored in the cluster. */
  #reportUnstored(why: unknown): void {
    const { host, counts } = this.#scope;
    if (this.#start.bypassedBy === undefined) loadStateOf(host).unstored.add(counts, why);
    else counts.unstored++;
  }
}

interface SoftTimeout {
  readonly kind: "softTimeout";
}

type LoadResult<V> =
  | LoadOutcome
  | (SharingLimit & { readonly kind: "value"; readonly value: V; readonly found: Found | undefined });

/** Whether the outcome is valid for a call that arrived during the load `first`. */
function isValidAfter({ onlyBefore: load }: SharingLimit, first: Token): boolean {
  if (load === undefined) return true;
  return load.ownershipEpoch === first.ownershipEpoch
    ? load.id > first.id
    : load.ownershipEpoch > first.ownershipEpoch;
}

const noValue: Encoded = { bytes: Buffer.alloc(0), flags: 0, plainBytes: 0 };

function loadedEntryOf(value: Buffer, flags: number, plainBytes: number, basis: Basis): Found {
  const version = { since: 0, lsn: 0 };
  const times = { ttlMs: 0, ageMs: 0, lifeMs: 0, idleMs: 0, staleMs: 0 };
  return { value, flags, plainBytes, version, isStale: basis === Basis.stale, tags: [], ...times };
}

function ignored(): void {}

/** Continues a `getOrSet` that found no fresh value. */
export async function load<V>(
  scope: Scope<V>,
  key: string,
  factory: Factory<V>,
  options: LoadOptions,
  start: LoadStart,
): Promise<V | undefined> {
  const { signal } = options;
  throwIfAborted(signal);
  const rules = loadRulesOf(options, scope.defaults);
  const keyLoad = new KeyLoad(
    scope,
    key,
    scope.traced(factory),
    rules,
    signal ? { ...start, signal } : start,
  );
  // Invalid options fail before the factory runs.
  scope.put(rules.entry, "getOrSet");
  return await (signal === undefined ? keyLoad.run() : unlessAborted(keyLoad.run(), signal, "none"));
}
