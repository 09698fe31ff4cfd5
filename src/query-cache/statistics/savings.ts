/** Estimates the time that an attached driver saves and costs, in total and by table. */
import type { QueryCacheStatus, TableStatus } from "../../telemetry/metrics/query-metrics.ts";
import type { CatalogTable } from "../catalog-sql.ts";
import type { LogReading } from "../change-log.ts";
import type { Cursor } from "../cursor.ts";

/** Work that can't be timed from here: the trigger of one statement, and checking and storing one result. */
const estimatedMs = { trigger: 0.15, store: 0.1 };
const rowsMax = 200;
/** Advice waits for this many writes or invalidations, so that a start or a single edit causes none. */
const evidenceMin = 10;

class Account {
  hits = 0;
  writes = 0;
  savedMs = 0;
  missMs = 0;
  waitMs = 0;
  /** The invalidated misses that watching a column might have avoided. */
  readonly missesByColumn = new Map<string, number>();

  get triggerMs(): number {
    return this.writes * estimatedMs.trigger;
  }

  get netMs(): number {
    return this.savedMs - this.missMs - this.triggerMs - this.waitMs;
  }
}

/** Words the advice, which depends on the option `tables`. */
export interface Advisor {
  /** Advice that doesn't depend on the figures, by table. */
  readonly problems: ReadonlyMap<string, string>;
  toUnwatch(table: string): string | undefined;
  toWatch(table: string, column: string): string;
}

/** A table's account has the whole time of each statement that reads it, because none of them would be cached without it. */
export class Savings {
  readonly #total = new Account();
  readonly #accounts = new Map<string, Account>();
  #reading: LogReading | undefined;
  #countedFrom: Cursor | undefined;

  get hits(): number {
    return this.#total.hits;
  }

  recordHit(tables: readonly string[], savedMs: number): void {
    for (const account of this.#accountsOf(tables)) {
      account.hits++;
      if (savedMs > 0) account.savedMs += savedMs;
      else account.missMs -= savedMs;
    }
  }

  recordMiss(tables: readonly string[], delayMs: number, isStored: boolean): void {
    for (const account of this.#accountsOf(tables))
      account.missMs += delayMs + (isStored ? estimatedMs.store : 0);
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
    this.#total.waitMs += waitMs;
    for (const { name } of tables) this.#accountOf(name).waitMs += waitMs / tables.length;
  }

  /** Counts the writes since `cursor`, unless an overlapping catch-up has done so. */
  recordReading(reading: LogReading, cursor: Cursor | undefined): void {
    if (reading.tables !== this.#reading?.tables) this.#forgetOutdated(reading.tables);
    this.#reading = reading;
    if (reading.changes.length === 0 || cursor === this.#countedFrom) return;
    this.#countedFrom = cursor;
    for (const { relation, statements } of reading.changes) {
      const table = reading.tables.find(
        ({ members, requested_as }) => requested_as.length > 0 && members.includes(relation),
      );
      if (table !== undefined)
        for (const account of this.#accountsOf([table.name])) account.writes += statements;
    }
  }

  status(
    watched: Iterable<string>,
    advisor: Advisor,
  ): Required<Pick<QueryCacheStatus, "net_saved_ms" | "time" | "tables">> {
    const { netMs, savedMs, missMs, triggerMs, waitMs } = this.#total;
    const names = new Set([...watched, ...this.#accounts.keys(), ...advisor.problems.keys()]);
    const rows = Array.from(names, (name) => rowOf(name, this.#accounts.get(name) ?? new Account(), advisor));
    return {
      net_saved_ms: rounded(netMs),
      time: {
        saved_ms: rounded(savedMs),
        miss_ms: rounded(missMs),
        trigger_ms: rounded(triggerMs),
        wait_ms: rounded(waitMs),
      },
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

  #accountsOf(tables: readonly string[]): Account[] {
    return [this.#total, ...tables.map((name) => this.#accountOf(name))];
  }

  #accountOf(table: string): Account {
    if (!this.#accounts.has(table)) this.#accounts.set(table, new Account());
    return this.#accounts.get(table)!;
  }
}

function rowOf(table: string, account: Account, advisor: Advisor): TableStatus {
  const { hits, writes, netMs, triggerMs } = account;
  const advice = advisor.problems.get(table) ?? adviceOf(table, account, advisor);
  const times = { net_saved_ms: rounded(netMs), trigger_ms: rounded(triggerMs) };
  return { table, hits, writes, ...times, ...(advice !== undefined && { advice }) };
}

function adviceOf(table: string, account: Account, advisor: Advisor): string | undefined {
  const { hits, writes, netMs, missesByColumn } = account;
  const [column, misses = 0] = [...missesByColumn].sort(([, a], [, b]) => b - a)[0] ?? [];
  if (misses >= Math.max(evidenceMin, hits / 20)) return advisor.toWatch(table, column!);
  return writes >= evidenceMin && netMs < 0 ? advisor.toUnwatch(table) : undefined;
}

export function rounded(durationMs: number): number {
  return Math.round(durationMs * 10) / 10 || 0;
}
