/** The parts of a query cache, wired together. Those with equal settings share one engine, because a hot reload never closes its own. */
import type { RingcacheError } from "../../base/errors.ts";
import { keptAlive, type Runtime } from "../../base/runtime.ts";
import { thisRelease } from "../../config/release.ts";
import type { PostgresTarget } from "../../coordination/postgres/url.ts";
import type { Cache } from "../../library/cache.ts";
import type { QueryBackend } from "../../library/query-backend.ts";
import type { QueryCacheStatus } from "../../telemetry/metrics/query-metrics.ts";
import type { Attachment } from "../attach/attachment.ts";
import { ChangeLog } from "../change-log.ts";
import { closedError, Database } from "../database.ts";
import { type CatchUpState, Follower } from "../follower.ts";
import { Freshness } from "../freshness.ts";
import { AutoInstaller, type InstallerParts } from "../install/auto-installer.ts";
import { install, uninstall } from "../install/install.ts";
import { Objects } from "../objects.ts";
import { QueryReader } from "../query-reader.ts";
import { bypassWarning, QueryWarnings } from "../query-warnings.ts";
import type { Refusal } from "../refusals.ts";
import { SharedPosition } from "../shared-position.ts";
import { Signals, SignalWatcher } from "../signals.ts";
import { StrandedWriters } from "../stranded-writers.ts";
import { isAuto, type TableChoice, type WatchedTables } from "../tables.ts";
import { advisorOf } from "./advisor.ts";

interface Settings {
  readonly target: PostgresTarget;
  readonly tables: TableChoice;
  readonly maxLagMs: number;
  readonly sizeBytesMax: number;
}

/** Names the method of `QueryCache` that attaches a driver whose client is waiting, and resolves as soon as its hooks are installed. */
export const hookMethod: unique symbol = Symbol("hook");

/** Names the option of `queryCache` that has a `CredentialSource`. */
export const credentialsOption: unique symbol = Symbol("credentials");

const catchUpTimeoutMs = 5_000;
const installTimeoutMs = 120_000;

export class QueryEngine {
  /** Equal for engines that can replace each other. They may belong to different copies of one release. */
  readonly id: string | undefined;
  readonly target: PostgresTarget;
  readonly tables: TableChoice;
  readonly backend: QueryBackend<Cache>;
  readonly objects: Objects;
  readonly database: Database;
  readonly log: ChangeLog;
  readonly signals: Signals;
  readonly maxLagMs: number;
  readonly sizeBytesMax: number;
  /** These two serve `getOrSet`. An attachment has its own. */
  readonly follower: Follower;
  readonly freshness: Freshness<CatchUpState | RingcacheError>;
  readonly warnings: QueryWarnings;
  readonly stranded: StrandedWriters;
  readonly reader: QueryReader;
  readonly installer: AutoInstaller | undefined;
  isClosed = false;
  readonly #runtime: Runtime;
  /** The open query caches, each with whether it has attached a driver. */
  readonly #users = new Map<symbol, boolean>();
  #attachment: Attachment | undefined;

  /** Finds or creates the engine, which stays open until each `user` has called {@link release}. */
  static open(backend: QueryBackend<Cache>, settings: Settings, user: symbol): QueryEngine {
    const id = idOf(backend, settings);
    const found = id && [...backend.host.queryCaches].find((other) => other.id === id);
    const engine = (found as QueryEngine | undefined) ?? new QueryEngine(backend, settings, id);
    engine.addUser(user);
    return engine;
  }

