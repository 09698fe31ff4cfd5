/** What the methods of one cache, or of one of its namespaces, work with. */

import { RingcacheError } from "../base/errors.ts";
import { keptAlive, type Runtime } from "../base/runtime.ts";
import { Code, type Operation, operation, type Request, setOf } from "../cache/keyspace/operation.ts";
import {
  type Failure,
  isFailure,
  isWrongType,
  type Result,
  wrongTypeError,
} from "../cache/keyspace/result.ts";
import type { CacheNode } from "../cache/node.ts";
import { hasMore, type Put, putOf } from "../cache/operations/types/entries.ts";
import type { elsewhere, OwnReads } from "../cache/routing/own-reads.ts";
import { type Span, spanOf } from "../storage/span.ts";
import type { Log } from "../telemetry/log.ts";
import type { NamespaceCounts } from "../telemetry/metrics/namespaces.ts";
import type { Spans } from "../telemetry/tracing.ts";
import type { Codec, Encoded } from "./encoding/codec.ts";
import { keyBytes, requireKey } from "./encoding/keys.ts";
import { NearCache, type NearValues } from "./near-cache.ts";
import { type CallOptions, run, unlessDue } from "./options/calls.ts";
import { putWith, type SetOptions } from "./options/entry-options.ts";
import type { DefaultOptions } from "./options/load-options.ts";
import { FlightRoom } from "./shared-loads.ts";
import { Unstored } from "./unstored.ts";

/** Between a namespace and a key in it. */
export const separator = ":";

export interface HostParts {
  readonly node: CacheNode;
  readonly runtime: Runtime;
  /** Absent: nothing is logged. */
  readonly log?: Log;
  /** Absent: nothing is traced. */
  readonly spans?: Spans | undefined;
  /** For values that were read, in this process; absent: none are kept. */
  readonly nearBytesMax?: number | undefined;
  /** Closes what was opened for the cache, once the node has left. */
  release(): Promise<void>;
}

/** The node that a cache and all its namespaces are of. */
export class Host {
  readonly node: CacheNode;
  readonly runtime: Runtime;
  readonly ownReads: OwnReads;
  /** Undefined: what was read isn't kept. */
  readonly near: NearCache | undefined;
  readonly flights: FlightRoom;
  readonly unstored: Unstored;
  readonly spans: Spans | undefined;
  /** Of keys whose values are being compressed, by their bytes as Latin-1: see {@link Scope.store}. */
  readonly #compressing = new Map<string, Promise<void>>();
  readonly #release: () => Promise<void>;
  #closing: Promise<void> | undefined;

  constructor({ node, runtime, log, spans, nearBytesMax = 0, release }: HostParts) {
    this.node = node;
    this.runtime = runtime;
    this.ownReads = node.ownReads();
    this.near = node.near && new NearCache(node.near, runtime, nearBytesMax);
    this.flights = new FlightRoom(node, runtime);
    this.unstored = new Unstored(runtime, log);
    this.spans = spans;
    this.#release = release;
  }

  get isCompressing(): boolean {
    return this.#compressing.size > 0;
  }

  /** What has to be sent before anything else about that key is; nearly always undefined. */
  before(key: Span | undefined): Promise<void> | undefined {
    return this.#compressing.size === 0 || key === undefined ? undefined : this.#compressing.get(key.latin1);
  }

  /** Whatever is asked about the key from now on is sent after that, or after it has failed. */
  sends(key: Span, sent: Promise<unknown>): void {
    const name = key.latin1;
    const ended = sent.then(ignored, ignored).then(() => {
      if (this.#compressing.get(name) === ended) this.#compressing.delete(name);
    });
    this.#compressing.set(name, ended);
  }

  close(): Promise<void> {
    this.#closing ??= keptAlive(this.runtime, this.#leave());
    return this.#closing;
  }

  async #leave(): Promise<void> {
    if (this.#compressing.size > 0) await Promise.all(this.#compressing.values());
    await this.node.leave();
    await this.#release();
  }
}

export interface ScopeOptions<V> {
  readonly codec: Codec<V>;
  readonly defaults?: DefaultOptions | undefined;
  /** In front of every key. */
  readonly prefix?: string;
}

export class Scope<V> {
  readonly host: Host;
  readonly prefix: string;
  /** Empty for the cache itself. */
  readonly namespace: string;
  readonly codec: Codec<V>;
  readonly defaults: DefaultOptions | undefined;
  readonly counts: NamespaceCounts;
  /** Undefined: what was read isn't kept. */
  readonly near: NearValues<V> | undefined;

