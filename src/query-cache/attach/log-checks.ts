/**
 * A write may reveal another's commit, so it suspends its process's hits. An autocommit write to tables without triggers avoids that
 * with a *check* behind it, in the same round trip, which shows that the log has nothing new.
 */
import { type Runtime, raceTimeout } from "../../base/runtime.ts";
import { seesAllOf } from "../change-log.ts";
import type { Followed, Follower } from "../follower.ts";
import type { Freshness } from "../freshness.ts";
import type { Objects } from "../objects.ts";
import type { Savings } from "../statistics/savings.ts";
import type { PgClient } from "./driver.ts";
import type { MessageInterceptor } from "./message-interceptor.ts";
import type { UnloggedTables } from "./unlogged-tables.ts";

/** The results in this process, or those in the cluster. */
export interface Results {
  readonly follower: Pick<Follower, "followed">;
  readonly freshness: Pick<Freshness<unknown>, "suspend">;
}

export interface CheckParts {
  readonly objects: Objects;
  readonly local: Results;
  readonly shared: Results;
  readonly unlogged: UnloggedTables;
  readonly savings: Savings;
}

type Row = readonly string[] | undefined;

/** Checks stop after this many writes without a hit. */
const writesWithoutHitMax = 32;
/** A write's reply waits no longer for its check. */
const waitMsMax = 50;
/** After a failure, a connection sends no check for this long. */
const pauseMs = 10_000;
/** The plan must not depend on the log's statistics, which are always outdated. A locked log must not hold up the connection. */
const settingsSql = `SELECT pg_catalog.set_config('enable_seqscan', 'off', true), pg_catalog.set_config('jit', 'off', true),
  pg_catalog.set_config('plan_cache_mode', 'force_generic_plan', true), pg_catalog.set_config('lock_timeout', '20', true)`;

/**
 * Selects the head, unless the log has rows beyond the snapshot with this `xmax` and these running transactions. It doesn't visit the
 * rows of those that are still open. A serializable read of the log could abort the application's transactions.
 */
const checkSql = ({ log }: Objects): string => `SELECT CASE
    WHEN pg_catalog.current_setting('transaction_isolation') = 'serializable' THEN NULL
    WHEN EXISTS (SELECT FROM ${log} WHERE xid >= $1) THEN NULL
    WHEN EXISTS (SELECT FROM ${log} WHERE xid = ANY (ARRAY(SELECT id FROM pg_catalog.unnest($2::pg_catalog.xid8[]) id
      WHERE pg_catalog.pg_visible_in_snapshot(id, pg_catalog.pg_current_snapshot())))) THEN NULL
    ELSE (SELECT pg_catalog.string_agg(pg_catalog.concat(head->>'generation', head->>'pruned'), ' ') FROM ${log} WHERE xid = '0') END`;

/** Decides for all connections of a process whether a check is worth sending, and what its answer means. */
export class LogChecks {
  readonly objects: Objects;
  /** Prepared, because planning would take longer than the hit that a check saves. */
  readonly statements: readonly { readonly name: string; readonly text: string }[];
  readonly #parts: CheckParts;
  /** A position beyond which the log is known to have rows. */
  #outdated: Followed | undefined;
  #hits = 0;
  #writesWithoutHit = 0;

  constructor(parts: CheckParts) {
    this.#parts = parts;
    this.objects = parts.objects;
    this.statements = [
      { name: "ringcache_settings", text: settingsSql },
      { name: "ringcache_check", text: checkSql(parts.objects) },
    ];
  }

  /** The position from which to check the log behind a write to these tables, if that is likely to keep hits. */
  positionFor(targets: readonly string[]): Followed | undefined {
    const { local, unlogged, savings } = this.#parts;
    const { followed } = local.follower;
    this.#writesWithoutHit = savings.hits === this.#hits ? this.#writesWithoutHit + 1 : 0;
    this.#hits = savings.hits;
    const isUseful = this.#writesWithoutHit < writesWithoutHitMax && followed !== this.#outdated;
    return isUseful && unlogged.hadAll(targets) ? followed : undefined;
  }

