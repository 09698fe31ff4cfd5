/** The cache of an adapter that another program starts by a configuration: the application's, or one that is opened when it is first used. */
import { RingcacheError } from "../../base/errors.ts";
import { machineName } from "../../base/machine.ts";
import { systemRuntime, unlessLate } from "../../base/runtime.ts";
import type { Cache } from "../../library/cache.ts";
import { type CreateCacheOptions, createCache } from "../../library/create-cache.ts";

/**
 * Those of `createCache`: the adapter opens a cache of its own when it is first used. `node` is named after the machine and the process by default, as one
 * configuration may be built for all instances. Or `cache`.
 */
export interface AdapterOptions extends CreateCacheOptions<unknown> {
  /** The application's cache, which the application closes. */
  readonly cache?: Cache<never> | Cache;
}

/** How long the first callers wait for the cache to open. Later ones don't: the application goes on without it until it is there. */
const patienceMs = 3_000;

type Options = CreateCacheOptions<unknown>;

interface SharedCache {
  readonly options: Options;
  readonly cache: Promise<Cache>;
  readonly users: Set<LazyCache>;
}

/** Adapters with equal options share one node. A configuration file has no other way to give two mounts one cache. */
const sharedCaches = new Set<SharedCache>();

export class LazyCache {
  readonly #given: Cache | undefined;
  readonly #options: Options;
  #shared: SharedCache | undefined;
  #isLate = false;

  constructor({ cache, ...options }: AdapterOptions) {
    this.#given = cache as Cache | undefined;
    this.#options = options;
  }

  /** Rejects as `createCache` does, and then the next call tries again; with NOT_READY while that takes long. */
  async open(): Promise<Cache> {
    if (this.#given !== undefined) return this.#given;
    this.#shared ??= this.#acquire();
    return await unlessLate(systemRuntime, this.#shared.cache, this.#isLate ? 0 : patienceMs, () => {
      this.#isLate = true;
      throw new RingcacheError("NOT_READY", "the cache is still being opened");
    });
  }

  /** The last adapter to close a shared cache closes its node. */
  async close(): Promise<void> {
    const shared = this.#shared;
    shared?.users.delete(this);
    if (shared === undefined || shared.users.size > 0) return;
    sharedCaches.delete(shared);
    const cache = await shared.cache.catch(() => undefined);
    await cache?.close();
  }

  #acquire(): SharedCache {
    const options = this.#options;
    const existing = [...sharedCaches].find((other) => areEqual(other.options, options));
    const shared = existing ?? { options, cache: start(options), users: new Set<LazyCache>() };
    sharedCaches.add(shared);
    shared.users.add(this);
    shared.cache.catch(() => {
      sharedCaches.delete(shared);
      this.#shared = undefined;
    });
    return shared;
  }
}

function start(options: Options): Promise<Cache> {
  // A data folder belongs to one node id. Otherwise the id must differ between mounts, threads and hot reloads.
  const suffix = options.data === undefined ? `-${systemRuntime.randomBytes(3).toString("hex")}` : "";
  return createCache({ ...options, node: options.node ?? instanceName() + suffix });
}

/** Compares plain objects and arrays by content, and instances such as `Embedded` by identity. */
function areEqual(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  return isPlain(a) && isPlain(b) && Object.keys({ ...a, ...b }).every((name) => areEqual(a[name], b[name]));
}

function isPlain(value: unknown): value is Record<string, unknown> {
  return (
    Array.isArray(value) || (value instanceof Object && Object.getPrototypeOf(value) === Object.prototype)
  );
}

function instanceName(): string {
  const machine = machineName()
    .replace(/[^A-Za-z0-9]+/g, "-")
    .slice(0, 48);
  return `${machine}-${process.pid}`;
}
