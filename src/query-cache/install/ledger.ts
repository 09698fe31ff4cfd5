/**
 * What the processes with `tables: "auto"` tell each other, in the database, because they may belong to different clusters. Each
 * keeps one row with `xid` 1 in the log, which no reader visits. A crash or the prune function of 0.8.0 deletes it until its next renewal.
 */
import { backoff } from "../../base/backoff.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Database } from "../database.ts";
import type { Objects } from "../objects.ts";
import { literal } from "../sql.ts";
import type { TableFigures } from "../statistics/savings.ts";
import type { TableName } from "../tables.ts";

/** A removal of a table's triggers. Until its pause has passed, they are neither added nor removed again. */
export interface Ban {
  /** By the database's clock, like all times here. */
  readonly at_ms: number;
  /** How many earlier removals it has followed. */
  readonly count: number;
  /** An `except` keeps triggers away by itself, so its ban only delays the next removal. */
  readonly cause: "removed" | "except";
}

export interface LedgerEntry {
  readonly except: readonly TableName[];
  /** The tables on which results of `getOrSet` depend. Tables are named with their schema. */
  readonly needed: readonly string[];
  /** The figures of the process's last window. */
  readonly figures: Readonly<Record<string, TableFigures>>;
}

interface Row extends LedgerEntry {
  readonly process: string;
  readonly at_ms: number;
  readonly bans: Readonly<Record<string, Ban>>;
}

/** Each process renews its row once per window. */
export const windowMs = 10_000;
/** A row outlasts a restart of its application, but its figures count only while they are renewed. */
const lifeMs = { row: 180_000, figures: 2.5 * windowMs };
const banMs = backoff({ firstMs: 60_000, maxMs: 86_400_000 });
/** A removal this long after a ban's end starts the count again. A table that never pays takes up to ten minutes to be asked for. */
const countLifeMs = 900_000;
const isLedgerSql = "xid = '1' AND head->>'format' = '1'";
const nowMsSql = "date_part('epoch', now()) * 1000";

export class Ledger {
  /** What the other processes had published at the last reading. */
  others: readonly LedgerEntry[] = [];
  own: LedgerEntry;
  readonly #objects: Objects;
  readonly #runtime: Runtime;
  readonly #process: string;
  /** The lead of the database's clock over the monotonic one. */
  #leadMs = 0;
  /** Every process renews all bans that it has read, so that they outlast the one that has made them. */
  readonly #bans = new Map<string, Ban>();

  constructor(objects: Objects, except: readonly TableName[], runtime: Runtime) {
    this.#objects = objects;
    this.#runtime = runtime;
    this.#process = runtime.randomBytes(8).toString("hex");
    this.own = { except, needed: [], figures: {} };
  }

  /** The table's ban, unless it has ended. */
  banOf(table: string): Ban | undefined {
    const ban = this.#bans.get(table);
    return ban !== undefined && endOf(ban) > this.#nowMs ? ban : undefined;
  }

  /** The tables that are banned for their costs. */
  get removed(): string[] {
    return [...this.#bans.keys()].filter((table) => this.banOf(table)?.cause === "removed");
  }

  /** Whether any process has removed triggers so recently that the figures don't show the effect yet. */
  get hasRecentRemoval(): boolean {
    return [...this.#bans.values()].some(({ at_ms }) => this.#nowMs - at_ms < windowMs);
  }

  isNeeded(table: string): boolean {
    return [this.own, ...this.others].some(({ needed }) => needed.includes(table));
  }

  async read(database: Database): Promise<void> {
    const json = `to_json(ARRAY(SELECT head FROM ${this.#objects.log} WHERE ${isLedgerSql}))`;
    const isReadable = await this.#mayUse(database, "SELECT");
    const reply = await database.query(
      `SET LOCAL enable_seqscan = off; SELECT ${nowMsSql} AS now_ms, ${isReadable ? json : "'[]'"} AS json`,
    );
    const rows = JSON.parse(reply!.json!) as Row[];
    const nowMs = Number(reply!.now_ms);
    this.#leadMs = nowMs - this.#runtime.monotonicMs();
    for (const [table, ban] of rows.flatMap(({ bans }) => Object.entries(bans)))
      if (ban.at_ms > (this.#bans.get(table)?.at_ms ?? 0)) this.#bans.set(table, ban);
    for (const [table, ban] of this.#bans) if (endOf(ban) + countLifeMs < nowMs) this.#bans.delete(table);
    this.others = rows
      .filter(({ process, at_ms }) => process !== this.#process && nowMs - at_ms < lifeMs.row)
      .map((row) => (nowMs - row.at_ms < lifeMs.figures ? row : { ...row, figures: {} }));
  }

  /** Writes nothing if this process has nothing to tell, or the log is missing. */
  async renew(database: Database): Promise<void> {
    const { except, needed, figures } = this.own;
    if (except.length + needed.length + Object.keys(figures).length + this.#bans.size === 0) return;
    if (await this.#mayUse(database, "INSERT")) await database.query(this.#writeSql(this.#bans));
  }

  /** The SQL that publishes a ban in the transaction of a removal, and what to call after its commit. */
  ban(table: string, cause: Ban["cause"]): { sql: string; onDone(): void } {
    const ban = { at_ms: this.#nowMs, count: (this.#bans.get(table)?.count ?? -1) + 1, cause };
    return {
      sql: this.#writeSql(new Map(this.#bans).set(table, ban)),
      onDone: () => void this.#bans.set(table, ban),
    };
  }

  /** Each failed statement would be an error in the server's log. */
  async #mayUse(database: Database, privilege: "SELECT" | "INSERT"): Promise<boolean> {
    return (await database.query(`SELECT WHERE ${this.#objects.mayUseLog(privilege)}`)) !== undefined;
  }

  get #nowMs(): number {
    return this.#runtime.monotonicMs() + this.#leadMs;
  }

  /** It waits only briefly for a row that a writer's transaction has pruned, because catch-ups use the same connection. */
  #writeSql(bans: ReadonlyMap<string, Ban>): string {
    const row = { format: 1, process: this.#process, ...this.own, bans: Object.fromEntries(bans) };
    return `SET LOCAL lock_timeout = 50; SET LOCAL enable_seqscan = off;
      DELETE FROM ${this.#objects.log} WHERE ${isLedgerSql}
        AND (head->>'process' = '${this.#process}' OR (head->>'at_ms')::float8 < ${nowMsSql} - ${lifeMs.row});
      INSERT INTO ${this.#objects.log} (xid, head) VALUES ('1', ${literal(JSON.stringify(row))}::jsonb || jsonb_build_object('at_ms', ${nowMsSql}))`;
  }
}

function endOf({ at_ms, count }: Ban): number {
  return at_ms + banMs(count);
}
