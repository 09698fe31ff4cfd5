/** `ringcache/postgres`: cached queries that PostgreSQL invalidates. `docs/internals/query-cache.md` describes the mechanism. */
import type { Cache } from "../library/cache.ts";
import { QueryCache, type QueryCacheOptions } from "./postgres/query-cache.ts";
import type { TableNames, Tables } from "./postgres/tables.ts";

export type { QueryCacheStatus, StatementStatus } from "../telemetry/metrics/query-metrics.ts";
export type { QueryCache, QueryCacheOptions, QueryOptions } from "./postgres/query-cache.ts";
export type { ColumnValue, Reads } from "./postgres/reads.ts";
export type { TableNames, Tables } from "./postgres/tables.ts";

/**
 * Caches query results until the rows that they read change. It connects on first use, and changes nothing in the database
 * before `install()`. Throws OPTION_INVALID.
 */
export function queryCache<const Name extends string>(
  cache: Cache<never> | Cache,
  options: QueryCacheOptions<readonly Name[]>,
): QueryCache<Record<Name, readonly string[]>>;
/** Watches the given columns instead of the key columns. */
export function queryCache<const T extends Tables>(
  cache: Cache<never> | Cache,
  options: QueryCacheOptions<T>,
): QueryCache<T>;
export function queryCache(
  cache: Cache<never> | Cache,
  options: QueryCacheOptions<Tables | TableNames>,
): QueryCache {
  return new QueryCache(cache as Cache, options);
}
