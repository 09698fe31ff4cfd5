/** Keeps the context of one connection, and probes it again when it may have changed. */
import type { Runtime } from "../../base/runtime.ts";
import type { AttachedState } from "./attached-follower.ts";
import type { Budget } from "./budget.ts";
import { type Context, contextOf, probeSql } from "./context.ts";
import type { PgClient } from "./driver.ts";

/** How long a context is reused without a check. A connection with only hits may miss a configuration reload for this long. */
const lifeMs = 10_000;

export class SessionContext {
  /** The ID of the last probed context, which may no longer apply. */
  lastId = "";
  readonly #client: PgClient;
  readonly #select: (sql: string) => Promise<readonly string[] | undefined>;
  readonly #budget: Budget;
  readonly #runtime: Runtime;
  /** `mayRenew`: the context's own check can extend its life. */
  #probed:
    | { context: Context | undefined; readonly version: string; untilMs: number; mayRenew: boolean }
    | undefined;

  constructor(
    client: PgClient,
    select: (sql: string) => Promise<readonly string[] | undefined>,
    budget: Budget,
    runtime: Runtime,
  ) {
    this.#client = client;
    this.#select = select;
    this.#budget = budget;
    this.#runtime = runtime;
  }

  /** A new version of the definitions may change the search path. */
  needsProbe({ definitions }: AttachedState): boolean {
    const probed = this.#probed;
    return (
      probed?.version !== definitions.version ||
      (!probed.mayRenew && this.#runtime.monotonicMs() >= probed.untilMs)
    );
  }

  /** Undefined if the probe has failed. */
  get(state: AttachedState): Context | undefined | Promise<Context | undefined> {
    if (this.needsProbe(state)) return this.#probe(state);
    const { context, untilMs, mayRenew } = this.#probed!;
    return mayRenew && this.#runtime.monotonicMs() >= untilMs ? this.#renew(state, context!) : context;
  }

  forget(): void {
    this.#probed = undefined;
  }

  /** Treats the last probe as failed. */
  distrust(): void {
    this.#probed &&= { ...this.#probed, context: undefined, mayRenew: false };
  }

  /** After a write to tables that have had no triggers a moment ago. */
  keepUntilExpiry(): void {
    if (this.#probed !== undefined) this.#probed.mayRenew = false;
  }

  async #renew(state: AttachedState, context: Context): Promise<Context | undefined> {
    const untilMs = this.#runtime.monotonicMs() + lifeMs;
    const row = await this.#select(`SELECT ${context.check.sql}`);
    if (row?.[0] !== context.check.expected || this.#probed === undefined) return await this.#probe(state);
    this.#probed.untilMs = untilMs;
    return context;
  }

  async #probe(state: AttachedState): Promise<Context | undefined> {
    const startMs = this.#runtime.monotonicMs();
    const row = await this.#select(probeSql(state));
    this.#budget.spend("probe", this.#runtime.monotonicMs() - startMs);
    const context = row && contextOf(row, this.#client, state);
    const mayRenew = context?.isPooled === false && context.refusal === undefined;
    this.#probed = { context, version: state.definitions.version, untilMs: startMs + lifeMs, mayRenew };
    this.lastId = context?.id ?? "";
    return context;
  }
}
