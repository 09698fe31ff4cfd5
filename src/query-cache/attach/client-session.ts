/** Follows one connection of the application: its transaction, its context, and the replies that reveal or make a commit. */
import type { Runtime } from "../../base/runtime.ts";
import { Effect, higherOf } from "../analysis/effect.ts";
import type { Parameter } from "../analysis/operands.ts";
import { failed, type Refusal, unknownServer } from "../refusals.ts";
import type { Savings } from "../statistics/savings.ts";
import type { ShapeStats } from "../statistics/shape-stats.ts";
import type { Budget } from "./budget.ts";
import { backendSql, leadsToBackend } from "./context.ts";
import { hasPipelinedQueries, isPlain, type PgClient, preparedTextOf } from "./driver.ts";
import type { Call, Submitted } from "./hooks.ts";
import { KeepAlive } from "./keep-alive.ts";
import { ConnectionChecks, type LogChecks } from "./log-checks.ts";
import {
  type Checked,
  type CheckedStatement,
  isDisconnect,
  MessageInterceptor,
} from "./message-interceptor.ts";
import type { Message } from "./recorded-result.ts";
import { SessionContext } from "./session-context.ts";
import type { Statement } from "./statements.ts";
import type { WriteBarrier } from "./write-barrier.ts";

/** A successful write stops waiting for its signal after this fraction of its `query_timeout`. */
const timeoutShare = 0.9;

export interface SessionParts {
  readonly barrier: WriteBarrier;
  readonly budget: Budget;
  readonly savings: Savings;
  readonly checks: LogChecks;
}

/** A call with its parameters as serialized when it was submitted, because the application may mutate them later. */
export interface Execution {
  readonly call: Call;
  readonly statement: Statement;
  readonly parameters: readonly Parameter[];
}

export class ClientSession {
  /** Where the client has connected. */
  readonly endpoint: string;
  readonly interceptor: MessageInterceptor;
  readonly keepAlive: KeepAlive;
  readonly context: SessionContext;
  /** False inside a transaction, and while that is unknown. */
  isIdle: boolean;
  readonly #runtime: Runtime;
  readonly #barrier: WriteBarrier;
  readonly #savings: Savings;
  readonly #client: PgClient;
  readonly #checks: ConnectionChecks;
  #call: Pick<Call, "id" | "queuedAtMs" | "timeoutMs"> | undefined;
  /** A query in flight wasn't parsed, so only its command tags tell what it has done. */
  #isSkimmed = false;
  /** The application can see the current query's rows before the query has ended. */
  #isStreamed = false;
  /** The server has described the columns of the command that is running. */
  #hasColumns = false;
  #hasFailed = false;
  /** Set while a query runs after its check. */
  #onFailure: ((refusal: Refusal) => void) | undefined;
  #timing: { readonly stats: ShapeStats; readonly fromMs: number } | undefined;
  /** The highest effect since the last transaction ended. */
  #effect: Effect;
  /** The tables that writes have named since then. */
  #targets: readonly string[] = [];
  /** The current query is a write whose targets are certain. */
  #hasKnownTargets = false;
  /** The current query has committed, although another transaction or an error may follow. */
  #hasCommitted = false;
  #isRolledBack = false;
  /** The name of the database, which behind a pooler may not be the one that the client has asked for. */
  #database: string | undefined;

  constructor(call: Call, { barrier, budget, savings, checks }: SessionParts, runtime: Runtime) {
    this.#savings = savings;
    this.#client = call.client;
    this.endpoint = JSON.stringify([call.client.host, call.client.port, call.client.database]);
    this.#runtime = runtime;
    this.#barrier = barrier;
    // A client that was in use before `attach` may be in a transaction that has done anything.
    this.isIdle = call.isFirst;
    this.#effect = call.isFirst ? Effect.pure : Effect.ddl;
    this.interceptor = new MessageInterceptor(call.client.connection, (name, message) =>
      this.#observe(name, message),
    );
    this.keepAlive = new KeepAlive(call.client, this.interceptor, runtime);
    const select = (sql: string) => this.interceptor.select(sql).finally(() => this.keepAlive.recordReply());
    this.context = new SessionContext(call.client, select, budget, runtime);
    this.#checks = new ConnectionChecks(checks, call.client, this.interceptor, runtime);
  }

