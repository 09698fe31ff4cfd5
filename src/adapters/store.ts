/** `ringcache/store`: a cache in front of the application's database. */
import { RingcacheError } from "../base/errors.ts";
import { described, refuseExtra } from "../config/options.ts";
import { oldestPeer } from "../config/release.ts";
import { type BackedCache, backedCacheMethod } from "../library/backed/backed-cache.ts";
import type { BackedCacheOptions } from "../library/backed/options.ts";
import type { Cache } from "../library/cache.ts";
import { markProcessStateful } from "../library/lifecycle/stateful-process.ts";

export type { BackedResults } from "../library/backed/backed-cache.ts";
export type { ForgetOptions } from "../library/backed/dropping.ts";
export type { BackedKey, UnsavedChange } from "../library/backed/options.ts";
export type { BackedCacheStatus } from "../reports/report.ts";
export type { TablePool } from "./postgres-table/pool.ts";
export { type PostgresTableOptions, postgresTable } from "./postgres-table/postgres-table.ts";
export { versionsSql } from "./postgres-table/versions.ts";
export type { BackedCache, BackedCacheOptions };

markProcessStateful();

interface Backable<V> {
  [backedCacheMethod]?(name: string, options: BackedCacheOptions<V>): BackedCache<V>;
}

/**
 * Returns a cache that reads through to `load` and writes behind to `save`. Processes that use the same `name` share
 * the entries, and any of those processes may save any entry. Throws OPTION_INVALID and TTL_INVALID.
 *
 * @example
 * const names = backedCache(cache, "names", { load: (ids) => new Map(ids.map((id) => [id, "Alice"])) });
 * await names.get(7); // "Alice"
 */
export function backedCache<V = unknown>(
  cache: Cache<never> | Cache,
  name: string,
  options: BackedCacheOptions<V>,
): BackedCache<V>;
export function backedCache<V>(
  cache: Cache<never> | Cache,
  name: string,
  options: BackedCacheOptions<V>,
  ...extra: unknown[]
): BackedCache<V> {
  refuseExtra(extra, "backedCache");
  const backed = (cache as Backable<V> | undefined)?.[backedCacheMethod]?.(name, options);
  if (backed !== undefined) return backed;
  const message = `backedCache needs a cache of release ${oldestPeer.release} or later, not ${described(cache)}`;
  throw new RingcacheError("OPTION_INVALID", message);
}
