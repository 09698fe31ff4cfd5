/** One caller's runs of its factory: with the owner's token, which stores and shares the result, or without the cluster. */

import { messageOf, type RingcacheError } from "../../base/errors.ts";
import { ownString } from "../../base/own-string.ts";
import type { Runtime } from "../../base/runtime.ts";
import { satisfies, withoutSchemaTag } from "../../engine/keyspace/reserved-tags.ts";
import { type Found, isNegative, putOf } from "../../engine/operations/types/entries.ts";
import { Basis, type Token } from "../../engine/operations/types/load-completion.ts";
import type { Encoded } from "../encoding/codec.ts";
import { tagNamesOf } from "../encoding/schema-version.ts";
import { callErrorHandler, type ErrorContext } from "../options/hidden-errors.ts";
import type { LoadRules } from "../options/load-options.ts";
import { isUnavailable } from "../requests/circuit-breaker.ts";
import { runFactory } from "../requests/running-factories.ts";
import type { Scope } from "../requests/scope.ts";
import { type Factory, FactoryCall } from "./factory-call.ts";
import { loadStateOf } from "./load-state.ts";
import type { LoadOutcome, SharedLoads, SharingLimit } from "./shared-loads.ts";

/** What a caller wants to load. */
export interface LoadTask<V> {
  readonly scope: Scope<V>;
  /** The key as the caller gave it, without the namespace's prefix. */
  readonly name: string;
  readonly key: Buffer;
  readonly factory: Factory<V>;
  readonly rules: LoadRules;
  /** See `Scope.requiredTags`. */
  readonly tags: readonly Buffer[];
  /** The call's signal. The factory may use it too, so a failure after its abort isn't passed on to other callers. */
  readonly signal: AbortSignal | undefined;
  /** The caller has bypassed the cache, and logs the reason itself. */
  readonly isBypass: boolean;
}

export type LoadResult<V> =
  | LoadOutcome
  | (SharingLimit & { readonly kind: "value"; readonly value: V; readonly found: Found | undefined });

export class OwnLoad<V> {
  /** The factory's result, which may not be stored yet. */
  result: { readonly value: V | undefined } | undefined;
  /** The key can no longer hold a value from before this load, or the factory called `skip` to leave it unchanged. */
  isOldValueHandled = false;
  #call: FactoryCall<V> | undefined;
  /** The owner has confirmed that the load overlaps no removal. */
  #isConfirmed = false;
  readonly #task: LoadTask<V>;
  readonly #runtime: Runtime;
  readonly #loads: SharedLoads;

  constructor(task: LoadTask<V>) {
    this.#task = task;
    this.#runtime = task.scope.host.runtime;
    this.#loads = loadStateOf(task.scope.host).loads;
  }

  get hasDiscardedStale(): boolean {
    return this.#call?.discardsStale === true;
  }

  /** Runs the factory on behalf of all callers. `previous` is the key's entry, of any version. Never rejects. */
  runShared(token: Token, previous: Found | undefined): Promise<LoadResult<V>> {
    const { key, rules, signal } = this.#task;
    const loading = this.#loadAndStore(token, previous);
    const shared = loading.then((done): LoadOutcome => {
      if (done.kind === "failed" && signal?.aborted) return { kind: "again" };
      if (done.kind !== "value") return done;
      // Local waiters get the encoded value and decode it themselves, so that callers never share an object.
      return done.found === undefined
        ? { kind: "unshared" }
        : { kind: "found", found: done.found, onlyBefore: done.onlyBefore };
    });
    this.#loads.registerLoad(key, token, shared, rules.hardTimeoutMs);
    return loading;
  }

  /** Runs the factory without the cluster, which `why` prevents. `outcome` is for other callers, and never rejects. */
  runLocally(why: unknown): {
    readonly value: Promise<V | undefined>;
    readonly outcome: Promise<LoadOutcome>;
  } {
    const { name, scope, signal } = this.#task;
    const call = new FactoryCall<V>(name, undefined);
    const version = scope.codec.version.text;
    const shared = async (value: V | undefined): Promise<LoadOutcome> => {
      if (call.isSkipped || call.isExpired) return { kind: "unshared" };
      if (value === undefined) return { kind: "nothing", version };
      this.#reportUnstored(why);
      const encoded = await scope.codec.encodeForStorage(value, call.encoded);
      return { kind: "found", found: loadedEntryOf(encoded, call.basis, []) };
    };
    const value = this.runUnshared(call);
    const outcome = value.then(
      (loaded) => shared(loaded).catch((): LoadOutcome => ({ kind: "unshared" })),
      (error): LoadOutcome =>
        signal?.aborted ? { kind: "unshared" } : { kind: "failed", error, keepsStale: false, version },
    );
    return { value, outcome };
  }

