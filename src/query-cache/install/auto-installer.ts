/** The option `tables: "auto"`: installs, upgrades and removes triggers in the background, one table at a time. */
import { backoff } from "../../base/backoff.ts";
import { messageOf, type RingcacheError } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import { sqlStateOf } from "../../coordination/postgres/errors.ts";
import { Database } from "../database.ts";
import type { Objects } from "../objects.ts";
import type { QueryWarnings } from "../query-warnings.ts";
import type { Refusal } from "../refusals.ts";
import type { TableFigures } from "../statistics/savings.ts";
import type { AutoTables, QualifiedName } from "../tables.ts";
import { AutoPlanner, type TableRequest, tablesMax } from "./auto-planner.ts";
import { AutoProblems } from "./auto-problems.ts";
import { autoGuardSql, runInstallation } from "./backups.ts";
import { Ledger, windowMs } from "./ledger.ts";
import { LosingTables } from "./losing-tables.ts";
import { RequestPauses } from "./request-pauses.ts";

export interface InstallerParts {
  readonly objects: Objects;
  readonly warnings: QueryWarnings;
  /** The connection of the catch-ups. */
  readonly database: Database;
  /** The figures since the last call, and the tables on which results of `getOrSet` depend. */
  takeWindow(): { figures: Record<string, TableFigures>; needed: string[] };
  /** Makes all processes use the new triggers. */
  sync(): Promise<void>;
}

/** Each run makes all processes check the catalog, so this delay collects the tables of a whole web request. */
const delayMs = 200;
const retryMs = backoff({ firstMs: 500, maxMs: 30_000 });
/** From this many failed runs, a table gets advice. */
const quietFailures = 3;
const timeoutMs = 30_000;
/** The SQLSTATE with which {@link autoGuardSql} fails. */
const objectInUse = "55006";

export class AutoInstaller {
  readonly problems: AutoProblems;
  readonly #parts: InstallerParts;
  readonly #runtime: Runtime;
  readonly #planner: AutoPlanner;
  readonly #pauses: RequestPauses;
  readonly #ledger: Ledger;
  readonly #losing = new LosingTables();
  #reviewTimer: Timer;
  #requests = new Map<string, TableRequest>();
  #fingerprint: string | undefined;
  /** Set from scheduling until the end of a run. */
  #timer: Timer | undefined;
  #database: Database | undefined;
  #isDue = false;
  #isClosed = false;
  #failures = 0;
  /** The tables whose advice says that they wait for a dump or restore. */
  readonly #postponed = new Set<string>();

  constructor(parts: InstallerParts, auto: AutoTables, runtime: Runtime) {
    this.problems = new AutoProblems(parts.warnings);
    this.#parts = parts;
    this.#runtime = runtime;
    this.#pauses = new RequestPauses(runtime);
    this.#ledger = new Ledger(parts.objects, auto.except, runtime);
    this.#planner = new AutoPlanner(parts.objects, auto, this.problems, this.#ledger);
    this.#reviewTimer = runtime.after(windowMs, () => void this.review());
  }

  /** By table name. */
  get advice(): Map<string, string> {
    const removed =
      "it has lost its triggers for a while, because they cost more than they saved: to end the retries, add it to except";
    return new Map([
      ...this.#planner.banned.map((table) => [table, removed] as const),
      ...this.problems.advice,
    ]);
  }

  refusalOf(table: QualifiedName): Refusal | undefined {
    return this.#planner.refusalOf(table);
  }

