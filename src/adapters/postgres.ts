/** `ringcache/postgres`: cached queries that PostgreSQL invalidates. `docs/contributing/internals/query-cache.md` describes the mechanism. */
import { RingcacheError } from "../base/errors.ts";
import { keptAlive, type Runtime } from "../base/runtime.ts";
import { described, requireFunction, requireOptions } from "../config/options.ts";
import { parsePostgresUrl } from "../coordination/postgres/url.ts";
import type { Cache } from "../library/cache.ts";
import type { FactoryContext } from "../library/loads/factory-call.ts";
import type { Factory } from "../library/loads/key-load.ts";
import { type Duration, requireDuration } from "../library/options/durations.ts";
import { checkLoad, type LoadOptions, loadOptionNames } from "../library/options/load-options.ts";
import { type QueryBackend, queryBackendMethod } from "../library/query-backend.ts";
import type { Host } from "../library/requests/host.ts";
import type { QueryCacheStatus } from "../telemetry/metrics/query-metrics.ts";
import type { Attachment, QueryCacheParts } from "./postgres/attach/attachment.ts";
import { ChangeLog } from "./postgres/change-log.ts";
import { closedError, Database } from "./postgres/database.ts";
import { type CatchUpState, Follower } from "./postgres/follower.ts";
import { Freshness } from "./postgres/freshness.ts";
import { install, uninstall } from "./postgres/install.ts";
import { installSql, uninstallSql, uninstallTablesSql } from "./postgres/install-sql.ts";
import { Objects } from "./postgres/objects.ts";
import { QueryReader } from "./postgres/query-reader.ts";
import { bypassWarning, QueryWarnings } from "./postgres/query-warnings.ts";
import { type Reads, readsOf } from "./postgres/reads.ts";
import {
  invalid,
  sqlNamesOf,
  type TableNames,
  type Tables,
  type WatchedTables,
  watchedTablesOf,
} from "./postgres/tables.ts";

export type { QueryCacheStatus, StatementStatus } from "../telemetry/metrics/query-metrics.ts";
export type { ColumnValue, Reads } from "./postgres/reads.ts";
export type { TableNames, Tables } from "./postgres/tables.ts";
export type { QueryCache };

export interface QueryCacheOptions<T extends Tables | TableNames = Tables> {
  /** The URL of the primary, or of a pooler in front of it. Undefined is an error. */
  readonly url: string | undefined;
  /** The tables that cached queries read: a list of names, or each name with the columns by which they select rows. */
  readonly tables: T;
  /** How long after a commit a read may still return the old result. With 0, every read waits for a catch-up. Default: 1 s. */
  readonly maxLag?: Duration;
}

export interface QueryOptions<T extends Tables = Tables> extends LoadOptions {
  /** Must not be 0: the TTL limits how long a result stays outdated if `reads` is incomplete. */
  readonly ttl: Duration;
  /** Every table that the factory reads. */
  readonly reads: Reads<T>;
}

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

const queryOptionNames = ["ttl", "reads", ...loadOptionNames];
const catchUpTimeoutMs = 5_000;
const installTimeoutMs = 120_000;

class QueryCache<T extends Tables = Tables> implements AsyncDisposable {
  readonly #host: Host;
  readonly #runtime: Runtime;
  readonly #tables: WatchedTables;
  readonly #objects: Objects;
  readonly #database: Database;
  readonly #follower: Follower;
  readonly #freshness: Freshness<CatchUpState | RingcacheError>;
  readonly #warnings: QueryWarnings;
  readonly #reader: QueryReader;
  readonly #parts: QueryCacheParts;
  #attachment: Attachment | undefined;
  /** The last `ttl` that passed validation, which saves parsing the same duration for every hit. */
  #validTtl: Duration = 1;
  #isClosed = false;

  /** Use `queryCache` instead of calling this. */
  constructor(cache: Cache, options: QueryCacheOptions<T | TableNames>) {
    const backend: QueryBackend<Cache> =
      Object(cache)[queryBackendMethod]?.() ?? invalid(`queryCache needs a cache, not ${described(cache)}`);
    requireOptions(options, ["url", "tables", "maxLag"], "queryCache", "{ url, tables }");
    const { url, tables, maxLag = 1 } = options;
    if (typeof url !== "string")
      invalid(`url must be a PostgreSQL URL as a string, but its type is ${typeof url}`);
    const target = parsePostgresUrl(url, process.env);
    this.#host = backend.host;
    this.#runtime = backend.host.runtime;
    this.#tables = watchedTablesOf(tables);
    this.#objects = new Objects(target.schema);
    this.#database = new Database(target, this.#runtime, catchUpTimeoutMs);
    const log = new ChangeLog(this.#database, this.#objects, this.#tables);
    this.#follower = new Follower(backend, log, target.schema, this.#tables);
    const maxLagMs = requireDuration(maxLag, "maxLag");
    this.#freshness = new Freshness((isSync) => this.#catchUp(isSync), this.#runtime, maxLagMs);
    this.#warnings = new QueryWarnings(this.#host, target.location);
    this.#reader = new QueryReader(backend, this.#freshness, this.#warnings);
    this.#parts = {
      backend,
      log,
      objects: this.#objects,
      database: this.#database,
      follower: this.#follower,
      freshness: this.#freshness,
      reader: this.#reader,
      warnings: this.#warnings,
    };
    this.#host.queryCaches.add(this);
  }