  /** Suspends the results that may lack a commit from before the check. Without `row`, the check has failed or is late. */
  conclude(position: Followed, row: Row): void {
    const { local, shared, savings } = this.#parts;
    const { generation, pruned } = position.head;
    const isCurrent = row?.[0] === generation + pruned;
    if (!isCurrent) local.freshness.suspend("rows");
    if (!isCurrent && row !== undefined) this.#outdated = position;
    const other = shared.follower.followed;
    if (!isCurrent || other?.head.generation !== generation || !seesAllOf(other.snapshot, position.snapshot))
      shared.freshness.suspend("rows");
    savings.recordCheck();
  }
}

/** The checks on one connection. It must be direct, because a pooler may neither keep prepared statements nor accept pipelined ones. */
export class ConnectionChecks {
  readonly #checks: LogChecks;
  readonly #client: PgClient;
  readonly #interceptor: MessageInterceptor;
  readonly #runtime: Runtime;
  #isEligible = false;
  #isPrepared = false;
  #pausedUntilMs = 0;
  /** The check behind the current write. It has no `reply` if the connection's eligibility is still unknown. */
  #current: { readonly position: Followed; readonly reply: Promise<Row> | undefined } | undefined;

  constructor(checks: LogChecks, client: PgClient, interceptor: MessageInterceptor, runtime: Runtime) {
    this.#checks = checks;
    this.#client = client;
    this.#interceptor = interceptor;
    this.#runtime = runtime;
  }

  /** Call it directly after the last message of an autocommit write. */
  sendBehind(targets: readonly string[]): void {
    const mayCheck = this.#interceptor.mayTrail && this.#runtime.monotonicMs() >= this.#pausedUntilMs;
    const position = mayCheck ? this.#checks.positionFor(targets) : undefined;
    if (position !== undefined)
      this.#current = { position, reply: this.#isEligible ? this.#send(position) : undefined };
  }

  /**
   * Call it when any query has ended. If that `mayBeUnlogged` and has a check, this suspends hits as needed, and returns what its reply
   * must wait for.
   */
  finish(mayBeUnlogged: boolean, limitMs: number): Promise<void> | undefined {
    const current = this.#current;
    this.#current = undefined;
    if (current === undefined || !mayBeUnlogged) return undefined;
    const reply = current.reply ?? this.#testEligibility();
    return raceTimeout(this.#runtime, reply, Math.min(waitMsMax, limitMs), () => undefined).then((row) =>
      this.#checks.conclude(current.position, row),
    );
  }

  /** The application has removed all prepared statements. */
  forgetPrepared(): void {
    this.#isPrepared = false;
  }

  async #send({ snapshot }: Followed): Promise<Row> {
    const { connection } = this.#client;
    const [, xmax, running] = snapshot.split(":");
    for (const [i, { name, text }] of this.#checks.statements.entries()) {
      if (!this.#isPrepared) {
        connection.close({ type: "S", name });
        connection.parse({ name, text });
      }
      connection.bind({ statement: name, values: i === 0 ? [] : [xmax!, `{${running}}`] });
      connection.execute({});
    }
    connection.sync();
    this.#isPrepared = true;
    const row = await this.#interceptor.trail(true);
    if (row === undefined) this.#pause();
    return row;
  }

  /** Resolves with no row, because it says nothing about the log. */
  async #testEligibility(): Promise<undefined> {
    this.#client.connection.query(
      `SELECT pg_catalog.pg_backend_pid() WHERE ${this.#checks.objects.mayUseLog("SELECT")}`,
    );
    this.#isEligible = (await this.#interceptor.trail(false))?.[0] === String(this.#client.processID);
    if (!this.#isEligible) this.#pause();
  }

  #pause(): void {
    this.#isEligible = false;
    this.#isPrepared = false;
    this.#pausedUntilMs = this.#runtime.monotonicMs() + pauseMs;
  }
}
