/** Decides for each of the application's statements whether it may use the cache. Loaded lazily by `QueryCache.attach`. */
import { type Runtime, settledWithin, type Timer } from "../../base/runtime.ts";
import type { QueryCacheStatus } from "../../telemetry/metrics/query-metrics.ts";
import { type Assessment, atLeast, Effect } from "../analysis/effect.ts";
import { loadParser, type Parse } from "../analysis/parser.ts";
import type { Syntax } from "../analysis/syntax.ts";
import { needsTriggers } from "../refusals.ts";
import type { Advisor } from "../statistics/savings.ts";
import { ClientSession } from "./client-session.ts";
import { type Driver, driverOf, type PgClient, preparedTextOf } from "./driver.ts";
import { sendInFactories } from "./factory-statements.ts";
import { type Call, installHooks, type Submitted } from "./hooks.ts";
import { parametersOf } from "./parameters.ts";
import { type AttachedParts, createAttachedParts, type SharedParts } from "./parts.ts";
import type { Statement } from "./statements.ts";

export { driverOf, loadParser };

const firstCatchUpMsMax = 3_000;
/** Statements that aren't cached also start a catch-up after this long, because their assessment uses the definitions. */
const definitionsLifeMs = 5_000;
const unusedAfterMs = 30_000;
const unusedWarning =
  "attach() has seen no statement. If the application has sent any, it uses another copy of pg or another driver: see `npm ls pg`";

export class Attachment {
  readonly parts: AttachedParts;
  readonly parse: Parse;
  readonly #shared: SharedParts;
  readonly #runtime: Runtime;
  readonly #sessions = new WeakMap<PgClient, ClientSession>();
  /** The functions that remove the hooks, by copy of `pg`. */
  readonly #hooks = new Map<Driver["Client"], () => void>();
  readonly #unusedTimer: Timer;
  #isInUse = false;

  constructor(shared: SharedParts, parse: Parse) {
    this.parts = createAttachedParts(shared, parse);
    this.parse = parse;
    this.#shared = shared;
    this.#runtime = shared.backend.host.runtime;
    this.#unusedTimer = this.#runtime.after(unusedAfterMs, () => {
      for (const warning of this.warnings) shared.warnings.degraded(warning);
    });
  }

  get isClosed(): boolean {
    return this.parts.barrier.isClosed;
  }

  get warnings(): string[] {
    return this.parts.savings.calls === 0 && !this.#isInUse ? [unusedWarning] : [];
  }

  /** With `isInUse`, a client of the driver is waiting for the hooks, so this doesn't wait for a catch-up. */
  async add(driver: Driver, isInUse: boolean): Promise<void> {
    const { backend } = this.#shared;
    if (!this.#hooks.has(driver.Client))
      this.#hooks.set(
        driver.Client,
        installHooks(driver, this.#runtime, backend.resultsOf(""), {
          onSubmit: (call) => this.#submit(call),
          onNotification: () => this.parts.barrier.suspendHits("catalog"),
        }),
      );
    const caughtUp = this.#catchUpFirst();
    if (!isInUse) return void (await settledWithin(this.#runtime, caughtUp, firstCatchUpMsMax));
    caughtUp.catch(() => {});
    this.#isInUse = true;
  }

  status(advisor: Advisor): Partial<QueryCacheStatus> {
    const { size, sizeBytes } = this.parts.results.store;
    const { state } = this.parts.freshness;
    const covered = state !== undefined && "coverage" in state ? state.coverage.tables.values() : [];
    return {
      ...this.parts.savings.status(
        Array.from(covered, ({ catalog }) => catalog.name),
        advisor,
      ),
      results: { count: size, memory_bytes: sizeBytes },
      statements: this.parts.statements.busiest(),
    };
  }

  close(): void {
    this.parts.barrier.isClosed = true;
    this.#unusedTimer.cancel();
    this.parts.turn.close();
    this.parts.results.clear();
    for (const remove of this.#hooks.values()) remove();
    this.#hooks.clear();
  }

  async #catchUpFirst(): Promise<void> {
    const { follower, freshness } = this.parts;
    await follower.loadFirstDefinitions();
    await freshness.sync();
    // The first catch-up sends a signal, which would keep the first statements from hitting.
    await freshness.sync();
  }

  #submit(call: Call): Submitted {
    // A stream may take over the socket, and with it the reply to the previous write's check.
    const trailed =
      call.query.constructor !== call.driver.Query && this.#sessions.get(call.client)?.interceptor.trailed;
    if (trailed) {
      void trailed.then(() =>
        this.#runtime.soon(() => call.client.connection.stream.destroyed || this.#submit(call)),
      );
      return null;
    }
    if (this.isClosed) return call.send();
    const { follower, reader, savings, statements, unwatched } = this.parts;
    const startMs = this.#runtime.monotonicMs();
    this.#refreshIfDue();
    const session = this.#sessionOf(call);
    const statement = statements.of(preparedTextOf(call) ?? call.query.text ?? call.query.cursor?.text);
    const { syntax, stats } = statement;
    const { effect, refusal } = follower.definitions?.assess(syntax) ?? assessWithoutCatalog(syntax);
    stats.calls++;
    session.begin(call, effect, statement);
    if (syntax.targets.size > 0) unwatched.recordWrite(syntax.targets);
    const isRead = refusal === undefined || needsTriggers(refusal);
    const parameters = isRead
      ? (this.#refusalOf(call, session, statement) ?? parametersOf(call))
      : refusal.message;
    savings.recordCall(this.#runtime.monotonicMs() - startMs);
    if (typeof parameters === "string") {
      stats.recordMiss(parameters, { message: parameters });
      const factories = this.#shared.reader.factories.of(call.loads);
      return factories.length === 0
        ? session.send(call, statement)
        : sendInFactories(follower.definitions, { call, session, statement, effect, factories });
    }
    if (refusal === undefined) reader.read({ call, session, statement, parameters });
    else reader.refuse({ call, session, statement, parameters }, refusal);
    return null;
  }

  #sessionOf(call: Call): ClientSession {
    let session = this.#sessions.get(call.client);
    if (session === undefined) {
      session = new ClientSession(call, this.parts, this.#runtime);
      this.#sessions.set(call.client, session);
    }
    return session;
  }

  #refreshIfDue(): void {
    const { follower, freshness } = this.parts;
    if (freshness.lagMs > definitionsLifeMs)
      this.parts.turn.after(() => [freshness.beginRead(), follower.loadFirstDefinitions()]);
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