  /** Runs the factory for this caller only. */
  async runUnshared(call = new FactoryCall<V>(this.#task.name, undefined)): Promise<V | undefined> {
    this.#task.scope.counts.misses++;
    const value = await this.#runFactory(call);
    this.isOldValueHandled = call.isSkipped;
    return value;
  }

  reportError(error: unknown, reason: ErrorContext["reason"]): void {
    const { name: key, scope, rules } = this.#task;
    if (rules.onError !== undefined)
      void callErrorHandler(rules.onError, error, { key, namespace: scope.namespace, reason });
    else if (reason === "factory") loadStateOf(scope.host).unstored.addCoveredFailure(scope.counts, error);
  }

  async #loadAndStore(token: Token, previous: Found | undefined): Promise<LoadResult<V>> {
    const { key, scope } = this.#task;
    const call = await this.#newCall(previous);
    const version = scope.codec.version.text;
    this.#call = call;
    const limit = (): SharingLimit =>
      this.#isConfirmed || call.basis === Basis.source ? {} : { onlyBefore: token };
    let value: V | undefined;
    try {
      value = await this.#runFactory(call);
    } catch (thrown) {
      const error = thrown as RingcacheError;
      await this.#fail(call, token, error, previous);
      return { kind: "failed", error, keepsStale: !call.discardsStale, version, ...limit() };
    }
    this.result = { value };
    this.isOldValueHandled = call.isSkipped && !call.discardsStale;
    let isRefused = false;
    const stored = await this.#store(call, token, value, previous).catch(async (error: unknown) => {
      isRefused = !isUnavailable(error);
      // The caller still gets its value.
      this.#reportUnstored(error);
      this.reportError(error, "store");
      await this.#loads.abandon(key, token, { outcome: "refused", message: messageOf(error) }).catch(ignored);
      return undefined;
    });
    // If the result can't be stored, no refresh will replace the previous value.
    const endsPrevious = isRefused || value === undefined || call.isExpired || call.discardsStale;
    if (previous !== undefined && !this.isOldValueHandled && endsPrevious)
      await this.#loads.removeIfUnchanged(key, previous).catch(ignored);
    if (value === undefined) return { kind: "nothing", version, ...limit() };
    return { kind: "value", value, found: stored, ...limit() };
  }

  /** Ends the load at the owner. A discarded value is removed first, because the waiters are told whether it still exists. */
  async #fail(
    call: FactoryCall<V>,
    token: Token,
    error: RingcacheError,
    previous: Found | undefined,
  ): Promise<void> {
    const { key, rules, signal } = this.#task;
    if (previous !== undefined && call.discardsStale)
      await this.#loads.removeIfUnchanged(key, previous).catch(ignored);
    if (signal?.aborted)
      return void (await this.#loads.abandon(key, token, { outcome: "declined" }).catch(ignored));
    if (this.#isUsable(previous) && !rules.forceFresh && !call.discardsStale)
      this.reportError(error, "factory");
    this.#isConfirmed = await this.#loads.fail(key, token, rules.retryAfterMs, call.basis).catch(() => false);
  }

  /** Completes the load at the owner. Returns the encoded value if callers in this process may share it. */
  async #store(
    call: FactoryCall<V>,
    token: Token,
    value: V | undefined,
    previous: Found | undefined,
  ): Promise<Found | undefined> {
    const { key, rules, scope } = this.#task;
    const { forceFresh, negativeTtlMs } = rules;
    const { codec, policy } = scope;
    const { basis } = call;
    const changesNothing =
      value === undefined && previous === undefined && negativeTtlMs === 0 && !forceFresh;
    if (call.isSkipped || changesNothing || (call.isExpired && value !== undefined)) {
      const outcome = value === undefined ? "nothing" : "refused";
      this.#isConfirmed = await this.#loads.abandon(key, token, {
        outcome,
        basis,
        message: codec.version.text,
      });
      return undefined;
    }
    const put = call.putFor(rules.entry, negativeTtlMs, value, this.#runtime);
    const tags = this.#tagsOf(put.tags as readonly Buffer[], previous);
    const encoded = value === undefined ? noValue : await codec.encodeForStorage(value, call.encoded);
    const flags = encoded.flags | (put.flags ?? 0);
    const { bytes, plainBytes } = encoded;
    // Negative entries are never exempt from eviction.
    const isExempt = policy.evict === false && value !== undefined;
    const { stored, tokenEpoch } = await this.#loads.complete(
      key,
      putOf(key, bytes, { ...put, tags, flags, plainBytes, token, basis, isDated: true, isExempt }),
    );
    this.#isConfirmed = stored;
    this.isOldValueHandled = stored || tokenEpoch !== 0;
    return loadedEntryOf({ bytes, flags, plainBytes }, basis, tags);
  }

  /**
   * An entry that is replaced for lack of a tag passes its own on, or its callers would replace the new one in turn.
   * The oldest tags are last, and are dropped if there is no room.
   */
  #tagsOf(own: readonly Buffer[], previous: Found | undefined): readonly Buffer[] {
    const { version } = this.#task.scope.codec;
    if (previous === undefined || !version.accepts(previous) || this.#isUsable(previous))
      return version.withTag(own);
    const inherited = withoutSchemaTag(previous.tags).filter((tag) => !own.some((one) => one.equals(tag)));
    return version.withTag([...own, ...inherited.slice(0, Math.max(version.tagsMax - own.length, 0))]);
  }

  #isUsable(found: Found | undefined): boolean {
    return found !== undefined && satisfies(found, this.#task.tags);
  }

  async #newCall(previous: Found | undefined): Promise<FactoryCall<V>> {
    const { name, scope } = this.#task;
    if (previous === undefined || isNegative(previous) || !this.#isUsable(previous))
      return new FactoryCall<V>(name, undefined);
    try {
      const value = await scope.codec.decodeFound(previous, name);
      return new FactoryCall<V>(name, { value, ageMs: previous.ageMs ?? 0 }, tagNamesOf(previous));
    } catch {
      // Ignore a value that was written with another serializer.
      return new FactoryCall<V>(name, undefined);
    }
  }

  async #runFactory(call: FactoryCall<V>): Promise<V | undefined> {
    const { factory, key, rules, scope } = this.#task;
    const startedAtMs = this.#runtime.monotonicMs();
    const untilMs = startedAtMs + rules.hardTimeoutMs;
    const own = {
      clusterId: this.#loads.clusterId,
      key,
      version: scope.codec.version.text,
      call,
      startedAtMs,
      untilMs,
      isFinished: false,
    };
    scope.counts.loads++;
    try {
      const value = await runFactory(own, () => call.invoke(factory, this.#runtime, rules.hardTimeoutMs));
      return value === undefined || call.isSkipped ? value : this.#asCached(call, value);
    } catch (error) {
      scope.counts.failedLoads++;
      call.failedWith(error as RingcacheError);
      throw error;
    } finally {
      scope.counts.loadDurations.add(this.#runtime.monotonicMs() - startedAtMs);
    }
  }

  /** The value as later callers get it. One that can't be cached is returned as it is, and storing it reports why. */
  #asCached(call: FactoryCall<V>, value: V): V {
    const { name, scope } = this.#task;
    try {
      call.encoded = scope.codec.encode(value);
      this.#loads.unencodable.delete(scope.prefix + name);
      return scope.codec.decodeRetained(call.encoded.bytes, name);
    } catch {
      if (name.length <= rememberedKeyLengthMax)
        this.#loads.unencodable.set(ownString(scope.prefix + name), true);
      return value;
    }
  }

  /** Counts and logs a loaded value that could not be stored in the cluster. */
  #reportUnstored(why: unknown): void {
    const { host, counts } = this.#task.scope;
    if (this.#task.isBypass) counts.unstored++;
    else loadStateOf(host).unstored.add(counts, why);
  }
}

const rememberedKeyLengthMax = 1_024;
const noValue: Encoded = { bytes: Buffer.alloc(0), flags: 0, plainBytes: 0 };

function loadedEntryOf({ bytes, flags, plainBytes }: Encoded, basis: Basis, tags: readonly Buffer[]): Found {
  const version = { tokenEpoch: 0, lsn: 0 };
  const times = { ttlMs: 0, ageMs: 0, lifeMs: 0, idleMs: 0, staleMs: 0 };
  return { value: bytes, flags, plainBytes, version, isStale: basis === Basis.stale, tags, ...times };
}

function ignored(): void {}
