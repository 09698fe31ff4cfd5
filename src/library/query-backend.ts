/** The internal operations that a cache provides to `ringcache/postgres`. */
import { RingcacheError } from "../base/errors.ts";
import { keptAlive } from "../base/runtime.ts";
import { oldestPeer } from "../config/release.ts";
import { NamespaceCounts } from "../telemetry/metrics/namespaces.ts";
import { digestOf } from "./encoding/argument-digest.ts";
import { Codec } from "./encoding/codec.ts";
import { isBuiltIn, type Serializer } from "./encoding/serializers.ts";
import type { Factory } from "./loads/factory-call.ts";
import { getOrSet } from "./loads/get-or-set.ts";
import { load } from "./loads/key-load.ts";
import type { LoadOptions } from "./options/load-options.ts";
import type { Host } from "./requests/host.ts";
import { readRecord } from "./requests/reading.ts";
import { enclosingFactories, runWithinFactories } from "./requests/running-factories.ts";
import { Scope, type ScopeOptions, separator } from "./requests/scope.ts";
import { SignalKey } from "./requests/signal-key.ts";

/** Names the `Cache` method that returns a {@link QueryBackend}. Shared by all copies of this package. */
export const queryBackendMethod: unique symbol = Symbol.for("ringcache.queryBackend");

export interface QueryBackend<Cursors> {
  readonly host: Host;
  /** The cache for change-log cursors, configured by {@link cursorScope}. */
  readonly cursors: Cursors;
  /** See {@link scopeIdOf}. */
  readonly scopeId: string;
  resultsOf(sourceId: string): QueryResults;
  /** See {@link signalKeyOf}. */
  signalKeyOf(name: string, endsWithResults: boolean): SignalKey;
}

/** `level` is the feature level of the calling copy of `ringcache/postgres`. */
export function requireCurrentCaller(level = 0): void {
  if (level < oldestPeer.level)
    throw new RingcacheError(
      "OPTION_INVALID",
      "ringcache/postgres is from an earlier release than this cache: see `npm ls ringcache`",
    );
}

/** Equal for caches that store results alike. A hot reload creates a new serializer, which has the same code. */
export function scopeIdOf({ prefix, defaults, policy, codec }: Scope<unknown>): string {
  const { serializer, compressAboveBytes, version } = codec;
  return JSON.stringify([
    prefix,
    defaults,
    policy,
    compressAboveBytes,
    version.text,
    `${serializer.encode}${serializer.decode}`,
  ]);
}

const cursorPrefix = `query-cursors${separator}`;

/** Cursors belong to the whole cluster, so they inherit nothing from a namespace. No report counts their reads. */
export function cursorScope(): ScopeOptions<unknown> {
  return {
    codec: new Codec({}),
    prefix: cursorPrefix,
    counts: new NamespaceCounts(""),
    policy: { near: false, evict: false, failFast: true },
  };
}

/** A signal belongs to the whole cluster like a cursor, unless it must be removed by whatever removes the scope's results. */
export function signalKeyOf(scope: Scope<unknown>, name: string, endsWithResults: boolean): SignalKey {
  const prefix = endsWithResults ? `${scope.prefix}queries${separator}` : cursorPrefix;
  return new SignalKey(scope.host, prefix, name, endsWithResults);
}

function resultCodecOf(codec: Codec<unknown>): Codec<unknown> {
  // A process without the classes must miss, because 0.10.0 would read the instances as plain objects.
  if (codec.options.classes !== undefined)
    return new Codec({ ...codec.options, version: digestOf(`classes ${codec.version.text}`) });
  return isBuiltIn(codec.serializer)
    ? new Codec({ ...codec.options, serializer: "structured" }, false)
    : codec;
}

/** The cached results from one source. All sources are counted together, as the namespace `queries`. */
export class QueryResults {
  readonly serializer: Serializer<unknown>;
  readonly #scope: Scope<unknown>;

  constructor({ host, codec, defaults, policy, prefix }: Scope<unknown>, sourceId: string) {
    const namespace = `${prefix}queries`;
    this.#scope = new Scope(host, {
      namespace,
      counts: host.handle.namespaces.builtIn("queries"),
      prefix: namespace + separator + sourceId + separator,
      codec: resultCodecOf(codec),
      defaults: defaults && { ...defaults, stale: 0 },
      // Invalidations don't wait for an eventual near cache.
      policy: host.handle.near?.options.isEventual === true ? { ...policy, near: false } : policy,
    });
    const own = this.#scope.codec;
    this.serializer = {
      encode: (value) => own.encode(value).bytes,
      decode: (bytes) => own.decodeRetained(bytes, ""),
    };
  }

  /** The number of tags that every result gets from the cache's `defaults` and `version`. */
  get defaultTagCount(): number {
    return this.#scope.requiredTags(this.#scope.defaults?.tags).length;
  }

  /** The monotonic start time of the innermost factory that encloses the current call, if any. */
  get enclosingLoadAtMs(): number | undefined {
    return enclosingFactories().at(-1)?.startedAtMs;
  }

  /** The contexts of the factories that enclose the current call. */
  enclosingLoads(): readonly object[] {
    return enclosingFactories().map(({ call }) => call);
  }

  /** Binds `callback` to the factories that enclose the current call. */
  bindToLoads<Args extends unknown[]>(callback: (...args: Args) => void): (...args: Args) => void {
    const factories = enclosingFactories();
    if (factories.length === 0) return callback;
    return (...args) => runWithinFactories(factories, () => callback(...args));
  }

  /** The caller has checked `factory` and `options`. */
  getOrSet(key: string, factory: Factory<unknown>, options: LoadOptions): Promise<unknown> {
    return getOrSet(this.#scope, key, factory, options);
  }

  /** The tags of a result. None if it is missing or can't be read. */
  async tagsOf(key: string): Promise<readonly string[]> {
    try {
      return (await readRecord(this.#scope, key))?.tags ?? [];
    } catch {
      return [];
    }
  }

  /** Loads the value as in an outage of the cache: nothing is read or stored, and local callers share one factory. */
  bypass(
    key: string,
    factory: Factory<unknown>,
    options: LoadOptions,
    why: RingcacheError,
  ): Promise<unknown> {
    const { runtime } = this.#scope.host;
    const start = { askedAtMs: runtime.monotonicMs(), bypassedBy: why };
    return keptAlive(runtime, load(this.#scope, key, factory, options, start));
  }
}