  /**
   * Caches the SELECT statements that any client of the module `pg` sends for `tables`, and makes its writes resolve only once
   * all processes see them. It also succeeds in an outage, within 3 s. Throws OPTION_INVALID for an unsupported version.
   */
  async attach(pg: { readonly Client: unknown } | { readonly default: unknown }): Promise<void> {
    const { Attachment, driverOf, loadParser } = await import("./postgres/attach/attachment.ts");
    const driver = driverOf(pg);
    const parse = await loadParser();
    if (this.#isClosed) throw closedError();
    this.#attachment ??= new Attachment(this.#parts, parse);
    await keptAlive(this.#runtime, this.#attachment.add(driver));
  }

  /**
   * Like `Cache.getOrSet`, but a change of the rows in `reads` invalidates the result. While changes may be missed, the
   * factory runs without the cache, as `whenUnavailable` describes. Also throws OPTION_INVALID and TTL_INVALID.
   */
  getOrSet<V>(
    key: string,
    factory: (context: FactoryContext<unknown>) => V | PromiseLike<V>,
    options: QueryOptions<T>,
  ): Promise<V>;
  getOrSet(key: string, factory: Factory<unknown>, options: QueryOptions): Promise<unknown> {
    try {
      this.#check(factory, options);
      return this.#reader.read({ key, factory, options, reads: readsOf(options.reads, this.#tables) });
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Once this resolves, reads in all processes reflect every commit that preceded the call. Throws DATABASE_UNAVAILABLE,
   * DATABASE_REFUSED and the errors of `invalidateTag`; `maxLag` then still applies.
   */
  sync(): Promise<void> {
    return keptAlive(this.#runtime, this.#freshness.sync());
  }

  /**
   * Adds the change log and the triggers that are missing, for which the role must own the tables. Throws DATABASE_REFUSED,
   * and DATABASE_UNAVAILABLE if a table can't be locked within about 7 s.
   */
  install(): Promise<void> {
    return this.#runDdl((database) => install(database, this.#objects, this.#tables, this.#warnings));
  }

  /** The SQL that `install()` executes, as one idempotent statement for a migration. */
  installSql(): string {
    return installSql(this.#objects, this.#tables.values(), this.#database.target.user);
  }

  /**
   * Removes the triggers of these tables, or without a list, the change log and the triggers of all tables. That affects
   * every application that watches them. Throws like `install()`, and OPTION_INVALID.
   */
  uninstall(tables?: readonly string[]): Promise<void> {
    return this.#runDdl(async (database) => await uninstall(database, this.uninstallSql(tables)));
  }

  /** The SQL that `uninstall()` executes, as one idempotent statement for a down migration. */
  uninstallSql(tables?: readonly string[]): string {
    return tables === undefined
      ? uninstallSql(this.#objects)
      : uninstallTablesSql(this.#objects, sqlNamesOf(tables));
  }

  /** This process's query cache statistics, which `cache.status()` and `cache.metrics()` include. */
  status(): QueryCacheStatus {
    const { state, failure, lagMs } = this.#freshness;
    const coverage = state instanceof RingcacheError ? undefined : state?.coverage;
    const errors =
      state instanceof RingcacheError ? [state] : (coverage?.gaps.map(({ error }) => error) ?? []);
    return {
      database: this.#database.target.location,
      ...(state !== undefined && { lag_ms: Math.round(lagMs) }),
      invalidations: this.#follower.invalidations,
      resets: this.#follower.resets,
      bypassed_reads: this.#warnings.bypassedReads,
      warnings: (failure === undefined ? errors : [failure])
        .map(({ message }) => bypassWarning(message))
        .concat(coverage?.warnings ?? [], this.#attachment?.warnings ?? []),
      ...this.#attachment?.status(),
    };
  }

  /** Undoes `attach` and closes the connection, as closing the cache does. Later calls throw CLOSED. */
  close(): Promise<void> {
    this.#isClosed = true;
    this.#attachment?.close();
    this.#host.queryCaches.delete(this);
    return keptAlive(this.#runtime, this.#database.close());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #catchUp(isSync: boolean): Promise<CatchUpState | RingcacheError> {
    const state = await (this.#attachment?.catalog ?? this.#follower).catchUp(isSync);
    if ("coverage" in state) for (const problem of state.coverage.warnings) this.#warnings.degraded(problem);
    return state;
  }

  #check(factory: Factory<unknown>, options: QueryOptions): void {
    if (this.#isClosed) throw closedError();
    requireFunction(factory, "factory");
    checkLoad(options, "getOrSet", queryOptionNames);
    if (options.ttl === this.#validTtl) return;
    requireDuration(options.ttl, "ttl", { minMs: 1, code: "TTL_INVALID" });
    this.#validTtl = options.ttl;
  }

  /** Runs DDL on a connection of its own, so that catch-ups continue while it waits for locks. */
  async #runDdl(work: (database: Database) => Promise<unknown>): Promise<void> {
    if (this.#isClosed) throw closedError();
    const database = new Database(this.#database.target, this.#runtime, installTimeoutMs);
    await keptAlive(
      this.#runtime,
      work(database).finally(() => database.close()),
    );
    // The DDL has succeeded even if the cache is unavailable.
    await this.sync().catch(() => {});
  }
}
