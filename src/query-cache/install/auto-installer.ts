/** The option `tables: "auto"`: installs, upgrades and removes triggers in the background, one table at a time. */
import type { RingcacheError } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import { sqlStateOf } from "../../coordination/postgres/errors.ts";
import type { PostgresTarget } from "../../coordination/postgres/url.ts";
import { Database } from "../database.ts";
import type { Objects } from "../objects.ts";
import type { QueryWarnings } from "../query-warnings.ts";
import type { AutoTables } from "../tables.ts";
import { AutoPlanner, type TableRequest, tablesMax } from "./auto-planner.ts";
import { AutoProblems } from "./auto-problems.ts";
import { RequestPauses } from "./request-pauses.ts";

export interface InstallerParts {
  readonly target: PostgresTarget;
  readonly objects: Objects;
  readonly warnings: QueryWarnings;
  /** Makes all processes use the new triggers. */
  sync(): Promise<void>;
}

/** Each installation drops the results of `attach`, so the first delay collects the tables of a whole web request. */
const delayMs = { first: 200, retryMin: 500, retryMax: 30_000 };
const timeoutMs = 30_000;

export class AutoInstaller {
  readonly problems: AutoProblems;
  readonly #parts: InstallerParts;
  readonly #runtime: Runtime;
  readonly #planner: AutoPlanner;
  readonly #pauses: RequestPauses;
  #requests = new Map<string, TableRequest>();
  #fingerprint: string | undefined;
  /** Set from scheduling until the end of a run. */
  #timer: Timer | undefined;
  #database: Database | undefined;
  #isDue = false;
  #isClosed = false;
  #retryMs = delayMs.retryMin;

  constructor(parts: InstallerParts, auto: AutoTables, runtime: Runtime) {
    this.problems = new AutoProblems(parts.warnings);
    this.#parts = parts;
    this.#runtime = runtime;
    this.#pauses = new RequestPauses(runtime);
    this.#planner = new AutoPlanner(parts.objects, auto, this.problems);
  }

  requestForStatement(sqlNames: readonly string[]): void {
    this.#request({ sqlNames, isInReads: false });
  }

  requestForReads(sqlName: string): void {
    const key = sqlName + this.#fingerprint;
    if (this.#pauses.has(key)) return;
    this.#pauses.start(key);
    this.#request({ sqlNames: [sqlName], isInReads: true });
  }

  /** Call it with each check of the catalog, because a migration may have outdated a trigger. */
  follow(fingerprint: string): void {
    if (fingerprint !== this.#fingerprint) this.#schedule(delayMs.first);
    this.#fingerprint = fingerprint;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    void this.#database?.close();
  }

  #request(request: TableRequest): void {
    if (this.#requests.size < tablesMax) this.#requests.set(JSON.stringify(request), request);
    this.#schedule(delayMs.first);
  }

  #schedule(afterMs: number): void {
    this.#isDue = true;
    if (!this.#isClosed) this.#timer ??= this.#runtime.after(afterMs, () => void this.#run());
  }

  async #run(): Promise<void> {
    const requests = this.#requests;
    [this.#requests, this.#isDue] = [new Map(), false];
    this.#database = new Database(this.#parts.target, this.#runtime, timeoutMs);
    const isDone = await this.#execute(this.#database, [...requests.values()]).catch((error) =>
      this.#isPermanent(error, "Tables can't be watched"),
    );
    await this.#database.close();
    this.#timer = undefined;
    if (!isDone) this.#requests = new Map([...requests, ...this.#requests]);
    if (this.#isDue || !isDone) this.#schedule(this.#isDue ? delayMs.first : this.#retryMs);
    this.#retryMs = isDone ? delayMs.retryMin : Math.min(2 * this.#retryMs, delayMs.retryMax);
  }

  /** Resolves with false if a step must be retried, as when its table is locked or another process is installing. */
  async #execute(database: Database, requests: readonly TableRequest[]): Promise<boolean> {
    const { steps, isBehind } = await this.#planner.plan(database, requests);
    let [isDone, hasChanged] = [true, false];
    for (const { table, sql, onDone } of steps) {
      try {
        await database.query(`SET LOCAL lock_timeout = 1; ${sql}`);
        onDone?.();
        this.problems.clear(table);
        hasChanged = true;
      } catch (error) {
        if (!this.#isPermanent(error as RingcacheError, `The triggers of ${table} can't be changed`, table))
          isDone = false;
      }
    }
    if (hasChanged || isBehind) await this.#parts.sync().catch(() => {});
    return isDone;
  }

  /** Reports an error unless it is from an outage, a lock or concurrent DDL. */
  #isPermanent({ code, cause, message }: RingcacheError, subject: string, key = ""): boolean {
    if (
      code !== undefined &&
      /^(08|23505|25006|3F|40|42703|42P01|53|55P03|57|XX000|$)/.test(sqlStateOf(cause))
    )
      return false;
    this.problems.warn(key, `${subject}: ${message}`);
    return true;
  }
}
