/** Follows one connection of the application: its transaction, its context, and the writes that need a catch-up. */
import type { Runtime } from "../../../base/runtime.ts";
import { Effect, higherOf } from "../analysis/effect.ts";
import { type Context, contextOf, probeSql } from "./context.ts";
import { hasPipelinedQueries } from "./driver.ts";
import type { Call } from "./hooks.ts";
import { isDisconnect, MessageInterceptor } from "./message-interceptor.ts";
import type { Message } from "./recorded-result.ts";
import type { ShapeStats } from "./shape-stats.ts";
import type { WriteBarrier } from "./write-barrier.ts";

/** How long a probed context is reused. A connection with only hits may miss a configuration reload for this long. */
const contextLifeMs = 10_000;
/** A successful write stops waiting for its catch-up after this fraction of its `query_timeout`. */
const timeoutShare = 0.9;

export class ClientSession {
  readonly interceptor: MessageInterceptor;
  /** False inside a transaction, and while that is unknown. */
  isIdle: boolean;
  readonly #runtime: Runtime;
  readonly #barrier: WriteBarrier;
  #call: Call;
  #hasFailed = false;
  #timing: { readonly stats: ShapeStats; readonly fromMs: number } | undefined;
  /** The highest effect since the last transaction ended. */
  #effect: Effect;
  /** The current query has committed, although another transaction or an error may follow. */
  #hasCommitted = false;
  #isRolledBack = false;
  #probed:
    | { readonly context: Context | undefined; readonly version: string; readonly untilMs: number }
    | undefined;
  /** The name of the database, which behind a pooler may not be the one that the client has asked for. */
  #database: string | undefined;

  constructor(call: Call, runtime: Runtime, barrier: WriteBarrier) {
    this.#call = call;
    this.#runtime = runtime;
    this.#barrier = barrier;
    // A client that was in use before `attach` may be in a transaction that has done anything.
    this.isIdle = call.isFirst;
    this.#effect = call.isFirst ? Effect.pure : Effect.catalog;
    this.interceptor = new MessageInterceptor(call.client.connection, (name, message) =>
      this.#observe(name, message),
    );
  }

  begin(call: Call, effect: Effect): void {
    this.#call = call;
    this.#hasFailed = false;
    this.#raise(effect);
  }

  /** False if the call has failed before it was sent, because its connection has ended. */
  isPending(call: Call): boolean {
    return call === this.#call && !this.#hasFailed && !call.client.connection.stream.destroyed;
  }

  /** Measures the statement that is about to be sent. */
  startTiming(stats: ShapeStats): void {
    this.#timing = { stats, fromMs: this.#runtime.monotonicMs() };
  }

  /** Probes or reuses the context; undefined on failure. A new definitions `version` may change the search path. */
  async context(version: string, onProbe: (nowMs: number) => void): Promise<Context | undefined> {
    const nowMs = this.#runtime.monotonicMs();
    if (this.#probed?.version === version && nowMs < this.#probed.untilMs) return this.#probed.context;
    onProbe(nowMs);
    const row = await this.interceptor.select(probeSql);
    const context = row && contextOf(row, this.#call.client.processID);
    this.#probed = { context, version, untilMs: nowMs + contextLifeMs };
    return context;
  }

  forgetContext(): void {
    this.#probed = undefined;
  }

  #raise(effect: Effect): void {
    this.#effect = higherOf(this.#effect, effect);
    if (effect >= Effect.session) this.forgetContext();
  }

  #observe(name: string, message: Message): Promise<unknown> | undefined {
    if (name === "readyForQuery") return this.#onReady(message.status === "I");
    if (name === "commandComplete") {
      this.#hasCommitted ||= message.text === "COMMIT";
      this.#isRolledBack = message.text === "ROLLBACK";
      // Without `standard_conforming_strings`, the server can find a statement where the parser has seen a literal.
      if (/^(INSERT|UPDATE|DELETE|MERGE)/.test(message.text!)) this.#raise(Effect.rows);
    } else if (name === "parameterStatus") this.forgetContext();
    else if (name === "errorMessage") {
      this.#hasFailed = true;
      // `pg` reports an error at once. A procedure or DO block outside a transaction may have committed before it.
      if (this.#hasCommitted || (this.isIdle && this.#effect === Effect.catalog))
        return this.#catchUp(this.#effect);
    } else if (isDisconnect(name)) {
      this.#hasFailed = true;
      // The outcome of a write is unknown, and the client must learn at once that its connection has ended.
      if (this.#effect >= Effect.rows) void this.#barrier.wait(this.#effect, 0);
    }
    return undefined;
  }

  #onReady(isIdle: boolean): Promise<unknown> | undefined {
    const { client, timeoutMs } = this.#call;
    const effect = this.#effect;
    // If a failed statement had committed, `#observe` has already delayed its error until the catch-up.
    const mayHaveCommitted = !this.#hasFailed && (this.#hasCommitted || (isIdle && !this.#isRolledBack));
    if (!this.#hasFailed)
      this.#timing?.stats.recordExecution(this.#runtime.monotonicMs() - this.#timing.fromMs);
    this.#timing = undefined;
    this.isIdle = isIdle;
    this.#hasFailed = this.#hasCommitted = this.#isRolledBack = false;
    if (isIdle && !hasPipelinedQueries(client)) this.#effect = Effect.pure;
    if (!mayHaveCommitted || effect < Effect.rows) return undefined;
    const mayQueryName = isIdle && !client.pipeline && timeoutMs === Infinity && this.#database === undefined;
    if (!mayQueryName || !this.#barrier.isOtherDatabase(client.database)) return this.#catchUp(effect);
    return this.interceptor.select("SELECT current_database()").then((row) => {
      this.#database = row?.[0];
      return this.#catchUp(effect);
    });
  }

  #catchUp(effect: Effect): Promise<void> | undefined {
    if (effect < Effect.rows || this.#barrier.isOtherDatabase(this.#database)) return undefined;
    const { queuedAtMs, timeoutMs } = this.#call;
    return this.#barrier.wait(effect, queuedAtMs + timeoutMs * timeoutShare - this.#runtime.monotonicMs());
  }
}
