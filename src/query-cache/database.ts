/** One connection to the primary, opened on demand. It keeps no session state, so it works behind a transaction pooler. */

import { backoff } from "../base/backoff.ts";
import { messageOf, RingcacheError } from "../base/errors.ts";
import { inNeutralContext } from "../base/neutral-context.ts";
import { type Runtime, raceTimeout, type Timer } from "../base/runtime.ts";
import type { PostgresClient, Row } from "../coordination/postgres/client.ts";
import { isLoginRefused, ReadOnlyError, sqlStateOf } from "../coordination/postgres/errors.ts";
import { connectToPrimary, requireVersion } from "../coordination/postgres/primary.ts";
import { defaultSchema, type PostgresTarget } from "../coordination/postgres/url.ts";
import { literal } from "./sql.ts";

/** A connection is replaced at this age, so that DNS changes take effect. */
const connectionLifeMs = 60_000;
/** One that has been unused for this long by then gets no successor. */
const idleMs = 30_000;
/** Time for the server to report its own statement timeout. */
const graceMs = 1_000;
const refusedPauseMs = backoff({ firstMs: 250, maxMs: 10_000 });

/** A database whose settings are missing or invalid. It counts as unavailable, and no connection is attempted. */
export interface UnknownTarget extends Pick<PostgresTarget, "location" | "schema" | "searchPath" | "user"> {
  readonly error: RingcacheError;
}

export type DatabaseTarget = PostgresTarget | UnknownTarget;

export function unknownTarget(error: RingcacheError): UnknownTarget {
  // PostgreSQL reserves the role name `none`, so `installSql` grants nothing.
  return { error, location: "none", schema: defaultSchema, searchPath: "", user: "none" };
}

export class Database {
  readonly target: DatabaseTarget;
  readonly #runtime: Runtime;
  readonly #timeoutMs: number;
  readonly #settings: string;
  readonly #closing = new AbortController();
  readonly #lender: Database | undefined;
  #client: PostgresClient | undefined;
  #renewal: Timer | undefined;
  #usedAtMs = 0;
  /** Set from a refused login until a successful one. */
  #refusal: { readonly error: RingcacheError; readonly count: number; readonly untilMs: number } | undefined;
  #queue: Promise<unknown> = Promise.resolve();

