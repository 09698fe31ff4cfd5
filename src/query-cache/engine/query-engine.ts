/** Runs the parts of a query cache. Those with equal settings share one engine, because a hot reload never closes its own. */
import { keptAlive, type Runtime } from "../../base/runtime.ts";
import { thisRelease } from "../../config/release.ts";
import type { Cache } from "../../library/cache.ts";
import type { QueryBackend } from "../../library/query-backend.ts";
import type { QueryCacheStatus } from "../../telemetry/metrics/query-metrics.ts";
import type { Attachment } from "../attach/attachment.ts";
import type { SharedParts } from "../attach/parts.ts";
import { closedError, Database } from "../database.ts";
import { install, uninstall } from "../install/install.ts";
import type { WatchedTables } from "../tables.ts";
import { createParts, type Settings } from "./parts.ts";
import { statusOf } from "./status.ts";

const installTimeoutMs = 120_000;

export class QueryEngine {
  /** Equal for engines that can replace each other. They may belong to different copies of one release. */
  readonly id: string;
  readonly parts: SharedParts;
  isClosed = false;
  readonly #runtime: Runtime;
  /** The open query caches, each with whether it has attached a driver. */
  readonly #users = new Map<symbol, boolean>();
  #attachment: Attachment | undefined;

  /** Finds or creates the engine, which stays open until each `user` has called {@link release}. */
  static open(backend: QueryBackend<Cache>, settings: Settings, user: symbol): QueryEngine {
    const id = idOf(backend, settings);
    const found = [...backend.host.queryCaches].find((other) => other.id === id);
    const engine = (found as QueryEngine | undefined) ?? new QueryEngine(backend, settings, id);
    engine.addUser(user);
    return engine;
  }

  private constructor(backend: QueryBackend<Cache>, settings: Settings, id: string) {
    this.id = id;
    this.#runtime = backend.host.runtime;
    this.parts = createParts(backend, settings, {
      takeWindow: () => ({
        figures: this.#attachment?.parts.savings.takeWindow() ?? {},
        needed: [...this.parts.reader.neededTables],
      }),
      sync: () => this.sync(),
    });
    backend.host.queryCaches.add(this);
  }

  addUser(user: symbol): void {
    this.#users.set(user, false);
  }

  /** For `isInUse`, see {@link Attachment.add}. */
  async attach(pg: unknown, user: symbol, isInUse: boolean): Promise<void> {
    const { Attachment, driverOf, loadParser } = await import("../attach/attachment.ts");
    const driver = driverOf(pg);
    const parse = this.#attachment?.parse ?? (await loadParser());
    if (this.isClosed || !this.#users.has(user)) throw closedError();
    this.#users.set(user, true);
    if (this.#attachment?.isClosed !== false) this.#attachment = new Attachment(this.parts, parse);
    await keptAlive(this.#runtime, this.#attachment.add(driver, isInUse));
  }

  /** A batching ORM can run a factory's statement in any async context. Its hit must reflect the commits that precede the factory. */
  beforeLoad(): void {
    this.#attachment?.parts.freshness.suspend("rows");
  }

  sync(): Promise<void> {
    return keptAlive(this.#runtime, this.#sync());
  }

  install(tables: WatchedTables): Promise<void> {
    return this.#runDdl((database) => install(database, this.parts.objects, tables, this.parts.warnings));
  }

  uninstall(sql: string): Promise<void> {
    return this.#runDdl((database) => uninstall(database, sql));
  }

  status(): QueryCacheStatus {
    return statusOf(this.parts, this.#attachment);
  }

  async release(user: symbol): Promise<void> {
    this.#users.delete(user);
    if (![...this.#users.values()].includes(true)) this.#attachment?.close();
    if (this.#users.size === 0) await this.close();
  }

  close(): Promise<void> {
    const { backend, database, installer } = this.parts;
    this.isClosed = true;
    this.#attachment?.close();
    installer?.close();
    backend.host.queryCaches.delete(this);
    return keptAlive(this.#runtime, database.close());
  }

  /** The results in the cluster are invalidated here, so that the readers of `getOrSet` need not catch up. */
  async #sync(): Promise<void> {
    this.#requireTarget();
    await Promise.all([this.parts.freshness.sync(), this.parts.signals.send("sync")]);
    if (this.#attachment?.isClosed === false) await this.#attachment.parts.freshness.sync();
  }

  /** Runs DDL on a connection of its own, so that catch-ups continue while it waits for locks. */
  async #runDdl(work: (database: Database) => Promise<unknown>): Promise<void> {
    this.#requireTarget();
    const shared = this.parts.database;
    const database = new Database(shared.target, this.#runtime, installTimeoutMs, shared);
    await keptAlive(
      this.#runtime,
      work(database).finally(() => database.close()),
    );
    // The DDL has succeeded even if the cache is unavailable.
    await this.sync().catch(() => {});
  }

  #requireTarget(): void {
    const { target } = this.parts.database;
    if ("error" in target) throw target.error;
  }
}

function idOf({ scopeId }: QueryBackend<Cache>, settings: Settings): string {
  const mapsAsLists = (_: string, value: unknown): unknown => (value instanceof Map ? [...value] : value);
  return JSON.stringify([thisRelease.release, scopeId, settings], mapsAsLists);
}
