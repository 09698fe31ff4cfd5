/**
 * The miss path of `getOrSet`: a single-flight load. The key's owner lets one caller in the cluster run its factory,
 * while the others wait or use a stale value. If the cache is unavailable, the factory runs without it.
 *
 * A caller *takes over* if another process's load fails, is too slow, or brings a value of another version or without
 * the caller's tags. It then waits for no further load of another process, but forces one that its own process shares.
 */

import { RingcacheError } from "../../base/errors.ts";
import { type Runtime, raceTimeout, sleep } from "../../base/runtime.ts";
import { satisfies } from "../../engine/keyspace/reserved-tags.ts";
import { type Found, isNegative } from "../../engine/operations/types/entries.ts";
import { Basis, Status, type Token } from "../../engine/operations/types/load-completion.ts";
import type { Loaded } from "../../engine/operations/types/loads.ts";
import { wrongTypeError } from "../../engine/results/result.ts";
import { Type, typeOf } from "../../storage/extension.ts";
import type { PendingRead } from "../near/near-tracker.ts";
import { throwIfAborted, unlessAborted } from "../options/calls.ts";
import { type LoadOptions, type LoadRules, loadRulesOf } from "../options/load-options.ts";
import { isUnavailable } from "../requests/circuit-breaker.ts";
import { refuseLock } from "../requests/reserved-keys.ts";
import { enclosingFactories, recordRead } from "../requests/running-factories.ts";
import type { Scope } from "../requests/scope.ts";
import type { Factory } from "./factory-call.ts";
import type { FirstRead } from "./first-read.ts";
import { loadStateOf } from "./load-state.ts";
import { type LoadResult, type LoadTask, OwnLoad } from "./own-load.ts";
import {
  asWaiter,
  type LoadOutcome,
  loadNameOf,
  type SharedLoads,
  type SharingLimit,
} from "./shared-loads.ts";

export interface LoadStart {
  /** When the call and its timeout began, on the monotonic clock. */
  readonly askedAtMs: number;
  /** The read that missed. Its reply is taken synchronously or not at all. */
  readonly first?: FirstRead | undefined;
  /** Makes the load bypass the cache as if it had failed with this error. The caller logs the error. */
  readonly bypassedBy?: RingcacheError;
  readonly signal?: AbortSignal | undefined;
  /** Called when this load starts waiting for another caller's factory and, below, when it stops to take over. */
  onWait?(): void;
  onTakeover?(): void;
}

/** What follows a reply: the call's result, another request, the stale value, a takeover, or a run of the factory for this caller alone. */
type Step<V> = { readonly value: V | undefined } | "again" | "stale" | "takeOver" | "unshared";

/** The end of a wait: the load's result, the soft timeout, or the caller's limit. */
type WaitEnd<V> = LoadResult<V> | { readonly kind: "softTimeout" } | { readonly kind: "overdue" };

const retryMs = 5;

/** One caller's load of one key. */
export class KeyLoad<V> {
  readonly #task: LoadTask<V>;
  readonly #start: LoadStart;
  readonly #runtime: Runtime;
  readonly #loads: SharedLoads;
  readonly #own: OwnLoad<V>;
  /** Undefined unless a value that the owner returns may enter the near cache. */
  readonly #nearRead: PendingRead | undefined;
  /** When the call's timeout began. It restarts when the caller turns to its own factory. */
  #timeoutFromMs: number;
  /** When the call stops waiting for other loads. */
  #untilMs = 0;
  /** The call runs in a factory, for which the loads that it waits for may be waiting. */
  #isNested = false;
  #hasTakenOver = false;
  #stopSharingTakeover: (() => void) | undefined;
  /** The first load that this call has waited for. All later ones began after this call. */
  #firstAwaited: Token | undefined;
  /** Why another caller's value couldn't be decoded, for example for lack of a class. This call then loads its own. */
  #decodeError: unknown;

