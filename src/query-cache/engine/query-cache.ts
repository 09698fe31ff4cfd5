/** The object that `queryCache` returns. It checks its arguments, and delegates to an engine. */

import { type Duration, requireDuration } from "../../config/durations.ts";
import { requireFunction } from "../../config/options.ts";
import type { Factory, FactoryContext } from "../../library/loads/factory-call.ts";
import { checkLoad, type LoadOptions, loadOptionNames } from "../../library/options/load-options.ts";
import type { QueryCacheStatus } from "../../telemetry/metrics/query-metrics.ts";
import { installSql, uninstallSql, uninstallTablesSql } from "../install/install-sql.ts";
import { type Reads, readsOf } from "../reads.ts";
import {
  isAuto,
  sqlNamesOf,
  type TableNames,
  type Tables,
  type WatchedTables,
  watchedTablesOf,
} from "../tables.ts";
import type { EngineUser } from "./engine-user.ts";

export interface QueryOptions<T extends Tables = Tables> extends LoadOptions {
  /** Must not be 0: the TTL limits how long a result stays outdated if `reads` is incomplete. */
  readonly ttl: Duration;
  /** Every table that the factory reads. */
  readonly reads: Reads<T>;
}

/** What carries out `attach`. */
export interface Attacher {
  attach(pg: unknown): Promise<void>;
}

const queryOptionNames = ["ttl", "reads", ...loadOptionNames];

export class QueryCache<T extends Tables = Tables> implements AsyncDisposable {
  readonly #user: EngineUser;
  readonly #attacher: Attacher;
  /** The last `ttl` that passed validation, which saves parsing the same duration for every hit. */
  #validTtl: Duration = 1;

  /** @internal Use `queryCache`. */
  constructor(user: EngineUser, attacher: Attacher = user) {
    this.#user = user;
    this.#attacher = attacher;
  }

  /**
   * Caches the SELECT statements that any client of the module `pg` sends for `tables`, and makes each write through it
   * resolve only once all processes see the write. `attach` also succeeds in an outage, within 3 s. Throws
   * OPTION_INVALID for an unsupported version.
   */
  async attach(pg: { readonly Client: unknown } | { readonly default: unknown }): Promise<void> {
    await this.#attacher.attach(pg);
  }

  /**
   * Like `Cache.getOrSet`, but a change of the rows in `reads` invalidates the result. While the query cache can't
   * follow the database's changes, the factory runs without the cache, as `whenUnavailable` describes. Also throws
   * OPTION_INVALID and TTL_INVALID.
   */
  getOrSet<V>(
    key: string,
    factory: (context: FactoryContext<unknown>) => V | PromiseLike<V>,
    options: QueryOptions<T>,
  ): Promise<V>;
  getOrSet(key: string, factory: Factory<unknown>, options: QueryOptions): Promise<unknown> {
    try {
      const { reader, tables } = this.#user.openEngine().parts;
      this.#check(factory, options);
      return reader.read({
        key,
        factory,
        options,
        reads: readsOf(options.reads, tables),
        backend: this.#user.backend,
      });
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Once this resolves, reads in all processes reflect every commit that preceded the call. Throws DATABASE_UNAVAILABLE,
   * DATABASE_REFUSED and the errors of `invalidateTag`; `maxLag` then still applies.
   */
  async sync(): Promise<void> {
    await this.#user.openEngine().sync();
  }

  /**
   * Adds the change log and the triggers that are missing, by default for the option `tables`. The role must own the tables. It skips
   * tables and columns that don't exist, with a warning. Throws DATABASE_REFUSED, and DATABASE_UNAVAILABLE if a table can't be locked within about 7 s.
   */
  async install(tables?: Tables | TableNames): Promise<void> {
    await this.#user.openEngine().install(this.#toInstall(tables));
  }

  /** The SQL that `install()` executes, as one idempotent statement for a migration. */
  installSql(tables?: Tables | TableNames): string {
    const { database, objects } = this.#user.engine.parts;
    return installSql(objects, [...this.#toInstall(tables).values()], database.target.user);
  }

  /**
   * Removes the triggers of these tables, or without a list, the change log and the triggers of all tables. That affects
   * every application that watches them. Throws like `install()`, and OPTION_INVALID.
   */
  async uninstall(tables?: readonly string[]): Promise<void> {
    await this.#user.openEngine().uninstall(this.uninstallSql(tables));
  }

  /** The SQL that `uninstall()` executes, as one idempotent statement for a down migration. */
  uninstallSql(tables?: readonly string[]): string {
    const { objects } = this.#user.engine.parts;
    return tables === undefined ? uninstallSql(objects) : uninstallTablesSql(objects, sqlNamesOf(tables));
  }

  /** This process's query cache statistics, which `cache.status()` and `cache.metrics()` include. */
  status(): QueryCacheStatus {
    return this.#user.engine.status();
  }

  /**
   * Undoes `attach` and closes the connection, as closing the cache does, unless another query cache with equal options
   * still needs them. Later calls throw CLOSED.
   */
  close(): Promise<void> {
    return this.#user.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #toInstall(given: Tables | TableNames | undefined): WatchedTables {
    if (given !== undefined) return watchedTablesOf(given);
    const { tables } = this.#user.engine.parts;
    return isAuto(tables) ? new Map() : tables;
  }

  #check(factory: Factory<unknown>, options: QueryOptions): void {
    requireFunction(factory, "factory");
    checkLoad(options, "getOrSet", queryOptionNames);
    if (options.ttl === this.#validTtl) return;
    requireDuration(options.ttl, "ttl", { minMs: 1, code: "TTL_INVALID" });
    this.#validTtl = options.ttl;
  }
}
