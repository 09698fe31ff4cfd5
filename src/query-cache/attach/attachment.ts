/** Decides for each of the application's statements whether it may use the cache. Loaded lazily by `QueryCache.attach`. */
import type { RingcacheError } from "../../base/errors.ts";
import { type Runtime, settledWithin, type Timer } from "../../base/runtime.ts";
import type { QueryBackend } from "../../library/query-backend.ts";
import type { QueryCacheStatus } from "../../telemetry/metrics/query-metrics.ts";
import { versionSql } from "../analysis/definitions-sql.ts";
import { atLeast, Effect } from "../analysis/effect.ts";
import { loadParser, type Parse } from "../analysis/parser.ts";
import type { ChangeLog } from "../change-log.ts";
import type { Database } from "../database.ts";
import type { CatchUpState, Follower } from "../follower.ts";
import type { Freshness } from "../freshness.ts";
import type { Objects } from "../objects.ts";
import type { QueryReader } from "../query-reader.ts";
import type { QueryWarnings } from "../query-warnings.ts";
import { AttachedCatalog } from "./catalog.ts";
import { ClientSession } from "./client-session.ts";
import { type Driver, driverOf, type PgClient } from "./driver.ts";
import { type Call, installHooks, type Submitted } from "./hooks.ts";
import { IoTurn } from "./io-turn.ts";
import { parametersOf } from "./parameters.ts";
import { StatementReader } from "./statement-reader.ts";
import { type Statement, Statements } from "./statements.ts";
import { WriteBarrier } from "./write-barrier.ts";

export { driverOf, loadParser };

export interface QueryCacheParts {
  readonly backend: QueryBackend<unknown>;
  readonly database: Database;
  readonly objects: Objects;
  readonly log: ChangeLog;
  readonly follower: Follower;
  readonly freshness: Freshness<CatchUpState | RingcacheError>;
  readonly reader: QueryReader;
  readonly warnings: QueryWarnings;
}

const firstCatchUpMsMax = 3_000;
/** Statements that aren't cached also start a catch-up after this long, because their assessment uses the definitions. */
const definitionsLifeMs = 5_000;
const unusedAfterMs = 30_000;
const unusedWarning =
  "attach() has seen no statement. If the application has sent any, it uses another copy of pg or another driver: see `npm ls pg`";

export class Attachment {
  readonly catalog: AttachedCatalog;
  readonly parse: Parse;
  readonly #parts: QueryCacheParts;
  readonly #runtime: Runtime;
  readonly #barrier: WriteBarrier;
  readonly #statements: Statements;
  readonly #reader: StatementReader;
  readonly #sessions = new WeakMap<PgClient, ClientSession>();
  /** The functions that remove the hooks, by copy of `pg`. */
  readonly #hooks = new Map<Driver["Client"], () => void>();
  readonly #turn = new IoTurn();
  readonly #unusedTimer: Timer;
  #calls = 0;

  constructor(parts: QueryCacheParts, parse: Parse) {
    const { backend, objects, log, freshness, warnings } = parts;
    const { runtime } = backend.host;
    log.definitionsSql = versionSql(objects);
    this.#parts = parts;
    this.parse = parse;
    this.#runtime = runtime;
    this.catalog = new AttachedCatalog(parts, runtime);
    this.#barrier = new WriteBarrier(freshness, runtime);
    this.#statements = new Statements(parse);
    this.#reader = new StatementReader(this.#statements, freshness, warnings, runtime, this.#turn);
    this.#unusedTimer = runtime.after(unusedAfterMs, () => {
      if (this.#calls === 0) warnings.degraded(unusedWarning);
    });
  }

  get isClosed(): boolean {
    return this.#barrier.isClosed;
  }

  get warnings(): string[] {
    return this.#calls === 0 ? [unusedWarning] : [];
  }

  async add(driver: Driver): Promise<void> {
    const { backend, freshness } = this.#parts;
    if (!this.#hooks.has(driver.Client))
      this.#hooks.set(
        driver.Client,
        installHooks(driver, this.#runtime, backend.resultsOf(""), {
          onSubmit: (call) => this.#submit(call),
          onNotification: () => freshness.suspend("catalog"),
        }),
      );
    freshness.expire();
    await settledWithin(this.#runtime, freshness.sync(), firstCatchUpMsMax);
  }

  status(): Pick<QueryCacheStatus, "attached" | "statements"> {
    return {
      attached: { calls: this.#calls, hits: this.#reader.hits },
      statements: this.#statements.busiest(),
    };
  }

  close(): void {
    this.#barrier.isClosed = true;
    this.#unusedTimer.cancel();
    this.#turn.close();
    for (const remove of this.#hooks.values()) remove();
    this.#hooks.clear();
  }

  #submit(call: Call): Submitted {
    if (this.isClosed) return call.send();
    const { client, query } = call;
    const { freshness } = this.#parts;
    if (freshness.lagMs > definitionsLifeMs) void this.#turn.next().then(() => freshness.beginRead());
    if (!this.#sessions.has(client))
      this.#sessions.set(client, new ClientSession(call, this.#runtime, this.#barrier, freshness));
    const session = this.#sessions.get(client)!;
    const statement = this.#statements.of(preparedTextOf(call) ?? query.text ?? query.cursor?.text);
    const { syntax, stats } = statement;
    const { effect, refusal } =
      this.catalog.definitions?.assess(syntax) ??
      atLeast(
        syntax.assessment,
        syntax.functions.size > 0 ? Effect.catalog : Effect.session,
        "the catalog hasn't been read yet",
      );
    this.#calls++;
    stats.calls++;
    session.begin(call, effect, syntax.isSkimmed);
    const parameters = refusal ?? this.#refusalOf(call, session, statement) ?? parametersOf(call);
    if (typeof parameters !== "string") {
      this.#reader.read({ call, session, statement, parameters });
      return null;
    }
    stats.reason = parameters;
    session.startTiming(stats);
    return call.send();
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
    // A factory would keep an outdated result for its whole TTL. A batching ORM can run its statements in any async context.
    if (call.isInFactory || this.#parts.reader.isLoading) return "it runs during a getOrSet factory";
    return undefined;
  }
}

function preparedTextOf({ client, query }: Call): string | undefined {
  return query.name ? client.connection.parsedStatements[query.name] : undefined;
}
