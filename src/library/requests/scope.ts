/** The context in which a cache or namespace sends requests: its key prefix, codec, defaults and policy. */

import { keptAlive, settledWithin } from "../../base/runtime.ts";
import {
  Code,
  type Operation,
  ofKey,
  operation,
  type Request,
  setOf,
} from "../../engine/keyspace/operation.ts";
import { selectorsOf } from "../../engine/keyspace/selectors.ts";
import {
  FindFlag,
  type Found,
  foundOf,
  hasMetadata,
  type Put,
  putOf,
} from "../../engine/operations/types/entries.ts";
import { SetFlag } from "../../engine/operations/types/strings.ts";
import type { Failure, Result } from "../../engine/results/result.ts";
import type { FindTuple, PutTuple } from "../../engine/results/tuples.ts";
import { requestSizeBytes } from "../../node/protocol/wire.ts";
import { notLocal } from "../../node/routing/local-reads.ts";
import { spanOf } from "../../storage/span.ts";
import type { NamespaceCounts } from "../../telemetry/metrics/namespaces.ts";
import type { Codec, Encoded } from "../encoding/codec.ts";
import { keyBytes, requireKey } from "../encoding/keys.ts";
import type { Selectors } from "../lifecycle/unsent-requests.ts";
import type { NearValues } from "../near/near-cache.ts";
import type { Detail, NearEntry, Wanted } from "../near/near-entry.ts";
import type { Validity } from "../near/near-tracker.ts";
import { Mark, Weight } from "../node/call-budget.ts";
import { type CallOptions, throwIfAborted, timeoutMsOf } from "../options/calls.ts";
import { putWith, type SetOptions, tagBytesOf } from "../options/entry-options.ts";
import type { DefaultOptions } from "../options/load-options.ts";
import { type Access, type CallOrder, callOrderOf, type Start } from "./call-order.ts";
import type { Host } from "./host.ts";
import { mayBeLock, mayBeLockSpan, refuseLock, sessionConflict } from "./reserved-keys.ts";
import { recordRead } from "./running-factories.ts";
import {
  isRefused,
  type Limits,
  reservedShare,
  restOf,
  send,
  sendFailingFast,
  withinLimits,
} from "./send.ts";

/** Separates a namespace from its keys. */
export const separator = ":";

/** How a namespace treats its entries and calls. Each setting is inherited unless it is set. */
export interface NamespacePolicy {
  /** Whether reads use the cache's near cache. Default: true. */
  readonly near?: boolean;
  /**
   * With false, entries that are stored through this namespace are exempt from eviction. They still expire, and may
   * fill half of `maxMemory`; beyond that, writes throw MEMORY_FULL. Default: true.
   */
  readonly evict?: boolean;
  /**
   * Whether every method throws at once while the circuit breaker is open, instead of waiting for its timeout.
   * Default: false.
   */
  readonly failFast?: boolean;
}

/** What only adapters may set. Namespaces inherit it. */
export interface AdapterPolicy {
  /** The namespace is a session store's. Other scopes of the host are refused its keys. */
  readonly holdsSessions?: boolean;
  /** Its values can be loaded again, so they are evicted like those of `getOrSet`. */
  readonly isLoaded?: boolean;
}

export interface ScopeOptions<V> {
  readonly codec: Codec<V>;
  readonly defaults?: DefaultOptions | undefined;
  readonly policy?: NamespacePolicy & AdapterPolicy;
  /** Prepended to every key. */
  readonly prefix?: string;
  /** The name in errors. Default: the prefix without its last separator. */
  readonly namespace?: string;
  /** Default: those of the root cache. */
  readonly counts?: NamespaceCounts;
}

/** A write whose options need the operation `put`, whose result says whether it has stored the value. */
export type ReportingPut = Put & ({ readonly if: NonNullable<Put["if"]> } | { readonly turn: number });

export class Scope<V> {
  readonly host: Host;
  readonly prefix: string;
  /** Empty for the cache itself. */
  readonly namespace: string;
  readonly codec: Codec<V>;
  readonly defaults: DefaultOptions | undefined;
  readonly counts: NamespaceCounts;
  readonly policy: NamespacePolicy & AdapterPolicy;
  readonly order: CallOrder;
  readonly #sender: typeof sendFailingFast;
  #near: NearValues<V> | undefined;

