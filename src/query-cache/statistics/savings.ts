/** Estimates the time that an attached driver avoids and costs, in total and by table. */
import { costMsOf, type QueryCacheStatus, type TableStatus } from "../../telemetry/metrics/query-metrics.ts";
import type { CatalogTable } from "../catalog-sql.ts";
import type { LogReading } from "../change-log.ts";
import type { Cursor } from "../cursor.ts";
import { FastTime } from "./fast-time.ts";

/** Work that can't be timed from here: a statement's trigger, storing a result, the hooks, a lookup's turn, and a write's check. */
const estimatedMs = { trigger: 0.15, store: 0.1, hooks: 0.01, turn: 0.02, check: 0.05 };
/** A longer wait is for a node that is joining, or an outage. */
const signalMsMax = 10;
const rowsMax = 200;
/** Advice waits for this many writes or invalidations, so that a start or a single edit causes none. */
const evidenceMin = 10;
/** Advice for the whole cache waits until its warm-up has had time to pay off. */
const statementsMin = 5_000;

/** What one table has gained and lost in one process. `cost_ms` omits the triggers, because every process counts the same `writes`. */
export interface TableFigures {
  readonly avoided_ms: number;
  readonly cost_ms: number;
  readonly writes: number;
}

export function triggerMsOf(writes: number): number {
  return writes * estimatedMs.trigger;
}

class Account {
  hits = 0;
  writes = 0;
  /** These four are times of fast runs, so that a busy event loop inflates neither side. */
  avoidedMs = 0;
  interceptionMs = 0;
  signalMs = 0;
  catchUpMs = 0;
  /** The terms of `net_saved_ms`, whose waits are as long as they took. */
  savedMs = 0;
  missMs = 0;
  waitMs = 0;
  /** The invalidated misses that watching a column might have avoided. */
  readonly missesByColumn = new Map<string, number>();
  /** The figures at the end of the last window. */
  taken: TableFigures = { avoided_ms: 0, cost_ms: 0, writes: 0 };

  get ownCostMs(): number {
    return this.interceptionMs + this.signalMs + this.catchUpMs;
  }

  get netMs(): number {
    return this.savedMs - this.missMs - triggerMsOf(this.writes) - this.waitMs;
  }
}

/** Words the advice, which depends on the option `tables`. */
export interface Advisor {
  /** Advice that doesn't depend on the figures, by table. */
  readonly problems: ReadonlyMap<string, string>;
  readonly toDetach: string | undefined;
  toUnwatch(table: string): string | undefined;
  toWatch(table: string, column: string): string;
}

/** The time of a lookup: all of it, and the part that wasn't spent waiting. */
export interface LookupTime {
  readonly totalMs: number;
  readonly ownMs: number;
}

/** A table's account has the whole time of each statement that reads it, because none of them would be cached without it. */
export class Savings {
  calls = 0;
  readonly #total = new Account();
  readonly #accounts = new Map<string, Account>();
  readonly #signalTime = new FastTime();
  #reading: LogReading | undefined;
  #countedFrom: Cursor | undefined;
  /** The statements in the last reading, by table. */
  #lastWrites = new Map<string, number>();

  get hits(): number {
    return this.#total.hits;
  }

  recordCall(interceptionMs: number): void {
    this.calls++;
    this.#total.interceptionMs += interceptionMs + estimatedMs.hooks;
  }

