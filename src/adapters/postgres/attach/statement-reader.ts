/** Executes a pure statement: from the cache if that is safe and likely to pay, and otherwise in the database. */
import { RingcacheError } from "../../../base/errors.ts";
import { type Runtime, raceTimeout } from "../../../base/runtime.ts";
import type { Grant, Lookup } from "../../../library/loads/unshared-loads.ts";
import { rolesSql } from "../analysis/definitions-sql.ts";
import { readsWith } from "../analysis/dependencies.ts";
import type { Parameter } from "../analysis/operands.ts";
import { mayBeRelativeTime, relativeTimeRefusal } from "../analysis/relative-time.ts";
import type { Source } from "../follower.ts";
import type { Freshness } from "../freshness.ts";
import type { Warnings } from "../warnings.ts";
import type { AttachedSource } from "./catalog.ts";
import type { ClientSession } from "./client-session.ts";
import type { Context } from "./context.ts";
import { digestOf } from "./digest.ts";
import type { Call } from "./hooks.ts";
import type { KeyHistory } from "./payoff.ts";
import { RecentMap } from "./recent-map.ts";
import { messagesOf, resultLengthMax } from "./recorded-result.ts";
import { lengthMax, type Statement, type Statements, type Verdict } from "./statements.ts";

export interface StatementRead {
  readonly call: Call;
  readonly session: ClientSession;
  readonly statement: Statement;
  readonly parameters: readonly Parameter[];
}

interface RepeatedRead extends StatementRead {
  /** Covers the statement and its parameters. */
  readonly id: string;
  readonly history: KeyHistory;
}

/** The results of the checks that precede a lookup. */
interface Admission {
  readonly source: AttachedSource;
  readonly context: Context;
  readonly verdict: Verdict;
}

/** Only frees memory, because changes invalidate results. */
const ttl = "1h";
/** A read waits for the cache no longer than this, nor for more than a quarter of its `query_timeout`. */
const waitMsMax = 250;
/** After this long, a result that was too large is measured again. */
const tooLargeForMs = 60_000;
const tooLarge = `its result is longer than ${resultLengthMax} characters`;

export class StatementReader {
  hits = 0;
  readonly #statements: Statements;
  readonly #freshness: Freshness<Source | RingcacheError>;
  readonly #warnings: Warnings;
  readonly #runtime: Runtime;
  readonly #keys = new RecentMap<KeyHistory>(25_000);

  constructor(
    statements: Statements,
    freshness: Freshness<Source | RingcacheError>,
    warnings: Warnings,
    runtime: Runtime,
  ) {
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
      // Many statements never repeat, and a miss costs more than a simple query.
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
    const admission = await this.#admit(read).catch(() => "its analysis has failed");
    if (typeof admission === "string") return send(read, admission);
    const { source, verdict } = admission;
    stats.tables = verdict.tables;
    stats.reason = undefined;
    const found = await this.#lookUp(read, admission);
    const messages = typeof found === "string" ? messagesOf(found, session.relay.FieldClass) : undefined;
    source.results.texts.count(messages === undefined ? "misses" : "hits");
    if (messages === undefined)
      return typeof found === "object" ? this.#load(read, admission, found) : send(read);
    this.hits++;
    stats.payoff.hit(history, stats.fastMs);
    stats.hit(this.#runtime.monotonicMs() - startMs);
    // Like a reply from the server, a hit lets the event loop run.
    this.#runtime.soon(() => {
      if (session.isPending(call))
        for (const [name, message] of messages) session.relay.deliver(name, message);
    });
  }

  /** Returns text if the read can't use the cache, with the reason. */
  async #admit({ call, session, statement, parameters, history }: RepeatedRead): Promise<Admission | string> {
    if (parameters.some((value) => mayBeRelativeTime(String(value)))) return relativeTimeRefusal;
    const freshness = this.#freshness;
    const neededMs = freshness.beginRead();
    if (freshness.asOf(neededMs) === undefined && statement.stats.fastMs > freshness.durationMs)
      await freshness.wait(neededMs, Math.min(statement.stats.fastMs, this.#waitMsOf(call)));
    const source: AttachedSource | Source | RingcacheError | undefined =
      freshness.asOf(neededMs) ?? freshness.failure;
    if (source instanceof RingcacheError) {
      this.#warnings.bypassed(source.message);
      return source.message;
    }
    if (source === undefined || !isAttached(source) || !session.isPending(call))
      return "the process is catching up";
    const context = await session.context(source.definitions.version, (nowMs) =>
      statement.stats.payoff.charge(history, nowMs),
    );
    if (context === undefined) return "the session's settings can't be read";
    if (context.refusal !== undefined) return context.refusal;
    if (!source.reading.head.origin.startsWith(context.origin))
      return "the connection leads to another database or server";
    const verdict = this.#statements.verdictOf(statement, source, context);
    if (typeof verdict === "string") return verdict;
    return verdict.parameterCount === parameters.length
      ? { source, context, verdict }
      : "it has the wrong number of parameters";
  }

  #lookUp({ call, id }: RepeatedRead, { source, verdict }: Admission): Lookup | Promise<Lookup> {
    const found = source.results.texts.lookUp(verdict.keyPrefix + id);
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

  /** The grant must precede both the statement and the check of the permit. The caller doesn't wait for the store. */
  async #load(
    { call, session, statement, parameters, history }: RepeatedRead,
    { source, context, verdict }: Admission,
    grant: Grant,
  ): Promise<void> {
    if (!session.isPending(call)) return grant.decline();
    const { results, coverage, tags } = source;
    statement.stats.payoff.missed(history, this.#runtime.monotonicMs());
    session.time(statement.stats);
    const [reply, isPermitted] = await Promise.all([
      session.relay.record(`SELECT ${context.check.sql}, ${rolesSql}`, statement.text, parameters),
      results.texts.has(source.permit).catch(() => false),
    ]);
    // A privilege that is granted and revoked between two catch-ups would otherwise leave no trace.
    if (!isPermitted || (reply && reply.checked[1] !== source.definitions.roles)) this.#freshness.expire();
    else if (reply?.checked[0] !== context.check.expected) session.forgetContext();
    else if (reply.recording.isTooLarge) history.tooLargeUntilMs = call.queuedAtMs + tooLargeForMs;
    else {
      const rowTags = coverage.tagsOf(readsWith(verdict, parameters), tags, 1);
      return await grant.store(reply.recording.text, {
        ttl,
        jitter: 0.1,
        tags: [tags.statements, ...rowTags],
      });
    }
    grant.decline();
  }
}

function isAttached(source: Source): source is AttachedSource {
  return "permit" in source;
}

/** Sends the parameters as they were converted, because the application may have changed its objects since. */
function send({ call, session, statement: { stats }, parameters }: StatementRead, reason?: string): void {
  if (!session.isPending(call)) return;
  const { values } = call.query;
  stats.reason = reason;
  session.time(stats);
  call.query.values = parameters;
  call.send();
  call.query.values = values;
}
