/** The cache of an adapter that a framework creates from its configuration: the given one, or one on the shared node. */
import type { Cache } from "../../library/cache.ts";
import { type CreateCacheOptions, createCacheOptionNames } from "../../library/create-cache.ts";
import { onFirstServer } from "../../library/lifecycle/first-server.ts";
import type { SharedNodeOptions } from "../../library/node/node-options.ts";
import { openShared } from "../../library/node-registry.ts";
import { memberOptionsOf, refuseRemovedOptions } from "../../ring/member-options.ts";

/**
 * Either `cache`, or options with which the adapter opens a cache as `sharedCache` does. With `onOwn` or `onRelease`,
 * the node runs on the application's thread.
 */
export interface AdapterOptions extends CreateCacheOptions<unknown>, Pick<SharedNodeOptions, "redis"> {
  /** The application's cache, which the application closes. */
  readonly cache?: Cache<never> | Cache;
}

export class LazyCache {
  readonly #given: Cache | undefined;
  readonly #options: Omit<AdapterOptions, "cache">;
  #opened: Cache | undefined;
  #stopWaiting: (() => void) | undefined;
  #isUsed = false;

  /** Throws OPTION_INVALID for a removed option. */
  constructor({ cache, ...options }: AdapterOptions) {
    refuseRemovedOptions(options, "an adapter");
    this.#given = cache as Cache | undefined;
    this.#options = options;
  }

  /** Resolves before the node has joined. Rejects with OPTION_INVALID. */
  async open(): Promise<Cache> {
    this.#isUsed = true;
    return this.#given ?? this.#join();
  }

  openEarly(): void {
    try {
      if (this.#given === undefined) this.#join();
    } catch {
      // The first call of `open` reports the error.
    }
  }

  /** Opens the cache as soon as an HTTP server of the process listens. */
  openOnceListening(): void {
    if (this.#given !== undefined) return;
    this.#stopWaiting = onFirstServer((server) => {
      this.openEarly();
      server.once("close", () => {
        // An application that never used the cache has no reason to close it, and must still be able to exit.
        if (this.#isUsed) return;
        void this.close();
        this.#opened = undefined;
      });
    });
  }

  /** Closes the cache unless the application supplied it. The shared node closes with its last cache. */
  async close(): Promise<void> {
    this.#stopWaiting?.();
    await this.#opened?.close();
  }

  #join(): Cache {
    if (this.#opened !== undefined) return this.#opened;
    this.#stopWaiting?.();
    const options = memberOptionsOf(this.#options, [...createCacheOptionNames, "redis"], "an adapter");
    // Mounts with different data folders, for example, each need a node to find their entries.
    const { cache, node } = openShared(options, true);
    node.start();
    this.#opened = cache;
    return cache;
  }
}
