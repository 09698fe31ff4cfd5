/** Decides for each of the application's statements whether it may use the cache. Loaded lazily by `QueryCache.attach`. */
import type { RingcacheError } from "../../base/errors.ts";
import { type Runtime, settledWithin, type Timer } from "../../base/runtime.ts";
import type { QueryCacheStatus } from "../../telemetry/metrics/query-metrics.ts";
import { versionSql } from "../analysis/definitions-sql.ts";
import { type Assessment, atLeast, Effect } from "../analysis/effect.ts";
import { loadParser, type Parse } from "../analysis/parser.ts";
import type { Syntax } from "../analysis/syntax.ts";
import type { Follower } from "../follower.ts";
import { type Changed, Freshness } from "../freshness.ts";
import type { AutoInstaller } from "../install/auto-installer.ts";
import { mayHaveLegacyProcesses } from "../legacy.ts";
import type { QueryReader } from "../query-reader.ts";
import { needsTriggers, type Refusal } from "../refusals.ts";
import { SignalWatcher } from "../signals.ts";
import { type Advisor, Savings, type TableFigures } from "../statistics/savings.ts";
import type { StrandedWriters } from "../stranded-writers.ts";
import { AttachedFollower, type AttachedState, type CatalogParts } from "./attached-follower.ts";
import { Budget } from "./budget.ts";
import { ClientSession, type SessionParts } from "./client-session.ts";
import { type Driver, driverOf, type PgClient } from "./driver.ts";
import { type Call, installHooks, type Submitted } from "./hooks.ts";
import { IoTurn } from "./io-turn.ts";
import { LocalResults } from "./local-results.ts";
import { LogChecks } from "./log-checks.ts";
import { parametersOf } from "./parameters.ts";
import { type StatementRead, StatementReader } from "./statement-reader.ts";
import { type Statement, Statements } from "./statements.ts";
import { UnloggedTables } from "./unlogged-tables.ts";
import { UnwatchedReads } from "./unwatched-reads.ts";
import { signalRows, WriteBarrier } from "./write-barrier.ts";

export { driverOf, loadParser };

export interface QueryCacheParts extends CatalogParts {
  readonly maxLagMs: number;
  readonly sizeBytesMax: number;
  /** These three serve `getOrSet`. */
  readonly follower: Follower;
  readonly freshness: Freshness<unknown>;
  readonly reader: QueryReader;
  readonly stranded: StrandedWriters;
  readonly installer: AutoInstaller | undefined;
}

const firstCatchUpMsMax = 3_000;
/** Statements that aren't cached also start a catch-up after this long, because their assessment uses the definitions. */
const definitionsLifeMs = 5_000;
/** A scheduled catch-up that takes longer has mostly waited, as for a connection or a busy event loop. */
const scheduledMsMax = 10;
const unusedAfterMs = 30_000;
const unusedWarning =
  "attach() has seen no statement. If the application has sent any, it uses another copy of pg or another driver: see `npm ls pg`";

export class Attachment {
  readonly follower: AttachedFollower;
  readonly freshness: Freshness<AttachedState | RingcacheError>;
  readonly parse: Parse;
  readonly #parts: QueryCacheParts;
  readonly #runtime: Runtime;
  readonly #barrier: WriteBarrier;
  readonly #sessionParts: SessionParts;
  readonly #results: LocalResults;
  readonly #statements: Statements;
  readonly #reader: StatementReader;
  readonly #unwatched: UnwatchedReads;
  readonly #savings = new Savings();
  readonly #sessions = new WeakMap<PgClient, ClientSession>();
  /** The functions that remove the hooks, by copy of `pg`. */
  readonly #hooks = new Map<Driver["Client"], () => void>();
  readonly #turn = new IoTurn();
  readonly #unusedTimer: Timer;
  #isInUse = false;