  /** Ends a window: publishes its figures, and removes triggers that don't pay. Never rejects. */
  async review(): Promise<void> {
    const ledger = this.#ledger;
    const losing = this.#losing;
    const { database } = this.#parts;
    const { figures, needed } = this.#parts.takeWindow();
    const mayLose = losing.addWindow(figures);
    ledger.own = { ...ledger.own, needed, figures: losing.own };
    try {
      await ledger.renew(database);
      if (mayLose) await ledger.read(database);
      losing.judge(ledger.others.map((other) => other.figures));
      if (this.#planner.removalsOf(losing.tables).length > 0) this.#schedule(0);
    } catch {
      // The catch-ups report an outage.
      losing.reset();
    }
    this.#reviewTimer.cancel();
    if (!this.#isClosed) this.#reviewTimer = this.#runtime.after(windowMs, () => void this.review());
  }

  requestForStatement(sqlNames: readonly string[]): void {
    this.#request({ sqlNames, isInReads: false });
  }

  requestForFactory(sqlName: string): void {
    const key = sqlName + this.#fingerprint;
    if (this.#pauses.has(key)) return;
    this.#pauses.start(key);
    this.#request({ sqlNames: [sqlName], isInReads: true });
  }

  /** Call it with each check of the catalog, because a migration may have outdated a trigger. */
  follow(fingerprint: string): void {
    if (fingerprint !== this.#fingerprint) this.#schedule(delayMs);
    this.#fingerprint = fingerprint;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#reviewTimer.cancel();
    void this.#database?.close();
  }

  #request(request: TableRequest): void {
    if (this.#requests.size < tablesMax) this.#requests.set(JSON.stringify(request), request);
    this.#schedule(delayMs);
  }

  #schedule(afterMs: number): void {
    this.#isDue = true;
    if (!this.#isClosed) this.#timer ??= this.#runtime.after(afterMs, () => void this.#run());
  }

  async #run(): Promise<void> {
    const requests = this.#requests;
    this.#requests = new Map();
    this.#isDue = false;
    this.#database = new Database(
      this.#parts.database.target,
      this.#runtime,
      timeoutMs,
      this.#parts.database,
    );
    const isDone = await this.#attempt(this.#database, [...requests.values()]);
    await this.#database.close();
    this.#timer = undefined;
    if (!isDone) this.#requests = new Map([...requests, ...this.#requests]);
    if (this.#isDue || !isDone) this.#schedule(this.#isDue ? delayMs : retryMs(this.#failures));
    this.#failures = isDone ? 0 : this.#failures + 1;
  }

  /** A name that the role can't resolve fails the whole plan, so each request is then tried alone. */
  async #attempt(database: Database, requests: readonly TableRequest[]): Promise<boolean> {
    try {
      return await this.#execute(database, requests);
    } catch (error) {
      if (isPostponed(error) && this.#failures >= quietFailures)
        for (const table of requests.flatMap(({ sqlNames }) => sqlNames)) {
          this.#postponed.add(table);
          this.problems.advice.set(table, `it has no triggers yet: ${messageOf(error)}`);
        }
      if (isTransient(error as RingcacheError)) return false;
      let isDone = true;
      if (requests.length <= 1)
        this.problems.warn(requests[0]?.sqlNames[0] ?? "", `A table can't be watched: ${messageOf(error)}`);
      else for (const request of requests) isDone = (await this.#attempt(database, [request])) && isDone;
      return isDone;
    }
  }

  /** Resolves with false if a step must be retried, as when its table is locked or another process is installing. */
  async #execute(database: Database, requests: readonly TableRequest[]): Promise<boolean> {
    const { objects, warnings } = this.#parts;
    // A plan that is made during a restore would warn of privileges and tables that are about to return.
    await database.query(autoGuardSql(objects, true));
    for (const table of this.#postponed) this.problems.advice.delete(table);
    this.#postponed.clear();
    const { steps, isBehind } = await this.#planner.plan(database, requests, this.#losing.tables);
    let isDone = true;
    let hasChanged = false;
    for (const { table, sql, isRemoval, onDone } of steps) {
      try {
        const guarded = `SET LOCAL lock_timeout = 1; ${sql}${autoGuardSql(objects, false)}`;
        await runInstallation(database, objects, warnings, guarded);
        onDone?.();
        this.problems.clear(table);
        hasChanged = true;
      } catch (error) {
        if (isPostponed(error)) throw error;
        const problem = `the triggers of ${table} can't be changed: ${messageOf(error)}`;
        if (isTransient(error as RingcacheError)) isDone = false;
        else this.problems.warn(table, `Some queries may run without the cache, because ${problem}`);
        if (this.#failures >= quietFailures)
          this.problems.advice.set(
            table,
            `run queries.${isRemoval ? "uninstall" : "install"}(${JSON.stringify([table])}), which waits for its lock. So far, ${problem}`,
          );
      }
    }
    this.problems.clear("");
    // Another application may be about to add the triggers that `except` forbids.
    await this.#ledger.renew(database).catch(() => {});
    if (hasChanged || isBehind) await this.#parts.sync().catch(() => {});
    return isDone;
  }
}

function isPostponed(error: unknown): boolean {
  return sqlStateOf((error as Error).cause) === objectInUse;
}

/** Whether an error is from an outage, a lock, concurrent DDL, or a dump or restore. */
function isTransient({ code, cause }: RingcacheError): boolean {
  return (
    code !== undefined && /^(08|23505|3F|40|42703|42P01|53|55006|55P03|57|XX000|$)/.test(sqlStateOf(cause))
  );
}
