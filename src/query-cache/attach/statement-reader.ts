/** Executes a pure statement: from the process's results if one is current, and otherwise in the database. */
import type { RingcacheError } from "../../base/errors.ts";
import { RecentMap } from "../../base/recent-map.ts";
import type { Runtime } from "../../base/runtime.ts";
import { rolesSql } from "../analysis/definitions-sql.ts";
import { mayBeRelativeTime, relativeTimeRefusal } from "../analysis/relative-time.ts";
import { type Freshness, slowError } from "../freshness.ts";
import type { QueryWarnings } from "../query-warnings.ts";
import { failed, needsTriggers, otherServer, type Refusal, unreadable } from "../refusals.ts";
import type { Signals } from "../signals.ts";
import { riseFactor } from "../statistics/fast-time.ts";
import type { LookupTime, Savings } from "../statistics/savings.ts";
import type { StrandedWriters } from "../stranded-writers.ts";
import type { AttachedState } from "./attached-follower.ts";
import type { Budget } from "./budget.ts";
import type { ClientSession, Execution } from "./client-session.ts";
import type { Context } from "./context.ts";
import { digestOf } from "./digest.ts";
import type { IoTurn } from "./io-turn.ts";
import type { LocalResults, Result } from "./local-results.ts";
import type { Checked } from "./message-interceptor.ts";
import { Recording } from "./recorded-result.ts";
import { lengthMax, type Statements } from "./statements.ts";

export interface StatementRead extends Execution {
  readonly session: ClientSession;
}

interface AdmittedRead extends StatementRead {
  /** Identifies the statement with its parameters. */
  readonly id: string;
  /** The expected time of a miss with these parameters. */
  readonly statementMs: number;
  readonly wantsResult: boolean;
  /** The budget has already allowed this read extra work. */
  readonly isInBudget: boolean;
}

export interface ReaderParts {
  readonly statements: Statements;
  readonly results: LocalResults;
  readonly freshness: Freshness<AttachedState | RingcacheError>;
  readonly signals: Signals;
  readonly budget: Budget;
  readonly warnings: QueryWarnings;
  readonly stranded: StrandedWriters;
  readonly turn: IoTurn;
  readonly savings: Savings;
  /** Called before a statement is sent because its tables lack triggers. Returns the cause of that, or undefined if it has sent the statement. */
  onUnwatched(read: StatementRead, refusal: Refusal): Refusal | undefined;
}

/** A result, or the circumstances under which to store one. */
interface Lookup {
  readonly state: AttachedState;
  readonly context: Context;
  readonly key: string;
  readonly result: Result | undefined;
  /** The result that was found instead. */
  readonly outdated: Result | undefined;
}

type Found = Lookup | Refusal;

/** A read waits no longer than this, nor for more than a quarter of its `query_timeout`. */
const waitMsMax = 250;
/** The longest wait of a miss, and the longest expected wait of a statement that is faster than that. */
const shortWaitMs = 5;
/** Longer parameters are replaced by their digest in a key. */
const keyLengthMax = 200;
const catchingUp = { message: "the process is catching up" };
const overBudget = { message: "writes are too frequent for its hits to pay" };
const neverRepeats = { message: "its recent calls had no hits" };
const unanalyzed = { message: "its analysis has failed" };

export class StatementReader {
  readonly #parts: ReaderParts;
  readonly #runtime: Runtime;
  /** The shapes that a context's role is known to be allowed to execute, under one version of the catalog. */
  readonly #permitted = new RecentMap<true>(5_000);

  constructor(parts: ReaderParts, runtime: Runtime) {
    this.#parts = parts;
    this.#runtime = runtime;
  }