  constructor(host: Host, { codec, defaults, policy = {}, prefix = "", namespace, counts }: ScopeOptions<V>) {
    this.host = host;
    this.prefix = prefix;
    this.codec = codec;
    this.defaults = defaults;
    this.policy = policy;
    this.order = callOrderOf(host);
    this.#sender = policy.failFast === true ? sendFailingFast : send;
    this.namespace = namespace ?? prefix.slice(0, -separator.length);
    this.counts = counts ?? host.handle.namespaces.builtIn("");
  }

  /** Undefined if the near cache is disabled. */
  get near(): NearValues<V> | undefined {
    if (this.policy.near === false) return undefined;
    this.#near ??= this.host.handle.near?.of(this.prefix, this.codec, this.counts);
    return this.#near;
  }

  /** Waits for the node to join. Used by calls that need the cluster's state to build their requests. */
  joined(call?: CallOptions): Promise<void> {
    const { host } = this;
    return this.policy.failFast === true
      ? host.breaker.call(0, "none", () => host.joined(call))
      : host.joined(call);
  }

  /** Like {@link joined}, for `OrderedCall.after`. Undefined once the feature level is known. */
  untilJoined(call?: CallOptions): Promise<void> | undefined {
    return this.host.handle.joining === undefined ? undefined : this.joined(call);
  }

  /** See `CallOrder.run`. `key` must be valid. */
  inOrder<T>(
    access: Access,
    key: string,
    limits: Limits | undefined,
    start: Start<T>,
    sizeBytes = 0,
  ): Promise<T> {
    return this.order.run({ access, target: this.prefix + key, limits, sizeBytes }, start);
  }

  /** Whether {@link inOrder} would wait. */
  mustWait(access: Access, key: string): boolean {
    return !this.order.isEmpty && typeof key === "string" && this.order.holds(access, this.prefix + key);
  }

  /** Like {@link execute}, for a write of `key` that follows this process's earlier updates of it. */
  write<R extends Result, T>(
    key: string,
    request: Request<R | Failure>,
    decode: (result: R) => T,
    call?: CallOptions,
  ): Promise<T> {
    return this.inOrder("write", key, call, (rest) => this.execute(request, decode, rest));
  }

  /** Throws KEY_MISSING, KEY_INVALID and KEY_TOO_LONG. */
  key(key: string): Buffer {
    return keyBytes(this.fullKey(key));
  }

  /** The key with the prefix. Throws KEY_MISSING and KEY_INVALID. */
  fullKey(key: string): string {
    const full = this.prefix + requireKey(key);
    this.refuseSessions(full);
    return full;
  }

  /** The prefix of the session store that has this full key, unless this scope is such a store's. */
  sessionPrefixOf(key: string): string | undefined {
    if (this.policy.holdsSessions === true) return undefined;
    for (const prefix of this.host.sessionPrefixes) if (key.startsWith(prefix)) return prefix;
    return undefined;
  }

  /** Throws KEY_INVALID. */
  refuseSessions(key: string): void {
    const prefix = this.sessionPrefixOf(key);
    if (prefix !== undefined) throw sessionConflict(prefix);
  }

  /** Builds the key's delete operation, and drops its local rate-limit counter, because a delete resets the limit. */
  deletion(key: string): Operation {
    const request = ofKey(Code.delete, this.key(key));
    this.host.counters.delete(this.prefix + key);
    return request;
  }

  /** Like {@link NearValues.find}, but validates `call` first, so that a hit throws the same errors as a request. */
  findNear(
    key: string,
    detail: Detail,
    call?: CallOptions,
    wanted?: Wanted,
    atMs?: number,
  ): NearEntry<V> | undefined {
    if (call !== undefined) {
      requireKey(key);
      if (call.timeout !== undefined) timeoutMsOf(call.timeout);
      throwIfAborted(call.signal);
    }
    return this.nearFor(key)?.find(key, detail, wanted, atMs);
  }

  /** The validity of an entry whose read should wait for a renewal. A call with a limit of its own doesn't. */
  findLapsed(key: string, detail: Detail, call?: CallOptions): Validity | undefined {
    const hasLimit =
      call?.timeout !== undefined || call?.signal !== undefined || this.policy.failFast === true;
    const validity = hasLimit ? undefined : this.near?.lapsed(key, detail);
    return validity && this.nearFor(key) && validity;
  }