  constructor(parts: QueryCacheParts, parse: Parse) {
    const { backend, database, objects, log, signals, warnings, installer } = parts;
    const { runtime } = backend.host;
    log.definitionsSql = versionSql(objects);
    this.#parts = parts;
    this.parse = parse;
    this.#runtime = runtime;
    const savings = this.#savings;
    const results = new LocalResults(parts.sizeBytesMax, runtime);
    const statements = new Statements(parse);
    const budget = new Budget(runtime, (work, costMs) => savings.recordCatchUp(costMs, work === "rows"));
    const onSignal = (changed: Changed) => (): void => {
      budget.recordSignal();
      freshness.suspend(changed);
    };
    const watcher = new SignalWatcher(
      signals,
      {
        rows: onSignal("rows"),
        catalog: onSignal("catalog"),
        sync: onSignal("catalog"),
        clear: () => results.clear(),
      },
      backend.host.handle.provisional?.started,
    );
    const follower = new AttachedFollower(parts, results.clock);
    const freshness = new Freshness<AttachedState | RingcacheError>(
      follower,
      watcher,
      runtime,
      parts.maxLagMs,
    );
    const signalling = { backend, signals, local: freshness };
    const unlogged = new UnloggedTables(database, signals, () => signalRows(signalling), runtime);
    const recordScheduled = (durationMs: number): void =>
      savings.recordCatchUp(Math.min(durationMs, scheduledMsMax), false);
    follower.onReading = (reading, cursor) => {
      savings.recordReading(reading, cursor);
      unlogged.follow(reading.fingerprint);
    };
    freshness.onCatchUp = (kind, durationMs) =>
      kind === "scheduled" ? recordScheduled(durationMs) : budget.spend(kind, durationMs);
    unlogged.freshness.onCatchUp = (_, durationMs) => recordScheduled(durationMs);
    const barrier = new WriteBarrier({ ...signalling, unlogged, shared: parts.freshness }, runtime);
    const checks = new LogChecks({
      objects,
      local: { follower, freshness },
      shared: parts,
      unlogged,
      savings,
    });
    this.follower = follower;
    this.freshness = freshness;
    this.#barrier = barrier;
    this.#results = results;
    this.#statements = statements;
    this.#sessionParts = { barrier, budget, savings, checks };
    this.#unwatched = new UnwatchedReads({ installer, signals, objects }, runtime);
    this.#reader = new StatementReader(
      {
        statements,
        results,
        freshness,
        signals,
        budget,
        warnings,
        savings,
        stranded: parts.stranded,
        turn: this.#turn,
        onUnwatched: (read, refusal) => this.#onUnwatched(read, refusal),
      },
      runtime,
    );
    this.#unusedTimer = runtime.after(unusedAfterMs, () => {
      for (const warning of this.warnings) warnings.degraded(warning);
    });
  }

  get isClosed(): boolean {
    return this.#barrier.isClosed;
  }

  get warnings(): string[] {
    return this.#savings.calls === 0 && !this.#isInUse ? [unusedWarning] : [];
  }

  /** With `isInUse`, a client of the driver is waiting for the hooks, so this doesn't wait for a catch-up. */
  async add(driver: Driver, isInUse: boolean): Promise<void> {
    const { backend } = this.#parts;
    if (!this.#hooks.has(driver.Client))
      this.#hooks.set(
        driver.Client,
        installHooks(driver, this.#runtime, backend.resultsOf(""), {
          onSubmit: (call) => this.#submit(call),
          onNotification: () => this.#barrier.suspendHits("catalog"),
        }),
      );
    const caughtUp = this.#catchUpFirst();
    if (!isInUse) return void (await settledWithin(this.#runtime, caughtUp, firstCatchUpMsMax));
    caughtUp.catch(() => {});
    this.#isInUse = true;
  }

  status(advisor: Advisor): Partial<QueryCacheStatus> {
    const { size, sizeBytes } = this.#results.store;
    const { state } = this.freshness;
    const covered = state !== undefined && "coverage" in state ? state.coverage.tables.values() : [];
    return {
      ...this.#savings.status(
        Array.from(covered, ({ catalog }) => catalog.name),
        advisor,
      ),
      results: { count: size, memory_bytes: sizeBytes },
      statements: this.#statements.busiest(),
    };
  }

  takeWindow(): Record<string, TableFigures> {
    return this.#savings.takeWindow();
  }

  close(): void {
    this.#barrier.isClosed = true;
    this.#unusedTimer.cancel();
    this.#turn.close();
    this.#results.clear();
    for (const remove of this.#hooks.values()) remove();
    this.#hooks.clear();
  }

  async #catchUpFirst(): Promise<void> {
    const { follower, freshness } = this;
    await follower.loadFirstDefinitions();
    await freshness.sync();
    // The first catch-up sends a signal, which would keep the first statements from hitting.
    await freshness.sync();
  }

  #submit(call: Call): Submitted {
    if (this.isClosed) return call.send();
    const startMs = this.#runtime.monotonicMs();
    this.#refreshIfDue();
    const session = this.#sessionOf(call);
    const statement = this.#statements.of(preparedTextOf(call) ?? call.query.text ?? call.query.cursor?.text);
    const { syntax, stats } = statement;
    const { effect, refusal } = this.follower.definitions?.assess(syntax) ?? assessWithoutCatalog(syntax);
    stats.calls++;
    session.begin(call, effect, statement);
    if (syntax.targets.size > 0) this.#unwatched.recordWrite(syntax.targets);
    if (call.loads.length > 0) this.#recordInFactories(call, syntax);
    const isRead = refusal === undefined || needsTriggers(refusal);
    const parameters = isRead
      ? (this.#refusalOf(call, session, statement) ?? parametersOf(call))
      : refusal.message;
    this.#savings.recordCall(this.#runtime.monotonicMs() - startMs);
    if (typeof parameters === "string") {
      stats.recordMiss(parameters, { message: parameters });
      return session.send(call, statement);
    }
    if (refusal === undefined) this.#reader.read({ call, session, statement, parameters });
    else this.#reader.refuse({ call, session, statement, parameters }, refusal);
    return null;
  }

  #sessionOf(call: Call): ClientSession {
    let session = this.#sessions.get(call.client);
    if (session === undefined) {
      session = new ClientSession(call, this.#sessionParts, this.#runtime);
      this.#sessions.set(call.client, session);
    }
    return session;
  }

  /** Triggers would only cost time until a catch-up has reached the cluster. */
  #onUnwatched(read: StatementRead, refusal: Refusal): Refusal | Promise<Refusal> {
    if (this.freshness.state === undefined || !read.session.isPending(read.call)) return refusal;
    return this.#unwatched.explain(read, refusal, this.follower.definitions?.id ?? "");
  }

  #recordInFactories({ loads }: Call, { sources, ctes }: Syntax): void {
    for (const { relations } of this.#parts.reader.factories.of(loads))
      for (const [sqlName, name] of sources)
        if (name.schema !== undefined || !ctes.has(name.relation)) relations.set(sqlName, name);
  }

  #refreshIfDue(): void {
    const { follower, freshness } = this;
    const isAwaitingUpgrade = (freshness.state as RingcacheError | undefined)?.code === "UPGRADE_INCOMPLETE";
    if (isAwaitingUpgrade && !mayHaveLegacyProcesses(this.#parts.backend)) freshness.expire();
    if (freshness.lagMs > definitionsLifeMs)
      this.#turn.after(() => [freshness.beginRead(), follower.loadFirstDefinitions()]);
  }

  /** Why this call of a pure statement can't use the cache. */
  #refusalOf(call: Call, session: ClientSession, { text }: Statement): string | undefined {
    const { client, driver, query } = call;
    if (client.pipeline) return "the client is in pipeline mode";
    if (!session.isIdle) return "it runs inside a transaction";
    if (query.constructor !== driver.Query || query.rows) return "it uses a cursor or stream";
    if (query.binary || Array.isArray(query.types)) return "it uses binary mode or typed parameters";
    // A named statement must reach the server once, because a later call may give only its name.
    if (query.name && preparedTextOf(call) !== (query.text || text)) return "it is being prepared";
    // A factory would keep an outdated result for its whole TTL.
    if (call.loads.length > 0) return "it runs during a getOrSet factory";
    return undefined;
  }
}

function assessWithoutCatalog({ assessment, functions, targets }: Syntax): Assessment {
  const effect = functions.size > 0 ? Effect.catalog : targets.size > 0 ? Effect.rows : Effect.session;
  return atLeast(assessment, effect, "the catalog hasn't been read yet");
}

function preparedTextOf({ client, query }: Call): string | undefined {
  return query.name ? client.connection.parsedStatements[query.name] : undefined;
}
