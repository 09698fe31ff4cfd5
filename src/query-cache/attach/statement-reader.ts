/** Executes a pure statement: from the cache if that is safe and likely to save time, and otherwise in the database. */
import { RingcacheError } from "../../base/errors.ts";
import { type Runtime, raceTimeout } from "../../base/runtime.ts";
import type { Grant, Lookup } from "../../library/loads/unshared-loads.ts";
import { rolesSql } from "../analysis/definitions-sql.ts";
import { bindReads } from "../analysis/dependencies.ts";
import type { Parameter } from "../analysis/operands.ts";
import { mayBeRelativeTime, relativeTimeRefusal } from "../analysis/relative-time.ts";
import type { CatchUpState } from "../follower.ts";
import type { Freshness } from "../freshness.ts";
import type { QueryWarnings } from "../query-warnings.ts";
import type { AttachedState } from "./catalog.ts";
import type { ClientSession } from "./client-session.ts";
import type { Context } from "./context.ts";
import { digestOf } from "./digest.ts";
import type { Call } from "./hooks.ts";
import type { IoTurn } from "./io-turn.ts";
import type { KeyHistory } from "./payoff.ts";
import { RecentMap } from "./recent-map.ts";
import { decodeRecording, resultLengthMax } from "./recorded-result.ts";
import { type CachePlan, lengthMax, type Statement, type Statements } from "./statements.ts";

export interface StatementRead {
  readonly call: Call;
  readonly session: ClientSession;
  readonly statement: Statement;
  readonly parameters: readonly Parameter[];
}

interface RepeatedRead extends StatementRead {
  /** A digest of the statement and its parameters. */
  readonly id: string;
  readonly history: KeyHistory;
}

/** The results of the checks that precede a lookup. */
interface Admission {
  readonly state: AttachedState;
  readonly context: Context;
  readonly plan: CachePlan;
}

/** The TTL of results only frees memory. Invalidation keeps them current. */
const ttl = "1h";
/** A read waits for the cache no longer than this, nor for more than a quarter of its `query_timeout`. */
const waitMsMax = 250;
/** After this long, a result that was too large is measured again. */
const tooLargeForMs = 60_000;
const tooLarge = `its result is longer than ${resultLengthMax} characters`;
const unreadable = "the session's settings or roles can't be read";

export class StatementReader {
  hits = 0;
  readonly #statements: Statements;
  readonly #freshness: Freshness<CatchUpState | RingcacheError>;
  readonly #warnings: QueryWarnings;
  readonly #runtime: Runtime;
  readonly #turn: IoTurn;
  readonly #keys = new RecentMap<KeyHistory>(25_000);

  constructor(
    statements: Statements,
    freshness: Freshness<CatchUpState | RingcacheError>,
    warnings: QueryWarnings,
    runtime: Runtime,
    turn: IoTurn,
  ) {
    this.#turn = turn;
    this.#statements = statements;
    this.#freshness = freshness;
    this.#warnings = warnings;
    this.#runtime = runtime;
  }

  read(read: StatementRead): void {
    const { statement, parameters } = read;
    if (parameters.reduce((sum, value) => sum + 1 + (value?.length ?? 0), 0) > lengthMax) {
      send(read, `its parameters are longer than ${lengthMax} characters`);
      return;
    }
    const id = digestOf(statement.id + JSON.stringify(parameters));
    const history = this.#keys.get(id);
    const { calls, reason, payoff } = statement.stats;
    if (history === undefined) {
      // The first call skips the cache: many statements never repeat, and a miss costs more than a simple query.
      this.#keys.set(id, { credit: 0, hasMissed: false, tooLargeUntilMs: 0 });
      send(read, calls === 1 ? "it hasn't been repeated with the same values" : reason);
    } else if (read.call.queuedAtMs < history.tooLargeUntilMs) send(read, tooLarge);
    else if (payoff.admits(history, this.#runtime.monotonicMs()))
      void this.#readThroughCache({ ...read, id, history });
    else send(read, "its hits don't pay for its misses");
  }

  async #readThroughCache(read: RepeatedRead): Promise<void> {
    const { call, session, statement, history } = read;
    const { stats } = statement;
    const startMs = this.#runtime.monotonicMs();
    await this.#turn.next();
    const admission = await this.#admit(read).catch(() => "its analysis has failed");
    if (typeof admission === "string") return send(read, admission);
    const { state, context, plan } = admission;
    stats.tables = plan.tables;
    stats.reason = undefined;
    const found = await this.#lookUp(read, admission);
    const messages =
      typeof found === "string" ? decodeRecording(found, session.interceptor.FieldClass) : undefined;
    state.results.texts.count(messages === undefined ? "misses" : "hits");
    if (messages === undefined)
      return typeof found === "object" ? this.#load(read, admission, found) : send(read);
    if (session.isPending(call)) await session.keepAlive.beforeHit(context.keepAliveMs);
    this.hits++;
    stats.payoff.recordHit(history, stats.fastMs);
    stats.recordHit(this.#runtime.monotonicMs() - startMs);
    // Like a reply from the server, a hit lets the event loop run.
    this.#runtime.soon(() => {
      if (!session.isPending(call)) return;
      session.keepAlive.afterHit(context.keepAliveMs);
      for (const [name, message] of messages) session.interceptor.deliver(name, message);
    });
  }