  read(read: StatementRead): void {
    const { call, session, statement, parameters } = read;
    if (parameters.reduce((sum, value) => sum + 1 + (value?.length ?? 0), 0) > lengthMax) {
      send(read, { message: `its parameters are longer than ${lengthMax} characters` });
      return;
    }
    const { freshness, budget, results, turn } = this.#parts;
    const { state } = freshness;
    const { stats } = statement;
    const values = JSON.stringify(parameters);
    const id = statement.id + (values.length > keyLengthMax ? digestOf(values) : values);
    const known = results.store.get(session.context.lastId + id);
    const statementMs = stats.timeOf(known);
    const needsWork =
      state !== undefined &&
      "reading" in state &&
      (freshness.isBehind() || session.context.needsProbe(state));
    if (needsWork && !budget.allows(statementMs)) {
      send(read, overBudget);
      return;
    }
    const wantsResult = stats.wantsResult();
    if (wantsResult || known !== undefined) {
      const admitted = {
        call,
        session,
        statement,
        parameters,
        id,
        statementMs,
        wantsResult,
        isInBudget: needsWork,
      };
      turn.after(() => this.#readThroughCache(admitted));
    } else this.refuse(read, stats.refusal ?? neverRepeats);
  }

  /** Sends the statement uncached. */
  refuse(read: StatementRead, refusal: Refusal): void {
    const cause = needsTriggers(refusal) ? this.#parts.onUnwatched(read, refusal) : refusal;
    if (cause !== undefined) send(read, cause, refusal);
  }

  /** Most lookups wait for nothing, and then need no promise. */
  #readThroughCache(read: AdmittedRead): void {
    const runtime = this.#runtime;
    const startMs = runtime.monotonicMs();
    let found: Found | Promise<Found>;
    try {
      found = this.#lookUp(read);
    } catch {
      found = unanalyzed;
    }
    const ownMs = runtime.monotonicMs() - startMs;
    if (!(found instanceof Promise)) {
      this.#answer(read, found, { totalMs: ownMs, ownMs });
      return;
    }
    // The application's listeners must not run inside a promise, where their errors would become rejections.
    const answer = (late: Found): void =>
      runtime.soon(() => this.#answer(read, late, { totalMs: runtime.monotonicMs() - startMs, ownMs }));
    void found.then(answer, () => answer(unanalyzed));
  }

  #answer(read: AdmittedRead, found: Found, time: LookupTime): void {
    const { call, session, statement } = read;
    const { stats } = statement;
    const { results, budget, savings } = this.#parts;
    if ("message" in found || found.result === undefined) {
      savings.recordMiss(stats.tableNames, time, !("message" in found) && read.wantsResult);
      if ("message" in found) this.refuse(read, found);
      else if (read.wantsResult) this.#load(read, found);
      else send(read, { message: this.#causeOf(found) }, null);
      return;
    }
    const { context, key, result } = found;
    results.recordHit(key, result);
    const savedMs = stats.timeOf(result);
    budget.recordHit(savedMs);
    stats.recordHit(savedMs - time.totalMs);
    savings.recordHit(result.analysis!.tableNames, savedMs, time);
    const replay = (): void => {
      if (!session.isPending(call)) return;
      session.keepAlive.afterHit(context.keepAliveMs);
      result.recording.replay(session.interceptor.deliver, session.interceptor.FieldClass);
    };
    const ping = session.isPending(call) ? session.keepAlive.beforeHit(context.keepAliveMs) : undefined;
    if (ping === undefined) replay();
    else void ping.then(() => this.#runtime.soon(replay));
  }

  #lookUp(read: AdmittedRead): Found | Promise<Found> {
    const { call, session } = read;
    const { freshness } = this.#parts;
    const neededMs = freshness.beginRead();
    const stranded = this.#parts.stranded.check();
    if (stranded !== undefined) {
      freshness.suspend("rows");
      return this.#bypass(stranded);
    }
    const state = (freshness.isBehind(neededMs) ? freshness.failure : undefined) ?? freshness.state;
    if (state instanceof Error) return this.#bypass(state);
    if (state === undefined || !session.isPending(call)) return catchingUp;
    const context = session.context.get(state);
    return context instanceof Promise
      ? context.then((probed) => this.#lookUpIn(probed, read, state, neededMs))
      : this.#lookUpIn(context, read, state, neededMs);
  }

  #lookUpIn(
    context: Context | undefined,
    read: AdmittedRead,
    state: AttachedState,
    neededMs: number,
  ): Found | Promise<Found> {
    const { freshness, budget, signals } = this.#parts;
    if (context === undefined) return unreadable;
    const first = this.#find(read, state, context);
    if ("message" in first || freshness.asOf(neededMs) === state) return first;
    const hasResult = first.result !== undefined;
    // A miss catches up too, or a later reading would outdate its result with a change that the result already shows.
    if (!hasResult && !signals.areNear && !freshness.isBehind(neededMs)) return first;
    if (!read.isInBudget && !budget.allows(read.statementMs)) return hasResult ? overBudget : first;
    return freshness.wait(neededMs, this.#waitMsOf(read, neededMs, hasResult)).then((current) => {
      if (current === slowError) return hasResult ? catchingUp : first;
      if (current instanceof Error) return this.#bypass(current);
      const isSameContext = current.definitions.version === state.definitions.version;
      return isSameContext ? this.#find(read, current, context) : catchingUp;
    });
  }

  #find({ statement, parameters, id }: AdmittedRead, state: AttachedState, context: Context): Found {
    const { statements, results } = this.#parts;
    if (context.refusal !== undefined) return { message: context.refusal };
    if (!state.reading.head.origin.startsWith(context.origin)) return otherServer;
    const key = context.id + id;
    let result = results.get(key);
    if (result?.analysis?.fingerprint !== state.reading.fingerprint) {
      // For a parameter without any values, `pg` gets another error than a miss would.
      const mayAnalyze = result !== undefined || (parameters.length === 0 && /\$\d/.test(statement.text));
      const plan = statements.planOf(statement, state, context, mayAnalyze);
      if (plan !== undefined && "message" in plan) return plan;
      if (plan !== undefined && plan.parameterCount !== parameters.length)
        return { message: "it has the wrong number of parameters" };
      if (plan !== undefined) {
        statement.stats.tables = plan.tables;
        statement.stats.tableNames = plan.tableNames;
      }
      result &&= results.analyze(key, result, state, plan!, parameters);
    }
    return result !== undefined && results.isCurrent(result, state.tags)
      ? { state, context, key, result, outdated: undefined }
      : { state, context, key, result: undefined, outdated: result };
  }