  private constructor(
    backend: QueryBackend<Cache>,
    { target, tables, maxLagMs, sizeBytesMax }: Settings,
    id: string | undefined,
  ) {
    this.id = id;
    this.target = target;
    this.tables = tables;
    this.backend = backend;
    this.#runtime = backend.host.runtime;
    this.objects = new Objects(target.schema);
    this.database = new Database(target, this.#runtime, catchUpTimeoutMs);
    this.log = new ChangeLog(this.database, this.objects, tables);
    this.signals = new Signals(backend, this.log, target.schema);
    this.maxLagMs = maxLagMs;
    this.sizeBytesMax = sizeBytesMax;
    this.warnings = new QueryWarnings(backend.host, target.location, isAuto(tables));
    const installer = isAuto(tables) ? new AutoInstaller(this, tables, this.#runtime) : undefined;
    this.installer = installer;
    this.follower = new Follower(this, new SharedPosition(backend));
    const watcher = new SignalWatcher(this.signals, {
      rows: () => this.freshness.suspend("rows"),
      catalog: () => this.freshness.suspend("catalog"),
    });
    this.freshness = new Freshness(this.follower, watcher, this.#runtime, maxLagMs);
    this.stranded = new StrandedWriters(backend.host);
    this.reader = new QueryReader(backend, this.freshness, this.warnings, this.stranded);
    this.reader.onLoad = () => {
      for (const engine of backend.host.queryCaches) engine.beforeLoad?.();
    };
    this.reader.onUnwatched =
      installer && ((sqlName, isInReads) => installer.requestForFactory(sqlName, isInReads));
    backend.host.queryCaches.add(this);
  }

  addUser(user: symbol): void {
    this.#users.set(user, false);
  }

  async attach(pg: unknown, user: symbol, isInUse = false): Promise<void> {
    const { Attachment, driverOf, loadParser } = await import("../attach/attachment.ts");
    const driver = driverOf(pg);
    const parse = this.#attachment?.parse ?? (await loadParser());
    if (this.isClosed || !this.#users.has(user)) throw closedError();
    this.#users.set(user, true);
    if (this.#attachment?.isClosed !== false) this.#attachment = new Attachment(this, parse);
    await keptAlive(this.#runtime, this.#attachment.add(driver, isInUse));
  }

  /** A batching ORM can run a factory's statement in any async context. Its hit must reflect the commits that precede the factory. */
  beforeLoad(): void {
    this.#attachment?.freshness.suspend("rows");
  }

  takeWindow(): ReturnType<InstallerParts["takeWindow"]> {
    return { figures: this.#attachment?.takeWindow() ?? {}, needed: [...this.reader.neededTables] };
  }

  sync(): Promise<void> {
    return keptAlive(this.#runtime, this.#sync());
  }

  install(tables: WatchedTables): Promise<void> {
    return this.#runDdl((database) => install(database, this.objects, tables, this.warnings));
  }

  uninstall(sql: string): Promise<void> {
    return this.#runDdl((database) => uninstall(database, sql));
  }

  status(): QueryCacheStatus {
    const attachment = this.#attachment;
    const own = attachment === undefined || attachment.isClosed || this.reader.isUsed ? [this] : [];
    const used = attachment === undefined ? own : [attachment, ...own];
    const { state, failure, lagMs } = used
      .map(({ freshness }) => freshness)
      .sort((a, b) => a.lagMs - b.lagMs)[0]!;
    const total = (figure: "invalidations" | "resets"): number =>
      used.reduce((sum, { follower }) => sum + follower[figure], 0);
    const coverage = state instanceof Error ? undefined : state?.coverage;
    const outage = failure ?? (state instanceof Error ? state : this.stranded.check());
    const bypasses = outage ? [{ error: outage, table: undefined }] : (coverage?.gaps ?? []);
    const isUnexpected = (problem: Refusal): boolean => !this.warnings.isExpected(problem);
    const { attached, results, tables, statements, ...answer } = attachment?.status(advisorOf(this)) ?? {};
    return {
      ...answer,
      database: this.target.location,
      ...(state !== undefined && { lag_ms: Math.round(lagMs) }),
      invalidations: total("invalidations"),
      resets: total("resets"),
      bypassed_reads: this.warnings.bypassedReads,
      warnings: bypasses
        .filter(({ error }) => isUnexpected(error))
        .map(({ error, table }) => bypassWarning(error, table && `Queries of ${table}`))
        .concat(
          coverage?.warnings.filter(isUnexpected).map(({ message }) => message) ?? [],
          attachment?.warnings ?? [],
        )
        .concat(this.installer?.problems.warnings ?? [], this.reader.factories.warnings),
      ...(attachment && { attached, results, tables, statements }),
    };
  }

  async release(user: symbol): Promise<void> {
    this.#users.delete(user);
    if (![...this.#users.values()].includes(true)) this.#attachment?.close();
    if (this.#users.size === 0) await this.close();
  }

  close(): Promise<void> {
    this.isClosed = true;
    this.#attachment?.close();
    this.installer?.close();
    this.backend.host.queryCaches.delete(this);
    return keptAlive(this.#runtime, this.database.close());
  }

  /** The results in the cluster are invalidated here, so that the readers of `getOrSet` need not catch up. */
  async #sync(): Promise<void> {
    await Promise.all([this.freshness.sync(), this.signals.send("sync")]);
    if (this.#attachment?.isClosed === false) await this.#attachment.freshness.sync();
  }

  /** Runs DDL on a connection of its own, so that catch-ups continue while it waits for locks. */
  async #runDdl(work: (database: Database) => Promise<unknown>): Promise<void> {
    const database = new Database(this.target, this.#runtime, installTimeoutMs);
    await keptAlive(
      this.#runtime,
      work(database).finally(() => database.close()),
    );
    // The DDL has succeeded even if the cache is unavailable.
    await this.sync().catch(() => {});
  }
}

function idOf({ scopeId }: QueryBackend<Cache>, settings: Settings): string | undefined {
  const mapsAsLists = (_: string, value: unknown): unknown => (value instanceof Map ? [...value] : value);
  return scopeId && JSON.stringify([thisRelease.release, scopeId, settings], mapsAsLists);
}