  constructor(host: Host, { codec, defaults, prefix = "" }: ScopeOptions<V>) {
    this.host = host;
    this.prefix = prefix;
    this.codec = codec;
    this.defaults = defaults;
    this.near = host.near?.of(prefix, codec);
    this.namespace = prefix.slice(0, -separator.length);
    this.counts = host.node.namespaces.of(this.namespace);
  }

  /** Throws KEY_MISSING, KEY_INVALID and KEY_TOO_LONG. */
  key(key: string): Buffer {
    requireKey(key);
    return keyBytes(this.prefix + key);
  }

  /** As {@link NearValues.find}, unless an earlier write to the key is still being compressed. */
  findNear(key: string, eager: number | undefined): V | undefined {
    const { host, near } = this;
    if (near === undefined) return undefined;
    const isBehind = host.isCompressing && host.before(spanOf(this.key(key))) !== undefined;
    return isBehind ? undefined : near.find(key, eager);
  }

  /** As {@link OwnReads.read}. Throws KEY_MISSING and KEY_INVALID. */
  readOwn(key: string): V | undefined | typeof elsewhere {
    requireKey(key);
    const { codec, host, prefix } = this;
    return host.ownReads.read(prefix + key, (value) => codec.decode(value, key));
  }

  /** Throws OPTION_INVALID and TTL_INVALID. */
  put(options: SetOptions | undefined, method: string): Put {
    return putWith(options, this.defaults, method, this.host.runtime);
  }

  /** The factory as it was given or, where OpenTelemetry is set up, with a span around each call. */
  traced<C, T>(factory: (context: C) => T | Promise<T>): (context: C) => T | Promise<T> {
    const { node, spans } = this.host;
    if (spans === undefined) return factory;
    const { platform } = node.ring.config;
    const attributes = {
      "db.system.name": "ringcache",
      "db.namespace": platform,
      "ringcache.node": node.nodeId,
      "ringcache.namespace": this.counts.namespace,
    };
    return (context) => spans.during(`LOAD ${platform}`, attributes, async () => factory(context));
  }

  /** A result that says why an operation did nothing is thrown as FIELD_INVALID or WRONG_TYPE. `waitMs`: see `CacheNode.tryRead`. */
  run<T>(request: Request, of: (result: Result) => T, call?: CallOptions, waitMs?: number): Promise<T> {
    const before = this.host.before(request.keys[0]);
    return before === undefined
      ? this.#run(request, of, call, waitMs)
      : before.then(() => this.#run(request, of, call, waitMs));
  }

  /**
   * Stores the value, compressed if that is asked for. That takes a while, and what is asked about the key meanwhile waits for it: so calls take effect in their
   * order, awaited or not.
   */
  store<T>(
    key: Buffer,
    encoded: Encoded,
    put: Put,
    of: (result: Result) => T,
    call?: CallOptions,
  ): Promise<T> {
    const compressing = this.codec.compress(encoded);
    if (compressing === undefined) return this.run(storing(key, encoded, put), of, call);
    const span = spanOf(key);
    const sent = Promise.all([compressing, this.host.before(span)]).then(([stored]) => {
      return { answer: this.#run(storing(key, stored, put), of, call) };
    });
    this.host.sends(span, sent);
    return sent.then(({ answer }) => answer);
  }

  #run<T>(request: Request, of: (result: Result) => T, call?: CallOptions, waitMs?: number): Promise<T> {
    const { runtime } = this.host;
    const answer = run(
      this.host,
      request,
      (result) => (isFailure(result) ? refuse(result) : of(result)),
      call,
      waitMs,
    );
    return call?.timeout === undefined ? answer : unlessDue(runtime, answer, call.timeout, request);
  }
}

/** Stores the value. One that has nothing but a ttl is stored by the operations that every release knows. */
function storing(key: Buffer, { bytes, flags, plainBytes }: Encoded, put: Put): Operation {
  const { expiry = 0, if: condition } = put;
  if (flags === 0 && !hasMore(put)) {
    if (condition === undefined) return setOf(key, bytes, expiry);
    if (typeof condition === "object" && "value" in condition) {
      const values = condition.value === undefined ? [bytes] : [bytes, condition.value];
      return operation(Code.compareAndSet, [key], { values, numbers: [expiry] });
    }
  }
  return putOf(key, bytes, { ...put, flags: flags | (put.flags ?? 0), plainBytes });
}

function ignored(): void {}

function refuse(result: Failure): never {
  if (isWrongType(result)) throw wrongTypeError();
  throw new RingcacheError("FIELD_INVALID", result.failure.replace(/^[A-Z]+ /, ""));
}