  begin(
    { id, queuedAtMs, timeoutMs, query, driver, client }: Call,
    effect: Effect,
    { syntax, text }: Statement,
  ): void {
    this.#call = { id, queuedAtMs, timeoutMs };
    this.#isStreamed =
      client.pipeline === true ||
      query.constructor !== driver.Query ||
      !query.callback ||
      query.listenerCount("row") > 0;
    this.#isSkimmed ||= syntax.isSkimmed;
    // Without `standard_conforming_strings`, the server can find a statement where the parser has seen a literal.
    this.#hasKnownTargets = effect === Effect.write && !client.pipeline && !text.includes("\\'");
    if (syntax.targets.size > 0) this.#targets = [...new Set([...this.#targets, ...syntax.targets])];
    this.#hasFailed = false;
    this.#raise(effect);
  }

  /** Sends a call as it is. An autocommit write may be followed by a check of the log. */
  send(call: Call, { syntax, stats }: Statement): Submitted {
    this.#startTiming(stats);
    const isAutocommit =
      this.isIdle && this.#hasKnownTargets && syntax.isQuery && !this.#isStreamed && !call.query.rows;
    if (!isAutocommit) return call.send();
    const { stream } = this.#client.connection;
    stream.cork?.();
    try {
      const error = call.send();
      if (!error && !this.#barrier.isOtherDatabase(this.#database)) this.#checks.sendBehind(this.#targets);
      return error;
    } finally {
      stream.uncork?.();
    }
  }

  /** Sends a call that has waited, unless it has failed meanwhile. */
  sendLate({ call, statement, parameters }: Execution): void {
    if (!this.isPending(call)) return;
    const { query, driver } = call;
    const { values } = query;
    const isQuery = query instanceof driver.Query;
    this.#startTiming(statement.stats);
    if (isQuery) query.values = parameters;
    call.send();
    if (isQuery) query.values = values;
  }

  /** A check needs the extended protocol, which takes only one statement, and reports missing parameters with another error. */
  mayCheckBehind({ statement: { syntax, text }, parameters }: Execution): boolean {
    return syntax.isSingle && (parameters.length > 0 || !/\$\d|\\'/.test(text));
  }

  /** A factory could return a streamed row before the check behind it has ended. */
  mayCheckFactory(execution: Execution): boolean {
    return isPlain(execution.call) && !this.#isStreamed && this.mayCheckBehind(execution);
  }

  /** See {@link MessageInterceptor.check}. */
  sendChecked(
    { call, statement: { stats, text }, parameters }: Execution,
    columns: string,
    onChecked: (checked: Checked) => void,
    options?: Pick<CheckedStatement, "recording" | "isDirect" | "hasEffects">,
  ): void {
    const name = (preparedTextOf(call) === undefined && call.query.name) || undefined;
    this.#startTiming(stats);
    this.interceptor.check({ text, values: parameters, name, ...options }, columns, onChecked);
  }

  /**
   * For a statement that can't share a transaction with its check, or whose effects a failing check would undo. A proxy may send the
   * statement to another server, so a check that has succeeded is then repeated behind it. `onChecked` may be called twice.
   */
  sendAfterCheck(execution: Execution, columns: string, onChecked: (checked: Checked) => void): void {
    const { isSingle, targets } = execution.statement.syntax;
    // A standby would reject a write.
    const isWrite = isSingle && targets.size > 0;
    this.interceptor.check(undefined, `${columns}, ${backendSql}`, (checked) => {
      const mayStray = "row" in checked && !isWrite && !leadsToBackend(this.#client, checked.row.slice(-3));
      // Without parameters, `pg` uses the simple protocol. Only there does Pgpool-II reliably report a failed commit.
      const repeats = mayStray && execution.parameters.length > 0 && this.mayCheckFactory(execution);
      onChecked(mayStray && !repeats ? unknownServer : checked);
      this.#onFailure = onChecked;
      this.#runtime.soon(() => {
        if (!repeats) this.sendLate(execution);
        else if (this.isPending(execution.call))
          this.sendChecked(execution, columns, onChecked, { hasEffects: true });
      });
    });
  }

  /** False if the call has failed before it was sent, because its connection has ended. */
  isPending(call: Call): boolean {
    return call.id === this.#call?.id && !this.#hasFailed && !call.client.connection.stream.destroyed;
  }

  /** Measures the statement that is about to be sent. */
  #startTiming(stats: ShapeStats): void {
    this.#timing = { stats, fromMs: this.#runtime.monotonicMs() };
  }