  /** Calls `read` with the present time and the rest of the deadline, when the lease has been renewed. See `LapsedHits`. */
  afterRenewal<T>(
    key: string,
    validity: Validity,
    read: (rest: Limits, atMs: number) => T | Promise<T>,
  ): Promise<T> {
    const { handle, runtime } = this.host;
    const atMs = runtime.monotonicMs();
    const span = spanOf(this.key(key));
    const renewed = settledWithin(
      runtime,
      validity.whenLeased(),
      handle.requestDeadlineMs * (1 - reservedShare),
    );
    const proceed = (): T | Promise<T> => read(restOf(this.host, undefined, atMs), atMs);
    return keptAlive(runtime, handle.near!.lapsedHits.add(span, renewed, proceed));
  }

  /**
   * The first step of every read of a key. Returns the near cache, unless a hit would overtake a write of the key that
   * is still being compressed, or could give a factory an outdated value to store.
   */
  nearFor(key: string): NearValues<V> | undefined {
    const { host, near } = this;
    if (recordRead() && host.handle.near?.options.isEventual === true) return undefined;
    if (near === undefined || !host.isCompressing) return near;
    return host.pendingWrite(spanOf(this.key(key))) === undefined ? near : undefined;
  }

  /** Like `LocalReads.read`, but overtakes no write that is being compressed. Throws KEY_MISSING and KEY_INVALID. */
  readLocal(key: string, precedesLoad: boolean): V | undefined | typeof notLocal {
    const { ownReads } = this.host.handle;
    if (ownReads === undefined || this.host.isCompressing) return notLocal;
    const full = this.fullKey(key);
    return mayBeLock(full)
      ? notLocal
      : ownReads.read(full, (value) => this.codec.decode(value, key), precedesLoad);
  }

  /** Merges a write's options with the scope's defaults and policy. Throws OPTION_INVALID and TTL_INVALID. */
  put(options: SetOptions | undefined, method: string): Put {
    const put = this.codec.version.applyTo(putWith(options, this.defaults, method, this.host.runtime));
    const { evict, isLoaded } = this.policy;
    if (evict === false) return { ...put, isExempt: true, isLoaded: isLoaded === true };
    return isLoaded === true ? { ...put, isLoaded } : put;
  }

  /** What an entry needs to answer a load with these tags: this scope's version, and the tags. Throws OPTION_INVALID. */
  requiredTags(tags?: readonly string[]): readonly Buffer[] {
    return this.codec.version.withTag(tags === undefined ? [] : tagBytesOf(tags));
  }

  /** Like `foundOf`, but an entry of another version is missing. */
  foundOf(result: FindTuple | null): Found | undefined {
    const found = foundOf(result);
    return found !== undefined && this.codec.version.accepts(found) ? found : undefined;
  }

  /** Wraps each call of the factory in a span if OpenTelemetry is set up. */
  traced<C, T>(factory: (context: C) => T | Promise<T>): (context: C) => T | Promise<T> {
    const { spans } = this.host.handle;
    if (spans === undefined) return factory;
    const { clusterName, nodeId } = this.host.handle.facts;
    const attributes = {
      "db.system.name": "ringcache",
      "db.namespace": clusterName,
      "ringcache.node": nodeId,
      "ringcache.namespace": this.counts.namespace,
    };
    return (context) => spans.during(`LOAD ${clusterName}`, attributes, async () => factory(context));
  }

  /** Like {@link executeUnchecked}, but rejects with KEY_INVALID if a lock has the request's key. */
  execute<R extends Result, T>(
    request: Request<R | Failure>,
    decode: (result: R) => T,
    call?: Limits,
  ): Promise<T> {
    const key = request.keys[0];
    if (key === undefined || !mayBeLockSpan(key)) return this.executeUnchecked(request, decode, call);
    const { host } = this;
    recordRead();
    if (isRefused(host.handle.calls, request)) return host.handle.calls.refusal();
    // The check doesn't wait for the key's earlier requests, or their deadlines would add up in an outage.
    const check = operation(Code.find, [key], { flags: FindFlag.withoutValue });
    const checked = this.#sender(host, check, (result) => refuseLock(foundOf(result)), call);
    const before = host.pendingWrite(key);
    const sent = this.#sendAfter(Promise.all([checked, before]), request, decode, call);
    host.trackPendingWrite(key, Promise.allSettled([before, sent]));
    return sent.then(({ answer }) => answer);
  }