  /** Throws KEY_MISSING, KEY_INVALID and KEY_TOO_LONG. */
  constructor(scope: Scope<V>, name: string, factory: Factory<V>, rules: LoadRules, start: LoadStart) {
    const key = scope.key(name);
    const tags = scope.requiredTags(rules.entry.tags);
    this.#task = {
      scope,
      name,
      key,
      factory,
      rules,
      tags,
      signal: start.signal,
      isBypass: start.bypassedBy !== undefined,
    };
    this.#start = start;
    this.#runtime = scope.host.runtime;
    this.#loads = loadStateOf(scope.host).loads;
    this.#own = new OwnLoad(this.#task);
    this.#nearRead = scope.near?.admits(name) === true ? scope.near.beginRead(key) : undefined;
    this.#timeoutFromMs = start.askedAtMs;
  }

  async run(): Promise<V | undefined> {
    const { key, rules } = this.#task;
    try {
      const value = await this.#load().catch((error: unknown) => {
        if (error !== this.#decodeError || error === undefined) throw error;
        return this.#runUnshared();
      });
      // No read may return the old value after a forced refresh, even one that could not store its own.
      if (rules.forceFresh && !this.#own.isOldValueHandled)
        await this.#withTimeout(this.#loads.remove(key), () =>
          this.#throwTimeout("the previous value was not removed"),
        );
      return value;
    } catch (error) {
      const isWrapped = error instanceof RingcacheError && error.code === "FACTORY_FAILED";
      throw rules.rethrow && isWrapped ? (error.cause ?? error) : error;
    } finally {
      this.#stopSharingTakeover?.();
    }
  }

  async #load(): Promise<V | undefined> {
    recordRead();
    if (this.#isWithinOwnLoad()) return await this.#runUnshared();
    this.#limitWaiting();
    if (this.#start.bypassedBy !== undefined) return await this.#fallBack(this.#start.bypassedBy);
    while (this.#runtime.monotonicMs() < this.#untilMs) {
      const answer = this.#ask();
      let loaded: Loaded | undefined;
      try {
        loaded = await this.#withTimeout(answer, () => this.#replyAtTimeout());
      } catch (error) {
        this.#loads.decline(this.#task.key, answer);
        if (!isUnavailable(error)) throw error;
        return await this.#fallBack(error);
      }
      if (loaded === undefined) {
        this.#loads.decline(this.#task.key, answer);
        this.#beginTakeover();
        continue;
      }
      const handled = this.#handleReply(loaded);
      const step = await (this.#takesOverAtTimeout(loaded)
        ? handled
        : this.#withTimeout(handled, () => this.#resultAtTimeout(loaded)));
      if (typeof step === "object") return step.value;
      if (step === "stale") return await this.#useCached(loaded.found!);
      if (step === "unshared") return await this.#runUnshared();
      if (step === "takeOver" && !this.#hasTakenOver) this.#beginTakeover();
      // The loading caller is gone, or the partition is moving.
      else await sleep(this.#runtime, retryMs);
    }
    return await this.#withTimeout(this.#loadLocally("another caller's load is taking too long"), () =>
      this.#throwTimeout(),
    );
  }

  #runUnshared(): Promise<V | undefined> {
    return this.#withTimeout(this.#own.runUnshared(), () => this.#throwTimeout());
  }

  /** Whether the call comes from a factory of its own key. Throws FACTORY_FAILED unless that one loads another version. */
  #isWithinOwnLoad(): boolean {
    const { name, key, scope } = this.#task;
    const own = enclosingFactories().filter(
      (outer) => outer.clusterId === this.#loads.clusterId && outer.key.equals(key),
    );
    if (own.some((outer) => outer.version === scope.codec.version.text))
      throw new RingcacheError("FACTORY_FAILED", `the factory for "${name}" requested its own key`);
    return own.length > 0;
  }

  #limitWaiting(): void {
    const nowMs = this.#runtime.monotonicMs();
    let waitMs = this.#task.rules.hardTimeoutMs;
    for (const outer of enclosingFactories()) {
      // Two factories may request each other's key. A nested call must stop waiting while it still has time
      // to load the value itself.
      waitMs = Math.min(waitMs, (outer.untilMs - nowMs) / 2);
      this.#isNested = true;
    }
    this.#untilMs = nowMs + waitMs;
  }

  #ask(): Promise<Loaded> {
    const { key, rules } = this.#task;
    if (rules.forceFresh) return this.#loads.force(key, rules.hardTimeoutMs);
    return this.#hasTakenOver ? this.#takeOver() : (this.#start.first?.take() ?? this.#request());
  }

  #request(): Promise<Loaded> {
    const { key, rules, tags } = this.#task;
    return this.#loads.request(key, tags, rules.hardTimeoutMs, rules.eager, this.#nearRead?.session);
  }

  #beginTakeover(): void {
    this.#hasTakenOver = true;
    this.#timeoutFromMs = this.#runtime.monotonicMs();
    this.#limitWaiting();
    this.#start.onTakeover?.();
  }

  /** Like {@link #request}, but forces a load unless the reply lets this process go on alone. */
  #takeOver(): Promise<Loaded> {
    const { key, rules, tags } = this.#task;
    const { takeovers } = this.#loads;
    const name = loadNameOf(key, tags);
    this.#stopSharingTakeover?.();
    const running = takeovers.since(name, this.#start.askedAtMs);
    if (running !== undefined) return running.then(asWaiter);
    const fromMs = this.#runtime.monotonicMs();
    const answer = this.#request().then((loaded) => {
      const isOthers = loaded.status === Status.others && loaded.token.id !== 0;
      const mustForce = isOthers && this.#loads.ownLifeMsOf(key, loaded) === undefined;
      return mustForce ? this.#loads.force(key, rules.hardTimeoutMs) : loaded;
    });
    this.#stopSharingTakeover = takeovers.add(name, fromMs, answer);
    return answer;
  }

  /** Whether the call's timeout ends its wait for this load, instead of failing the call. */
  #takesOverAtTimeout(loaded: Loaded): boolean {
    if (loaded.status !== Status.others || !this.#mayTakeOverAtTimeout) return false;
    return this.#loads.ownLifeMsOf(this.#task.key, loaded) === undefined;
  }

  get #mayTakeOverAtTimeout(): boolean {
    return !this.#hasTakenOver && this.#task.rules.whenUnavailable !== "throw";
  }

  /** A waiter repeats its request now and then. If its timeout passes just then, the other load was slow, not the cache. */
  #replyAtTimeout(): undefined {
    if (this.#firstAwaited === undefined || !this.#mayTakeOverAtTimeout)
      this.#throwTimeout("the cache did not answer");
  }

  get #timeoutAtMs(): number {
    return this.#timeoutFromMs + (this.#task.rules.timeoutMs ?? Infinity);
  }

  /** Settles like `work`, or with the result of `onTimeout` after the caller's timeout. Doesn't cancel the work. */
  #withTimeout<T>(work: Promise<T>, onTimeout: () => T): Promise<T> {
    return this.#until(this.#timeoutAtMs, work, onTimeout);
  }

  #until<T>(atMs: number, work: Promise<T>, onTimeout: () => T): Promise<T> {
    if (atMs === Infinity) return work;
    return raceTimeout(this.#runtime, work, Math.max(atMs - this.#runtime.monotonicMs(), 0), onTimeout);
  }

  #throwTimeout(what = "the value was not loaded"): never {
    throw new RingcacheError("DEADLINE_EXCEEDED", `${what} within ${this.#task.rules.timeoutMs} ms`);
  }

  /** The factory's result may only be waiting to be stored. Otherwise a stale value covers the timeout. */
  #resultAtTimeout(loaded: Loaded): Step<V> {
    const hasStale = this.#usableIn(loaded) !== undefined && !this.#own.hasDiscardedStale;
    return this.#own.result ?? (hasStale ? "stale" : this.#throwTimeout());
  }

  /** The reply's entry, if this call may return it. A forced refresh never answers with the previous value. */
  #usableIn({ found }: Loaded): Found | undefined {
    const { rules, tags } = this.#task;
    return found !== undefined && !rules.forceFresh && satisfies(found, tags) ? found : undefined;
  }

  async #handleReply(loaded: Loaded): Promise<Step<V>> {
    const { status, token } = loaded;
    const { revalidate, softTimeoutMs } = this.#task.rules;
    this.#refuseOtherKinds(loaded);
    if (status === Status.hit) return await this.#decodeHit(loaded.found!);
    const found = this.#usableIn(loaded);
    if (status === Status.full) return { value: await this.#loadLocally("too many loads are in progress") };
    if (status !== Status.granted && status !== Status.others) return "again";
    const { scope, name } = this.#task;
    if (status === Status.others && found === undefined && this.#loads.unencodable.has(scope.prefix + name))
      return "unshared";
    const loading = status === Status.granted ? this.#own.runShared(token, loaded.found) : undefined;
    if (found !== undefined && (!found.isStale || revalidate === "background" || token.id === 0))
      return { value: await this.#useCached(found) };
    // After the soft timeout, the stale value is served while the factory keeps running.
    const softAtMs =
      found === undefined ? Infinity : this.#runtime.monotonicMs() + (softTimeoutMs ?? Infinity);
    const awaited = this.#until<WaitEnd<V>>(softAtMs, loading ?? this.#wait(loaded), () => ({
      kind: "softTimeout",
    }));
    return await this.#handleOutcome(await awaited, found);
  }

  /** A lock or a Redis client's collection is no value that failed to load, and must not be replaced as one. */
  #refuseOtherKinds(loaded: Loaded): void {
    const { found } = loaded;
    const { key, rules } = this.#task;
    try {
      refuseLock(found);
      if (found !== undefined && typeOf(found.flags) !== Type.string && !rules.forceFresh)
        throw wrongTypeError();
    } catch (error) {
      this.#loads.decline(key, Promise.resolve(loaded));
      throw error;
    }
  }

  async #handleOutcome(outcome: WaitEnd<V>, stale: Found | undefined): Promise<Step<V>> {
    const { scope, tags } = this.#task;
    // Callers with many versions would otherwise load the key one after the other.
    if (this.#hasOtherVersion(outcome)) return this.#hasTakenOver ? "unshared" : "takeOver";
    switch (outcome.kind) {
      case "again":
      case "unshared":
        return outcome.kind;
      case "softTimeout":
        return { value: await this.#useCached(stale!) };
      case "overdue":
        // A nested load that has used up its share of the time continues without the cluster.
        return this.#isNested && this.#untilMs <= this.#timeoutAtMs ? this.#stopWaiting() : "takeOver";
      case "failed":
      case "failedElsewhere":
        if (stale !== undefined && outcome.keepsStale) return { value: await this.#useCached(stale) };
        if (outcome.kind === "failedElsewhere") return "takeOver";
        break;
      case "found":
        if (!satisfies(outcome.found, tags)) return "takeOver";
    }
    scope.counts.misses++;
    return { value: outcome.kind === "value" ? outcome.value : await this.#unwrapOutcome(outcome) };
  }

  #hasOtherVersion(outcome: WaitEnd<V>): boolean {
    const { version } = this.#task.scope.codec;
    if (outcome.kind === "found") return !version.accepts(outcome.found);
    return (outcome.kind === "nothing" || outcome.kind === "failed") && outcome.version !== version.text;
  }

  #stopWaiting(): "again" {
    this.#untilMs = 0;
    return "again";
  }

  /** Returns the value of another caller's load, or throws its error. */
  async #unwrapOutcome(outcome: LoadOutcome): Promise<V | undefined> {
    if (outcome.kind === "found") return await this.#valueOf(outcome.found);
    if (outcome.kind === "failed") throw outcome.error;
    return undefined;
  }

  /** Decodes a hit. A value that can't be decoded is removed, so that it is loaded again. */
  async #decodeHit(found: Found): Promise<Step<V>> {
    try {
      return { value: await this.#useCached(found) };
    } catch (error) {
      this.#own.reportError(error, "decode");
      const { scope, name, key } = this.#task;
      loadStateOf(scope.host).unstored.addUndecodable(
        scope.counts,
        scope.prefix + name,
        found.version.lsn,
        error,
      );
      await this.#loads.removeIfUnchanged(key, found);
      return "again";
    }
  }

  #wait(loaded: Loaded): Promise<WaitEnd<V>> {
    const { scope, key, rules, tags } = this.#task;
    scope.counts.waits++;
    this.#start.onWait?.();
    const again = (): LoadResult<V> => ({ kind: "again" });
    this.#firstAwaited ??= loaded.token;
    const first = this.#firstAwaited;
    const others = this.#loads
      .waitFor(key, tags, loaded)
      .then((done) => (isValidAfter(done, first) ? done : again()), again);
    // A load of this process ends by its own timeout, and repeating it would meet the same obstacle.
    const endsInTime =
      !this.#isNested && (this.#loads.ownLifeMsOf(key, loaded) ?? Infinity) <= rules.hardTimeoutMs;
    const untilMs = this.#takesOverAtTimeout(loaded)
      ? Math.min(this.#untilMs, this.#timeoutAtMs)
      : this.#untilMs;
    return this.#until<WaitEnd<V>>(endsInTime ? Infinity : untilMs, others, () => ({ kind: "overdue" }));
  }

  /** Loads the value without the cache, which `error` has made unavailable. */
  async #fallBack(error: RingcacheError): Promise<V | undefined> {
    if (this.#task.rules.whenUnavailable === "throw") throw error;
    this.#own.reportError(error, "unavailable");
    // A load that began before this call may return outdated data, and one load per caller would stampede the source.
    // So callers wait for the running load to end, and share the next one.
    const running = this.#localLoadSince(Number.NEGATIVE_INFINITY);
    if (running !== undefined && this.#localLoadSince(this.#start.askedAtMs) === undefined) {
      this.#start.onWait?.();
      await this.#withTimeout<unknown>(this.#unlessDeadlocked(running), () => {});
    }
    // The cache may have used all of the timeout.
    this.#timeoutFromMs = this.#runtime.monotonicMs();
    return await this.#withTimeout(this.#loadLocally(error), () => this.#throwTimeout());
  }

  /** The name under which loads without the cluster are shared. They store nothing, so only their version matters. */
  get #localName(): string {
    return loadNameOf(this.#task.key, this.#task.scope.requiredTags());
  }

  #localLoadSince(sinceMs: number): Promise<LoadOutcome> | undefined {
    return this.#loads.localLoads.since(this.#localName, sinceMs);
  }

  /** Loads without the cluster. The value isn't stored, but is shared with local calls that began before the load. */
  async #loadLocally(why: unknown): Promise<V | undefined> {
    const other = this.#localLoadSince(this.#start.askedAtMs);
    if (other === undefined) {
      const fromMs = this.#runtime.monotonicMs();
      const { value, outcome } = this.#own.runLocally(why);
      void outcome.then(this.#loads.localLoads.add(this.#localName, fromMs, outcome));
      return await value;
    }
    const { counts } = this.#task.scope;
    counts.waits++;
    this.#start.onWait?.();
    const outcome = await this.#unlessDeadlocked(other);
    if (outcome.kind === "unshared") return await this.#own.runUnshared();
    counts.misses++;
    return await this.#unwrapOutcome(outcome);
  }

  /** Limits a nested load's wait, because two factories may be waiting for each other's key. */
  #unlessDeadlocked(other: Promise<LoadOutcome>): Promise<LoadOutcome> {
    return this.#until<LoadOutcome>(this.#isNested ? this.#untilMs : Infinity, other, () => ({
      kind: "unshared",
    }));
  }

  /** Returns the cached value, and counts it as a hit or a stale read. */
  async #useCached(found: Found): Promise<V | undefined> {
    const value = await this.#valueOf(found);
    if (found.isStale) this.#task.scope.counts.stale++;
    else this.#task.scope.counts.hits++;
    return value;
  }

  async #valueOf(found: Found): Promise<V | undefined> {
    const { scope, name } = this.#task;
    if (found.isStale) recordRead(Basis.stale);
    if (isNegative(found)) return undefined;
    try {
      return await (this.#nearRead
        ? scope.near!.keep(name, this.#nearRead, found)
        : scope.codec.decodeFound(found, name));
    } catch (error) {
      this.#decodeError = error;
      throw error;
    }
  }
}

/** Whether the outcome is valid for a call that arrived during the load `first`. */
function isValidAfter({ onlyBefore: load }: SharingLimit, first: Token): boolean {
  if (load === undefined) return true;
  return load.ownershipEpoch === first.ownershipEpoch
    ? load.id > first.id
    : load.ownershipEpoch > first.ownershipEpoch;
}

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