  #causeOf({ outdated, state }: Lookup): string {
    if (outdated === undefined) return "first call";
    const { reason, mention } = this.#parts.results.causeOf(outdated, state.tags);
    if (mention !== undefined) this.#parts.savings.recordInvalidation(mention.table, mention.unwatched);
    return reason;
  }

  #waitMsOf({ call, statementMs }: AdmittedRead, neededMs: number, hasResult: boolean): number {
    const usefulMs = Math.max(shortWaitMs, hasResult ? statementMs : 0);
    if (this.#parts.freshness.expectedMs(neededMs) > usefulMs) return 0;
    const leftMs = call.queuedAtMs + call.timeoutMs / 4 - this.#runtime.monotonicMs();
    return Math.min(hasResult ? waitMsMax : shortWaitMs, leftMs);
  }

  #bypass(error: RingcacheError): Refusal {
    this.#parts.warnings.bypassed(error);
    return error;
  }

  /** Executes a miss, and stores its result. */
  #load(read: AdmittedRead, lookup: Lookup): void {
    const { state, context, key, outdated } = lookup;
    const { call, session, statement } = read;
    const { results, budget, freshness } = this.#parts;
    if (!session.isPending(call)) return;
    const unstorable = this.#whyUnstorable(read, context);
    if (unstorable !== undefined) {
      send(read, unstorable);
      return;
    }
    // Catch-ups miss a role that is granted and revoked between two of them, so a shape must succeed once with the roles they saw.
    const permission = statement.shapeId + context.id + state.reading.fingerprint;
    const checksRoles = this.#permitted.get(permission) === undefined;
    const loadedAt = results.clock.now;
    const recording = new Recording(statement.latest.columns);
    const cause = this.#causeOf(lookup);
    const store = (checked: Checked): string | undefined => {
      if (checked === unreadable) session.context.distrust();
      if ("message" in checked) return checked === failed ? undefined : checked.message;
      if (checksRoles && checked.row[1] !== state.definitions.roles) return void freshness.expire();
      if (checked.row[0] !== context.check.expected) return void session.context.forget();
      this.#permitted.set(permission, true);
      budget.recordMiss();
      statement.latest.columns = recording.columns;
      const loadMs = Math.min(checked.durationMs, riseFactor * (outdated?.loadMs ?? Infinity));
      return results.add(key, recording, loadedAt, loadMs);
    };
    const onChecked = (checked: Checked): void => {
      const message = store(checked);
      statement.stats.recordMiss(message ?? cause, message === undefined ? undefined : { message });
    };
    session.sendChecked(read, `${context.check.sql}${checksRoles ? `, ${rolesSql}` : ""}`, onChecked, {
      recording,
      isDirect: context.isDirect,
    });
  }

  #whyUnstorable({ parameters, statementMs }: AdmittedRead, { isPooled }: Context): Refusal | undefined {
    const { budget } = this.#parts;
    if (parameters.some((value) => mayBeRelativeTime(String(value)))) return { message: relativeTimeRefusal };
    if (!isPooled) return undefined;
    if (!budget.allows(statementMs)) return { message: "behind a pooler, its hits don't pay for its misses" };
    budget.spend("probe");
    return undefined;
  }
}

/** Sends the statement uncached. `refusal` is the one that `cause` explains, or null if the statement could have used the cache. */
function send(read: StatementRead, cause: Refusal, refusal: Refusal | null = cause): void {
  if (!read.session.isPending(read.call)) return;
  read.statement.stats.recordMiss(cause.message, refusal ?? undefined);
  read.session.sendLate(read);
}