  /** Like {@link send}, but waits for any write of the request's key that is still being compressed. */
  executeUnchecked<R extends Result, T>(
    request: Request<R | Failure>,
    decode: (result: R) => T,
    call?: Limits,
  ): Promise<T> {
    const { host } = this;
    // `nearFor` records most reads, but not scans or writes that return a value.
    recordRead();
    const before = host.pendingWrite(request.keys[0]);
    if (before === undefined) return this.#sender(host, request, decode, call);
    if (isRefused(host.handle.calls, request)) return host.handle.calls.refusal();
    return this.#sendAfter(before, request, decode, call).then(({ answer }) => answer);
  }

  /** Resolves when the request has been sent. The wait counts towards the call's limits. */
  #sendAfter<R extends Result, T>(
    ready: Promise<unknown>,
    request: Request<R | Failure>,
    decode: (result: R) => T,
    call: Limits = {},
  ): Promise<{ answer: Promise<T> }> {
    const { host } = this;
    const sinceMs = host.runtime.monotonicMs();
    throwIfAborted(call.signal);
    return this.#held(
      withinLimits(host.runtime, ready, call, "none"),
      requestSizeBytes(request),
      "unknown",
      () => ({ answer: this.#sender(host, request, decode, restOf(host, call, sinceMs)) }),
    );
  }

  /** Like `UnsentRequests.after`, but counts the request against the budget until it is sent. */
  #held<T>(
    ready: Promise<unknown>,
    sizeBytes: number,
    selectors: Selectors,
    sendNow: () => T | Promise<T>,
  ): Promise<T> {
    const { handle, unsent } = this.host;
    let isHeld = true;
    const release = (): void => {
      if (isHeld) handle.calls.release(Weight.held, sizeBytes);
      isHeld = false;
    };
    handle.calls.take(Weight.held, sizeBytes);
    ready.catch(release);
    const releaseAndSend = (): T | Promise<T> => {
      release();
      return sendNow();
    };
    return unsent.after(ready, releaseAndSend, selectors);
  }

  /**
   * Stores the value, compressing it if configured. Compression is asynchronous, so later requests for the
   * key wait for it. Calls therefore take effect in order even if they are not awaited. Only a conditional write, or
   * one of a backed cache, has a result to decode.
   */
  store<T>(key: Buffer, encoded: Encoded, put: Put, decode: () => T, call?: CallOptions): Promise<T>;
  store<T>(
    key: Buffer,
    encoded: Encoded,
    put: ReportingPut,
    decode: (result: PutTuple) => T,
    call?: CallOptions,
  ): Promise<T>;
  store<T>(
    key: Buffer,
    encoded: Encoded,
    put: Put,
    given: (result: PutTuple) => T,
    call?: CallOptions,
  ): Promise<T> {
    const { calls } = this.host.handle;
    const { compressAboveBytes = Infinity } = this.codec;
    if (encoded.bytes.length > compressAboveBytes && calls.isFull(Mark.requests)) return calls.refusal();
    const decode = given as (result: Result) => T;
    const span = spanOf(key);
    const compressing = mayBeLockSpan(span) ? undefined : this.codec.compress(encoded);
    if (compressing === undefined) return this.execute(writeOperationOf(key, encoded, put), decode, call);
    // An exiting process or an invalidation can't wait, and sends the value uncompressed.
    let stored = encoded;
    const compressed = compressing.then((smaller) => {
      stored = smaller;
    });
    const sent = this.#held(
      Promise.all([compressed, this.host.pendingWrite(span)]),
      key.length + encoded.bytes.length,
      selectorsOf(key, put.tags ?? []),
      () => ({ answer: this.#sender(this.host, writeOperationOf(key, stored, put), decode, call) }),
    );
    this.host.trackPendingWrite(span, sent);
    return sent.then(({ answer }) => answer);
  }
}

/** Every value is dated, which tells `clear` that it is the library's. */
export function writeOperationOf(key: Buffer, { bytes, flags, plainBytes }: Encoded, put: Put): Operation {
  if (flags === 0 && put.turn === undefined && put.if === undefined && !hasMetadata(put))
    return setOf(key, bytes, put.expiry, SetFlag.dated);
  return putOf(key, bytes, {
    ...put,
    flags: flags | (put.flags ?? 0),
    plainBytes,
    isDated: true,
    isWithinSchema: true,
  });
}
