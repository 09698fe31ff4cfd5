/** `ringcache/postgres`: cached queries that PostgreSQL invalidates. `docs/contributing/internals/query-cache.md` describes the mechanism. */

import { type Duration, requireDuration } from "../config/durations.ts";
import { requireOptions } from "../config/options.ts";
import { parsePostgresUrl } from "../coordination/postgres/url.ts";
import type { Cache } from "../library/cache.ts";
import { requireSize } from "../library/node/node-options.ts";
import { backendOf, EngineUser } from "../query-cache/engine/engine-user.ts";
import { defaultLimits } from "../query-cache/engine/parts.ts";
import { QueryCache } from "../query-cache/engine/query-cache.ts";
import { invalid, type TableNames, type Tables, tableChoiceOf } from "../query-cache/tables.ts";

const resultBytesMin = 1024 * 1024;

export type { QueryOptions } from "../query-cache/engine/query-cache.ts";
export type { ColumnValue, Reads } from "../query-cache/reads.ts";
export type { TableNames, Tables } from "../query-cache/tables.ts";
export type { QueryCacheStatus, StatementStatus, TableStatus } from "../telemetry/metrics/query-metrics.ts";
export type { QueryCache };

export interface QueryCacheOptions<T extends Tables | TableNames | "auto" = Tables> {
  /** The URL of the primary, or of a pooler in front of it. Undefined is an error. */
  readonly url: string | undefined;
  /**
   * The tables that cached queries read: a list of names, or an object that maps each table to the columns by which the
   * queries select rows. With `"auto"`, a table gets its triggers in the background once its SELECTs repeat or `reads`
   * names it.
   */
  readonly tables: T;
  /** The tables that `"auto"` leaves alone. A name without a schema applies to all schemas. */
  readonly except?: TableNames;
  /** How long after a commit a read may still return the old result. With 0, every read waits for a catch-up. Default: 1 s. */
  readonly maxLag?: Duration;
  /**
   * The memory for the results of `attach` in this process, in bytes or as a size such as `"256mb"`. At least 1 MiB.
   * Default: 10% of machine or container memory, at most 64 MiB.
   */
  readonly maxMemory?: number | string;
}

/**
 * Caches query results until the rows that they read change. It connects on first use, and changes nothing in the database
 * before `install()`, unless `tables` is `"auto"`. Calls with equal arguments share one connection, attachment and status. Throws OPTION_INVALID.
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
/** Chooses the tables automatically. */
export function queryCache(cache: Cache<never> | Cache, options: QueryCacheOptions<"auto">): QueryCache;
export function queryCache(
  cache: Cache<never> | Cache,
  options: QueryCacheOptions<Tables | TableNames | "auto">,
): QueryCache {
  const backend = backendOf(cache);
  requireOptions(
    options,
    ["url", "tables", "except", "maxLag", "maxMemory"],
    "queryCache",
    "{ url, tables }",
  );
  const { url, tables, except, maxLag, maxMemory = defaultLimits.sizeBytesMax } = options;
  if (typeof url !== "string")
    invalid(`url must be a PostgreSQL URL as a string, but its type is ${typeof url}`);
  const user = new EngineUser(backend, {
    target: parsePostgresUrl(url, process.env),
    tables: tableChoiceOf(tables, except),
    maxLagMs: maxLag === undefined ? defaultLimits.maxLagMs : requireDuration(maxLag, "maxLag"),
    sizeBytesMax: requireSize("maxMemory", maxMemory, resultBytesMin),
  });
  return new QueryCache(user);
}