  /** Checks whether the read may use the cache. If not, returns the reason as a string. */
  async #admit({ call, session, statement, parameters, history }: RepeatedRead): Promise<Admission | string> {
    if (parameters.some((value) => mayBeRelativeTime(String(value)))) return relativeTimeRefusal;
    const freshness = this.#freshness;
    const neededMs = freshness.beginRead();
    if (freshness.asOf(neededMs) === undefined && statement.stats.fastMs > freshness.durationMs)
      await freshness.wait(neededMs, Math.min(statement.stats.fastMs, this.#waitMsOf(call)));
    const state: AttachedState | CatchUpState | RingcacheError | undefined =
      freshness.asOf(neededMs) ?? freshness.failure;
    if (state instanceof RingcacheError) {
      this.#warnings.bypassed(state.message);
      return state.message;
    }
    if (state === undefined || !isAttached(state) || !session.isPending(call))
      return "the process is catching up";
    const context = await session.context(state, (nowMs) => statement.stats.payoff.charge(history, nowMs));
    if (context === undefined) return unreadable;
    if (context.refusal !== undefined) return context.refusal;
    if (!state.reading.head.origin.startsWith(context.origin))
      return "the connection leads to another database or server";
    const plan = this.#statements.planOf(statement, state, context);
    if (typeof plan === "string") return plan;
    return plan.parameterCount === parameters.length
      ? { state, context, plan }
      : "it has the wrong number of parameters";
  }

  #lookUp({ call, id }: RepeatedRead, { state, plan }: Admission): Lookup | Promise<Lookup> {
    const found = state.results.texts.lookUp(plan.keyPrefix + id);
    if (typeof found === "string") return found;
    const waitMs = this.#waitMsOf(call);
    return raceTimeout(this.#runtime, found, waitMs, () => {
      void found.then((late) => typeof late === "object" && late.decline());
      // Further reads don't wait for a cache that may be down, until a catch-up has reached it.
      this.#freshness.expire();
      return undefined;
    });
  }

  #waitMsOf({ queuedAtMs, timeoutMs }: Call): number {
    return Math.max(0, Math.min(waitMsMax, queuedAtMs + timeoutMs / 4 - this.#runtime.monotonicMs()));
  }

  /** Executes a miss and stores it after replying. `grant` must predate both the statement and the permit check. */
  async #load(read: RepeatedRead, { state, context, plan }: Admission, grant: Grant): Promise<void> {
    const { call, session, statement, parameters, history } = read;
    if (!session.isPending(call)) return grant.decline();
    const { results, coverage, tags } = state;
    statement.stats.payoff.recordMiss(history, this.#runtime.monotonicMs());
    session.startTiming(statement.stats);
    const recorded = session.interceptor.record(
      `SELECT ${context.check.sql}, ${rolesSql}`,
      statement.text,
      parameters,
    );
    const permitted = results.texts.has(state.permit).catch(() => false);
    const reply = await recorded;
    if (reply === "unsent") {
      session.distrustContext();
      send(read, unreadable);
      return grant.decline();
    }
    const isPermitted = await permitted;
    // The roles are compared here because catch-ups miss a privilege that is granted and revoked between two of them.
    if (!isPermitted || (reply && reply.checked[1] !== state.definitions.roles)) this.#freshness.expire();
    else if (reply?.checked[0] !== context.check.expected) session.forgetContext();
    else if (reply.recording.isTooLarge) history.tooLargeUntilMs = call.queuedAtMs + tooLargeForMs;
    else {
      const rowTags = coverage.tagsOf(bindReads(plan, parameters), tags, 1);
      return await grant.store(reply.recording.text, {
        ttl,
        jitter: 0.1,
        tags: [tags.statements, ...rowTags],
      });
    }
    grant.decline();
  }
}

function isAttached(state: CatchUpState): state is AttachedState {
  return "permit" in state;
}

/** Sends the statement uncached, with the parameters as serialized earlier: the application may have mutated them since. */
function send({ call, session, statement: { stats }, parameters }: StatementRead, reason?: string): void {
  if (!session.isPending(call)) return;
  const { values } = call.query;
  stats.reason = reason;
  session.startTiming(stats);
  call.query.values = parameters;
  call.send();
  call.query.values = values;
}
