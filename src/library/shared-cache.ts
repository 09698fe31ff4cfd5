/** The entry point for applications: a cache whose node has its own thread and stops with the process. */
import { RingcacheError } from "../base/errors.ts";
import { canHoldOptions, notOptions, refuseExtra } from "../config/options.ts";
import { type Embedded, memberOptionsOf } from "../ring/member-options.ts";
import type { Cache } from "./cache.ts";
import type { CreateCacheOptions } from "./create-cache.ts";
import type { NamespaceOptions } from "./namespaces.ts";
import { type NearOptions, type SharedNodeOptions, sharedNodeOptionNames } from "./node/node-options.ts";
import { openShared } from "./node-registry.ts";
import { type ValueOptions, valueOptionNames } from "./value-options.ts";

const hooks = ["onOwn", "onRelease"] as const;
const excluded: readonly string[] = [...hooks, "whenHookFails", "join"];
export const sharedCacheOptionNames: readonly string[] = [
  ...sharedNodeOptionNames,
  ...valueOptionNames,
].filter((name) => !excluded.includes(name));

export interface SharedCacheOptions<V>
  extends Omit<SharedNodeOptions, (typeof hooks)[number] | "whenHookFails">,
    ValueOptions<V> {
  /**
   * Where the processes find each other: a `postgres://` URL, a `nats://` URL, or a folder such as `"./.ringcache"` for
   * the processes of one machine. The type includes `undefined` so that you can pass an environment variable, but an
   * undefined value throws.
   */
  readonly coordination: string | Embedded | undefined;
  /**
   * The near cache, which answers repeated reads without a message. By default it holds 32 MiB and gives each caller an
   * object of its own. Resize it with `{ maxMemory: "64mb" }`, or disable it with `false`.
   */
  readonly near?: false | NearOptions;
  /** Hooks need `createCache`, because the node of `sharedCache` runs on another thread. */
  readonly onOwn?: never;
  /** Hooks need `createCache`, because the node of `sharedCache` runs on another thread. */
  readonly onRelease?: never;
  /** Hooks need `createCache`, because the node of `sharedCache` runs on another thread. */
  readonly whenHookFails?: never;
}

export interface SharedCache<V = unknown> extends Cache<V> {
  /** Unavailable, because the node runs on another thread. Use `status()` and `metrics()`. */
  readonly node: never;
  namespace<W = V>(name: string, options?: NamespaceOptions<W>): SharedCache<W>;
}

/**
 * Returns a cache that this process shares with all other processes that have the same `coordination` and `platform`.
 * Its node joins at the first call, at `bindToProcess`, or when an HTTP server of the process listens, and hands its
 * entries over when the process ends. Further calls for the same cluster use the same node, and may omit its options
 * but not change them. Throws OPTION_INVALID.
 *
 * @example
 * const cache = sharedCache({ coordination: "./.ringcache" });
 * await cache.getOrSet("user:1", async () => "Alice", { ttl: "10m" }); // "Alice"
 */
export function sharedCache<V = unknown>(options: SharedCacheOptions<V>): SharedCache<V>;
export function sharedCache<V>(options: SharedCacheOptions<V>, ...extra: unknown[]): SharedCache<V> {
  if (typeof options !== "string") refuseExtra(extra, "sharedCache");
  const { cache, node } = openShared(checkedOptions(options ?? {}));
  node.startWithServer();
  return cache as SharedCache<V>;
}

function checkedOptions<V>(given: CreateCacheOptions<V>): CreateCacheOptions<V> {
  const refuse = (why: string): never => {
    throw new RingcacheError("OPTION_INVALID", why);
  };
  const example = "{ coordination: process.env.DATABASE_URL }";
  // The message omits the string, which may be a URL with a password.
  if (typeof given === "string") refuse(`sharedCache takes an object such as ${example}, not a string`);
  if (!canHoldOptions(given)) refuse(notOptions(given, "sharedCache", example));
  const { coordination } = given;
  if ("coordination" in given && (coordination ?? "") === "") {
    const value = coordination === "" ? "empty" : String(coordination);
    refuse(
      `the coordination of sharedCache is ${value}: its environment variable, such as DATABASE_URL, is probably not set, or the .env file is loaded after this module`,
    );
  }
  if (given.join !== undefined)
    refuse("sharedCache always joins in the background: remove join, and await cache.whenJoined() to wait");
  for (const hook of hooks) {
    if (given[hook])
      refuse(
        `sharedCache can't call ${hook}, because its node runs on another thread: use createCache for hooks`,
      );
  }
  const unset = excluded.filter((name) => name in given && !Reflect.get(given, name));
  const options = memberOptionsOf(given, [...sharedCacheOptionNames, ...unset], "sharedCache");
  if (coordination === undefined)
    refuse(`sharedCache needs coordination: a postgres:// URL, a nats:// URL or a folder, as in ${example}`);
  return options;
}
