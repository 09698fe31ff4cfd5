/** The cache of an adapter that a framework creates from its configuration: the given one, or one on the shared node. */
import { RingcacheError } from "../../base/errors.ts";
import { canHoldOptions, pickOptions } from "../../config/options.ts";
import type { Cache } from "../../library/cache.ts";
import { type CreateCacheOptions, createCacheOptionNames } from "../../library/create-cache.ts";
import { onFirstServer } from "../../library/lifecycle/first-server.ts";
import type { SharedNodeOptions } from "../../library/node/node-options.ts";
import { openShared } from "../../library/node-registry.ts";
import { memberOptionsOf } from "../../ring/member-options.ts";

/**
 * Either `cache`, or options with which the adapter opens a cache as `sharedCache` does. With `onOwn` or `onRelease`,
 * the node runs on the application's thread.
 */
export interface AdapterOptions extends CreateCacheOptions<unknown>, Pick<SharedNodeOptions, "redis"> {
  /** The application's cache, which the application closes. */
  readonly cache?: Cache<never> | Cache;
}

const optionNames = [...createCacheOptionNames, "redis", "cache"];

export class LazyCache {
  readonly #given: Cache | undefined;
  readonly #options: Omit<AdapterOptions, "cache">;
  #opened: Cache | undefined;
  #stopWaiting: (() => void) | undefined;
  #isUsed = false;

  /** Throws OPTION_INVALID for an option that would have no effect. */
  constructor(given: AdapterOptions) {
    // The message omits a string, which may be a URL with a password.
    if (!canHoldOptions(given)) refuse("an adapter takes an object such as { cache } or { coordination }");
    const { cache, ...options } = pickOptions(given, optionNames, "an adapter");
    const set = Object.entries(options).flatMap(([name, value]) => (value === undefined ? [] : name));
    if (cache !== undefined && set.length > 0)
      refuse(
        `an adapter that is given a cache can't apply ${set.join(", ")}: pass that to the cache instead`,
      );
    if ("cache" in given && !cache && set.length === 0) refuse(`the cache of an adapter is ${cache}`);
    if ((options.join ?? "background") !== "background")
      refuse("an adapter always joins in the background: remove join");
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
    const options = memberOptionsOf(this.#options, optionNames, "an adapter");
    // Mounts with different data folders, for example, each need a node to find their entries.
    const { cache, node } = openShared(options, true);
    node.start();
    this.#opened = cache;
    return cache;
  }
}

function refuse(why: string): never {
  throw new RingcacheError("OPTION_INVALID", why);
}