  recordHit(tables: readonly string[], statementMs: number, { totalMs, ownMs }: LookupTime): void {
    this.#forEach(tables, (account) => {
      account.hits++;
      account.avoidedMs += statementMs;
      account.interceptionMs += ownMs + estimatedMs.turn;
      if (statementMs > totalMs) account.savedMs += statementMs - totalMs;
      else account.missMs += totalMs - statementMs;
    });
  }

  recordMiss(tables: readonly string[], { totalMs, ownMs }: LookupTime, isStored: boolean): void {
    const storeMs = isStored ? estimatedMs.store : 0;
    this.#forEach(tables, (account) => {
      account.missMs += totalMs + storeMs;
      account.interceptionMs += ownMs + estimatedMs.turn + storeMs;
    });
  }

  /** `unwatched` are the columns by which the invalidated result selects rows, but that the table's triggers don't log. */
  recordInvalidation(table: string, unwatched: readonly string[]): void {
    const { missesByColumn } = this.#accountOf(table);
    for (const column of unwatched) missesByColumn.set(column, (missesByColumn.get(column) ?? 0) + 1);
  }

  /** Divides a commit's wait among those of its targets that have triggers. Their names have no schema. */
  recordWait(targets: readonly string[], waitMs: number): void {
    const tables =
      this.#reading?.tables.filter(
        ({ relation, requested_as }) => requested_as.length > 0 && targets.includes(relation),
      ) ?? [];
    const signalMs = this.#signalTime.record(Math.min(waitMs, signalMsMax));
    this.#forEach(
      tables.map(({ name }) => name),
      (account) => {
        const share = account === this.#total ? 1 : 1 / tables.length;
        account.waitMs += share * waitMs;
        account.signalMs += share * signalMs;
      },
    );
  }

  /** With `isForWrites`, the cost is divided among the tables whose writes the last reading has found. */
  recordCatchUp(costMs: number, isForWrites: boolean): void {
    this.#total.catchUpMs += costMs;
    if (!isForWrites) return;
    const all = [...this.#lastWrites.values()].reduce((sum, writes) => sum + writes, 0);
    for (const [table, writes] of this.#lastWrites)
      this.#accountOf(table).catchUpMs += (costMs * writes) / all;
  }

  recordCheck(): void {
    this.recordCatchUp(estimatedMs.check, false);
  }

  /** Counts the writes since `cursor`, unless an overlapping catch-up has done so. */
  recordReading(reading: LogReading, cursor: Cursor | undefined): void {
    if (reading.tables !== this.#reading?.tables) this.#forgetOutdated(reading.tables);
    this.#reading = reading;
    this.#lastWrites.clear();
    if (reading.changes.length === 0 || cursor === this.#countedFrom) return;
    this.#countedFrom = cursor;
    for (const { relation, statements } of reading.changes) {
      const table = reading.tables.find(
        ({ members, requested_as }) => requested_as.length > 0 && members.includes(relation),
      )?.name;
      if (table === undefined) continue;
      this.#forEach([table], (account) => (account.writes += statements));
      this.#lastWrites.set(table, (this.#lastWrites.get(table) ?? 0) + statements);
    }
  }

  /** The figures of the tables that have been used since the last call. */
  takeWindow(): Record<string, TableFigures> {
    const figures: Record<string, TableFigures> = {};
    for (const [table, account] of this.#accounts) {
      const { taken, avoidedMs, ownCostMs, writes } = account;
      if (ownCostMs === taken.cost_ms && writes === taken.writes) continue;
      account.taken = { avoided_ms: avoidedMs, cost_ms: ownCostMs, writes };
      figures[table] = {
        avoided_ms: rounded(avoidedMs - taken.avoided_ms),
        cost_ms: rounded(ownCostMs - taken.cost_ms),
        writes: writes - taken.writes,
      };
    }
    return figures;
  }

  status(watched: Iterable<string>, advisor: Advisor): Partial<QueryCacheStatus> {
    const { calls, hits } = this;
    const total = this.#total;
    const names = new Set([...watched, ...this.#accounts.keys(), ...advisor.problems.keys()]);
    const rows = Array.from(names, (name) => rowOf(name, this.#accounts.get(name) ?? new Account(), advisor));
    const trigger_ms = rounded(triggerMsOf(total.writes));
    const costs = {
      interception_ms: rounded(total.interceptionMs),
      trigger_ms,
      signal_ms: rounded(total.signalMs),
      catch_up_ms: rounded(total.catchUpMs),
    };
    const advice = calls >= statementsMin && costMsOf(costs) > total.avoidedMs ? advisor.toDetach : undefined;
    return {
      hit_rate: calls && hits / calls,
      net_saved_ms: rounded(total.netMs),
      avoided: { statements: hits, database_ms: rounded(total.avoidedMs) },
      costs,
      ...(advice !== undefined && { advice }),
      time: {
        saved_ms: rounded(total.savedMs),
        miss_ms: rounded(total.missMs),
        trigger_ms,
        wait_ms: rounded(total.waitMs),
      },
      attached: { calls, hits },
      tables: rows
        .sort(
          (a, b) => Number("advice" in b) - Number("advice" in a) || b.hits + b.writes - a.hits - a.writes,
        )
        .slice(0, rowsMax),
    };
  }

  /** Forgets the tables that have lost their triggers, and the columns that are now watched. */
  #forgetOutdated(tables: readonly CatalogTable[]): void {
    for (const [name, { missesByColumn }] of this.#accounts) {
      const table = tables.find((each) => each.name === name);
      if (table === undefined) this.#accounts.delete(name);
      for (const column of table?.columns ?? []) if (column.is_logged) missesByColumn.delete(column.name);
    }
  }

  /** Updates the total, and each table's account. */
  #forEach(tables: readonly string[], update: (account: Account) => void): void {
    update(this.#total);
    for (const table of tables) update(this.#accountOf(table));
  }

  #accountOf(table: string): Account {
    return this.#accounts.get(table) ?? this.#accounts.set(table, new Account()).get(table)!;
  }
}

function rowOf(table: string, account: Account, advisor: Advisor): TableStatus {
  const { hits, writes, avoidedMs, ownCostMs, netMs } = account;
  const advice = advisor.problems.get(table) ?? adviceOf(table, account, advisor);
  return {
    table,
    hits,
    writes,
    avoided_ms: rounded(avoidedMs),
    cost_ms: rounded(ownCostMs + triggerMsOf(writes)),
    net_saved_ms: rounded(netMs),
    trigger_ms: rounded(triggerMsOf(writes)),
    ...(advice !== undefined && { advice }),
  };
}

function adviceOf(table: string, account: Account, advisor: Advisor): string | undefined {
  const { hits, writes, avoidedMs, ownCostMs, missesByColumn } = account;
  const [column, misses = 0] = [...missesByColumn].sort(([, a], [, b]) => b - a)[0] ?? [];
  if (misses >= Math.max(evidenceMin, hits / 20)) return advisor.toWatch(table, column!);
  const isLosing = writes >= evidenceMin && ownCostMs + triggerMsOf(writes) > avoidedMs;
  return isLosing ? advisor.toUnwatch(table) : undefined;
}

export function rounded(durationMs: number): number {
  return Math.round(durationMs * 10) / 10 || 0;
}