  /** While logins are refused, as after a password has expired, statements use the open connection of `lender`. */
  constructor(target: DatabaseTarget, runtime: Runtime, timeoutMs: number, lender?: Database) {
    this.target = target;
    this.#lender = lender;
    this.#runtime = runtime;
    this.#timeoutMs = timeoutMs;
    const searchPath =
      target.searchPath === ""
        ? "SET LOCAL search_path TO DEFAULT"
        : `SELECT set_config('search_path', ${literal(target.searchPath)}, true)`;
    // READ COMMITTED is forced because a serializable read of the log could abort the application's transactions.
    this.#settings = `SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL statement_timeout = ${timeoutMs};
      SET LOCAL lock_timeout = 0; SET LOCAL jit = off; ${searchPath};`;
  }

  /**
   * Runs the statements as one transaction, which must be safe to repeat, and returns the first row of the last. It doesn't
   * keep the process alive. Throws CLOSED, DATABASE_UNAVAILABLE, and DATABASE_REFUSED with the server's error as its cause.
   */
  query(sql: string): Promise<Row | undefined> {
    const runOn = (database: Database): Promise<Row | undefined> =>
      database.#enqueue(() => database.#execute(this.#settings + sql, this.#timeoutMs));
    const lender = this.#lender;
    return runOn(this)
      .catch((error: unknown) => {
        if (error !== this.#refusal?.error || lender === undefined || lender.#client === undefined)
          throw error;
        return runOn(lender);
      })
      .catch((error: unknown) => {
        throw this.#closing.signal.aborted ? closedError() : databaseErrorOf(error, this.target);
      });
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await this.#client?.close(this.#runtime);
  }

  #enqueue<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#queue.then(() => inNeutralContext(work));
    this.#queue = result.catch(() => {});
    return result;
  }

  async #execute(sql: string, timeoutMs: number): Promise<Row | undefined> {
    const isReused = this.#client !== undefined;
    const client = this.#client ?? this.#adopt(await this.#connect());
    this.#usedAtMs = this.#runtime.monotonicMs();
    try {
      const [row] = await raceTimeout(this.#runtime, client.query(sql), timeoutMs + graceMs, () => {
        throw new Error(`no answer within ${timeoutMs} ms`);
      });
      return row;
    } catch (error) {
      if (!mayNeedAnotherServer(error)) throw error;
      this.#forget(client);
      await client.close(this.#runtime);
      if (isReused) return await this.#execute(sql, timeoutMs);
      throw error;
    }
  }

  async #connect(): Promise<PostgresClient> {
    const { target } = this;
    if ("error" in target) throw target.error;
    const prepare = async (client: PostgresClient): Promise<PostgresClient> => {
      client.unref();
      const [server] = await client.query(
        "SELECT current_setting('server_version_num') AS version, pg_is_in_recovery() AS is_standby",
      );
      requireVersion(Number(server!.version), target.location);
      // A standby's snapshots omit running transactions.
      if (server!.is_standby === "t") throw new ReadOnlyError();
      return client;
    };
    if (this.#refusal !== undefined && this.#runtime.monotonicMs() < this.#refusal.untilMs)
      throw this.#refusal.error;
    const connecting = connectToPrimary(target, this.#runtime, prepare, this.#closing.signal);
    const client = await connecting.catch((error: RingcacheError) => {
      const count = (this.#refusal?.count ?? -1) + 1;
      if (isLoginRefused(error))
        this.#refusal = { error, count, untilMs: this.#runtime.monotonicMs() + refusedPauseMs(count) };
      throw error;
    });
    this.#refusal = undefined;
    void client.ended.then(() => this.#forget(client));
    return client;
  }

  #adopt(client: PostgresClient): PostgresClient {
    this.#client = client;
    this.#renewal = this.#runtime.after(connectionLifeMs, () => void this.#renew(client));
    return client;
  }

  #forget(client: PostgresClient): void {
    if (this.#client !== client) return;
    this.#client = undefined;
    this.#renewal?.cancel();
  }

  /** Closes `old` only once another connection has logged in, because the password may have expired. Statements continue meanwhile. */
  async #renew(old: PostgresClient): Promise<void> {
    const next = await this.#connect().catch(() => undefined);
    await this.#enqueue(async () => {
      const isCurrent = this.#client === old && !this.#closing.signal.aborted;
      const isIdle = this.#runtime.monotonicMs() - this.#usedAtMs >= idleMs;
      const kept = next === undefined ? old : isIdle ? undefined : next;
      this.#forget(old);
      if (isCurrent && kept !== undefined) this.#adopt(kept);
      for (const client of [old, next]) if (client !== this.#client) void client?.close(this.#runtime);
    });
  }
}

/** The connection has ended, or a pooler has switched it to a standby, where unlogged tables are "not supported". */
function mayNeedAnotherServer(error: unknown): boolean {
  return /^(08|57P|0A|25006|$)/.test(sqlStateOf(error));
}

function databaseErrorOf(cause: unknown, target: DatabaseTarget): RingcacheError {
  if ("error" in target)
    return new RingcacheError("DATABASE_UNAVAILABLE", messageOf(target.error.cause), { cause });
  const isOwn = cause instanceof RingcacheError;
  // Class 42 has the missing objects and privileges, and 3F the missing schemas.
  const isRefusal = isOwn ? cause.code !== "COORDINATION_UNAVAILABLE" : /^(42|3F)/.test(sqlStateOf(cause));
  const message = isOwn ? cause.message : `PostgreSQL at ${target.location}: ${messageOf(cause)}`;
  return new RingcacheError(isRefusal ? "DATABASE_REFUSED" : "DATABASE_UNAVAILABLE", message, { cause });
}

export function closedError(): RingcacheError {
  return new RingcacheError("CLOSED", "the query cache was closed");
}