  #raise(effect: Effect): void {
    this.#effect = higherOf(this.#effect, effect);
    // For a plain write, that depends on its targets.
    if (effect >= Effect.session && effect !== Effect.write) this.context.forget();
  }

  #observe(name: string, message: Message): Promise<unknown> | undefined {
    if (name === "commandComplete") this.#onComplete(message.text!);
    if (name === "readyForQuery") return this.#onReady(message.status === "I");
    if (name === "errorMessage" || (this.#isStreamed && this.#effect >= Effect.lock))
      this.#suspendHits(message);
    if (name === "errorMessage" || isDisconnect(name)) this.#onFailure?.(failed);
    if (name === "rowDescription") this.#hasColumns = true;
    else if (name === "parameterStatus") this.context.forget();
    else if (name === "errorMessage") {
      this.#hasFailed = true;
      // `pg` reports an error at once. A procedure or DO block outside a transaction may have committed before it.
      if (this.#hasCommitted || (this.isIdle && this.#effect >= Effect.catalog))
        return this.#signal(this.#effect);
    } else if (isDisconnect(name)) {
      this.#hasFailed = true;
      // The outcome of a write is unknown, and the client must learn at once that its connection has ended.
      if (this.#effect >= Effect.write) void this.#barrier.wait(this.#effect, false, 0);
    }
    return undefined;
  }

  #onComplete(tag: string): void {
    this.#hasCommitted ||= tag === "COMMIT";
    this.#isRolledBack = tag === "ROLLBACK";
    if (tag === "DISCARD ALL" || tag === "DEALLOCATE ALL") this.#checks.forgetPrepared();
    if (/^(INSERT|UPDATE|DELETE|MERGE)/.test(tag))
      this.#raise(this.#hasKnownTargets ? Effect.write : Effect.rows);
    // A SELECT without columns has created a table.
    else if (this.#isSkimmed && !(this.#hasColumns && tag.startsWith("SELECT"))) this.#raise(Effect.ddl);
    this.#hasColumns = false;
  }

  /** An error, a lock or a write can reveal another's commit, even to a transaction that is still open. */
  #suspendHits(message?: Message): void {
    // The errors of class 42 are about missing objects and privileges.
    const changed = message?.code?.startsWith("42") ? "catalog" : "rows";
    if (!this.#barrier.isOtherDatabase(this.#database)) this.#barrier.suspendHits(changed);
  }

  #onReady(isIdle: boolean): Promise<unknown> | undefined {
    const client = this.#client;
    const { timeoutMs } = this.#call!;
    const effect = this.#effect;
    const targets = this.#targets;
    // If a failed statement had committed, `#observe` has already delayed its error until the signal.
    const mayHaveCommitted = !this.#hasFailed && (this.#hasCommitted || (isIdle && !this.#isRolledBack));
    if (!this.#hasFailed) this.#timing?.stats.time.record(this.#runtime.monotonicMs() - this.#timing.fromMs);
    this.#timing = this.#onFailure = undefined;
    this.keepAlive.recordReply();
    this.isIdle = isIdle;
    this.#hasFailed = this.#hasColumns = this.#hasCommitted = this.#isRolledBack = false;
    this.#isSkimmed &&= hasPipelinedQueries(client);
    if (isIdle && !hasPipelinedQueries(client)) {
      this.#effect = Effect.pure;
      this.#targets = [];
    }
    const isUnlogged = mayHaveCommitted && effect === Effect.write && this.#barrier.areUnlogged(targets);
    if (isUnlogged === true) this.context.keepUntilExpiry();
    else if (effect === Effect.write && isIdle) this.context.forget();
    const checking = this.#checks.finish(isUnlogged !== false, this.#waitLimitMs);
    if (checking !== undefined)
      return isUnlogged instanceof Promise
        ? this.#barrier.waitChecked(checking, isUnlogged, this.#waitLimitMs)
        : checking;
    // Only the reply to a committed write waits for a signal.
    if (!mayHaveCommitted || effect < Effect.write)
      return effect < Effect.lock ? undefined : void this.#suspendHits();
    const mayQueryName = isIdle && !client.pipeline && timeoutMs === Infinity && this.#database === undefined;
    if (!mayQueryName || !this.#barrier.isOtherDatabase(client.database))
      return this.#signal(effect, isUnlogged, targets);
    return this.interceptor.select("SELECT current_database()").then((row) => {
      this.#database = row?.[0];
      return this.#signal(effect, isUnlogged, targets);
    });
  }

  #signal(
    effect: Effect,
    isUnlogged: boolean | Promise<boolean> = false,
    targets = this.#targets,
  ): Promise<void> | undefined {
    if (effect < Effect.write || this.#barrier.isOtherDatabase(this.#database)) return undefined;
    const nowMs = this.#runtime.monotonicMs();
    return this.#barrier
      .wait(effect, isUnlogged, this.#waitLimitMs)
      ?.then(() => this.#savings.recordWait(targets, this.#runtime.monotonicMs() - nowMs));
  }

  get #waitLimitMs(): number {
    const { queuedAtMs, timeoutMs } = this.#call!;
    return queuedAtMs + timeoutMs * timeoutShare - this.#runtime.monotonicMs();
  }
}
