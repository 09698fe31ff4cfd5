/**
 * Provides the cache for an adapter that a framework creates from a configuration file. It uses the
 * application's cache if given one, and otherwise opens its own on demand.
 */
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { Server } from "node:net";
import { machineName } from "../../base/machine.ts";
import { systemRuntime } from "../../base/runtime.ts";
import type { Cache } from "../../library/cache.ts";
import { type CreateCacheOptions, createCache } from "../../library/create-cache.ts";

/**
 * Either `cache`, or the `createCache` options for a cache that the adapter opens and binds to the process.
 * `node` defaults to a name derived from the host and process, because all instances may share one
 * configuration.
 */
export interface AdapterOptions extends CreateCacheOptions<unknown> {
  /** The application's cache, which the application closes. */
  readonly cache?: Cache<never> | Cache;
}

const listenChannel = "tracing:net.server.listen:asyncEnd";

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
  #isSubscribed = false;
  #isUsed = false;

  constructor({ cache, ...options }: AdapterOptions) {
    this.#given = cache as Cache | undefined;
    this.#options = options;
  }

  /** Resolves before the node has joined. Rejects with OPTION_INVALID. */
  async open(): Promise<Cache> {
    this.#isUsed = true;
    return this.#given ?? (await this.#join());
  }

  /** Opens the cache ahead of its first use, which reports any failure. */
  openEarly(): void {
    if (this.#given === undefined) this.#join().catch(() => {});
  }

  /**
   * Opens the cache as soon as an HTTP server of the process listens. A new instance has to join before the old one
   * stops, even if it has had no request yet. Build tools load the same configuration, but don't listen.
   */
  openOnceListening(): void {
    if (this.#given !== undefined) return;
    this.#isSubscribed = true;
    subscribe(listenChannel, this.#onListening);
  }

  /** The last adapter to close a shared cache closes its node. */
  async close(): Promise<void> {
    this.#unsubscribe();
    const shared = this.#shared;
    shared?.users.delete(this);
    if (shared === undefined || shared.users.size > 0) return;
    sharedCaches.delete(shared);
    const cache = await shared.cache.catch(() => undefined);
    await cache?.close();
  }

  readonly #onListening = (message: unknown): void => {
    const { server } = message as { readonly server: Server };
    if (server.listenerCount("request") === 0) return;
    this.openEarly();
    server.once("close", () => {
      // An application that never used the cache has no reason to close it, and must still be able to exit.
      if (this.#isUsed) return;
      void this.close();
      this.#shared = undefined;
    });
  };

  #join(): Promise<Cache> {
    this.#unsubscribe();
    this.#shared ??= this.#acquire();
    return this.#shared.cache;
  }

  #unsubscribe(): void {
    if (this.#isSubscribed) unsubscribe(listenChannel, this.#onListening);
    this.#isSubscribed = false;
  }

  #acquire(): SharedCache {
    const options = this.#options;
    const existing = [...sharedCaches].find((other) => areEqual(other.options, options));
    const shared = existing ?? { options, cache: start(options), users: new Set<LazyCache>() };
    sharedCaches.add(shared);
    shared.users.add(this);
    return shared;
  }
}

async function start(options: Options): Promise<Cache> {
  // A data folder remembers its node id. Otherwise the id must differ between mounts, threads and hot reloads.
  const isNamed = options.node !== undefined || options.data !== undefined;
  const cache = await createCache({
    ...options,
    ...(!isNamed && { node: instanceName() }),
    join: "background",
  });
  // The framework decides when the process is ready.
  void cache.bindToProcess({ reportReady: false });
  return cache;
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
  return `${machine}-${process.pid}-${systemRuntime.randomBytes(3).toString("hex")}`;
}
