/** Decides which tables get, keep or lose their triggers with `tables: "auto"`. */
import type { CatalogTable } from "../catalog-sql.ts";
import { ChangeLog } from "../change-log.ts";
import { obstacleOf } from "../coverage.ts";
import type { Database } from "../database.ts";
import type { Objects } from "../objects.ts";
import { isDenied, missingGrantsOf } from "../privileges.ts";
import { type Refusal, unwatchedBecause, unwatchedCauses } from "../refusals.ts";
import { type AutoTables, isExcepted, keyColumnsOf, type QualifiedName } from "../tables.ts";
import type { AutoProblems } from "./auto-problems.ts";
import { tempFileLimitsOf } from "./install.ts";
import { autoInstallSql, grantFunctionsSql, ownershipSql, retireSql } from "./install-sql.ts";
import type { Ban, Ledger } from "./ledger.ts";
import { outdatedSql } from "./plan-sql.ts";

/** The tables of one statement, which need triggers only if all can have them, or one table on which a result of `getOrSet` depends. */
export interface TableRequest {
  readonly sqlNames: readonly string[];
  readonly isInReads: boolean;
}

/** One transaction. */
interface Step {
  readonly table: string;
  readonly sql: string;
  readonly isRemoval?: boolean;
  onDone?(): void;
}

/** Each table adds about 0.2 ms to a check of the catalog. */
export const tablesMax = 500;
const delaysStandbys = ", when no standby has a long query on it";

export class AutoPlanner {
  readonly #objects: Objects;
  readonly #auto: AutoTables;
  readonly #problems: AutoProblems;
  /** The tables that the role may not alter. */
  readonly #denied = new Map<string, CatalogTable>();
  readonly #ledger: Ledger;
  /** Why the last plan that was asked for a table couldn't give it triggers, beyond what the ledger says. */
  readonly #refusals = new Map<string, Refusal>();
  /** The tables whose triggers were manual in the last plan, belonged to another role, or couldn't be dropped. */
  #kept: readonly string[] = [];
  #watched: readonly CatalogTable[] = [];
  /** The excepted tables that had triggers in the last plan. */
  #excepted: readonly CatalogTable[] = [];

  constructor(objects: Objects, auto: AutoTables, problems: AutoProblems, ledger: Ledger) {
    this.#ledger = ledger;
    this.#objects = objects;
    this.#auto = auto;
    this.#problems = problems;
  }

  /** The tables that are banned for their costs, unless `reads` or `install()` has brought their triggers back. */
  get banned(): string[] {
    return this.#ledger.removed.filter((table) => !this.#watched.some(({ name }) => name === table));
  }

  /** Why a table doesn't get triggers, however often its statements repeat. */
  refusalOf(table: QualifiedName): Refusal | undefined {
    const cause = this.#exclusionOf(table, false);
    if (cause !== undefined) return unwatchedBecause(cause, table.name);
    return this.#refusals.get(table.name);
  }

  /** The tables that should lose their triggers now: the excepted ones, and the first of `losing` that can. */
  removalsOf(losing: readonly string[]): [table: string, cause: Ban["cause"]][] {
    const ledger = this.#ledger;
    const mayRemove = (table: string): boolean => !this.#kept.includes(table) && !ledger.banOf(table);
    const excepted = this.#excepted.map(({ name }) => name).filter(mayRemove);
    if (excepted.length > 0) return excepted.map((table) => [table, "except"]);
    const worst = losing.find((table) => mayRemove(table) && !ledger.isNeeded(table));
    return worst === undefined || ledger.hasRecentRemoval ? [] : [[worst, "removed"]];
  }

  /** `isBehind`: another process has already installed triggers that this one has asked for. */
  async plan(
    database: Database,
    requests: readonly TableRequest[],
    losing: readonly string[],
  ): Promise<{ steps: Step[]; isBehind: boolean }> {
    const objects = this.#objects;
    const sqlNames = requests.flatMap((request) => request.sqlNames);
    const catalog = await new ChangeLog(database, objects, keyColumnsOf(sqlNames)).describe();
    // A ban commits with its removal, so this order never shows a table without either.
    await this.#ledger.read(database);
    const { own, manual, needs_drop, lacks_grants } = (await database.query(ownershipSql(objects)))!;
    const fixed = needs_drop !== "[]" && (await mayHaveStandby(database)) ? needs_drop! : "[]";
    const isIn = (oids: string, { members }: CatalogTable): boolean =>
      members.some((oid) => oids.includes(`"${oid}"`));
    const logged = catalog.filter(({ untracked, obstacle }) => untracked === null && obstacle === null);
    const excepted = logged.filter((table) => isExcepted(this.#auto, table));
    const watched = logged.filter((table) => !excepted.includes(table));
    for (const { name } of watched) this.#clear(name);
    for (const { name } of this.#excepted) this.#clear(name);
    this.#excepted = excepted;
    this.#watched = watched;
    for (const table of excepted)
      this.#problems.advice.set(
        table.name,
        `it is in except but has triggers: run ${callOf("uninstall", [table])}${delaysStandbys}`,
      );
    for (const table of watched.filter((each) => each.missing_column !== null && !isIn(own!, each)))
      this.#problems.warn(
        table.name,
        `Every write to ${table.name} invalidates all its results, because a watched column no longer exists: put ${callOf("installSql", [table])} into a migration`,
      );
    const wanted = new Set(requests.flatMap((request) => this.#tablesOf(request, catalog)));
    const missing = [...wanted].filter((table) => !watched.includes(table));
    const mayReplace = (table: CatalogTable): boolean => {
      if (!isIn(fixed, table)) return true;
      this.#problems.advice.set(
        table.name,
        `its triggers are outdated: run ${callOf("install", [table])}${delaysStandbys}`,
      );
      return false;
    };
    const added = await this.#allowed(
      database,
      this.#withinLimit(missing.filter(mayReplace), watched.length),
    );
    for (const table of missing)
      if (!added.includes(table)) this.#refusals.set(table.name, unwatchedBecause("hasAdvice", table.name));
    const outdated = await this.#outdated(
      database,
      watched.filter((table) => isIn(own!, table)),
    );
    this.#kept = logged
      .filter((table) => !isIn(own!, table) || isIn(manual!, table) || isIn(fixed, table))
      .map(({ name }) => name);
    const removals = this.removalsOf(losing.filter((table) => watched.some(({ name }) => name === table)));
    const steps: Step[] = [
      ...(lacks_grants === "t" ? [{ table: "the watched tables", sql: grantFunctionsSql(objects) }] : []),
      ...[...added, ...outdated.filter(mayReplace)].map((table) => ({
        table: table.name,
        sql: autoInstallSql(objects, table.name, database.target.user, !isIn(manual!, table)),
      })),
      ...removals.map(([table, cause]) => this.#removal(table, cause)),
    ];
    return { steps, isBehind: missing.length < wanted.size };
  }

  #removal(table: string, cause: Ban["cause"]): Step {
    const { sql, onDone } = this.#ledger.ban(table, cause);
    return {
      table,
      sql: retireSql(this.#objects, table) + sql,
      isRemoval: true,
      onDone,
    };
  }

  /** A ban doesn't apply to a table in `reads`, because the figures lack what `getOrSet` saves. */
  #exclusionOf(
    table: QualifiedName,
    isInReads: boolean,
  ): "except" | "exceptElsewhere" | "removed" | undefined {
    if (isExcepted(this.#auto, table)) return "except";
    if (this.#ledger.others.some((other) => isExcepted(other, table))) return "exceptElsewhere";
    return !isInReads && this.#ledger.banOf(table.name)?.cause === "removed" ? "removed" : undefined;
  }

  #tablesOf({ sqlNames, isInReads }: TableRequest, catalog: readonly CatalogTable[]): CatalogTable[] {
    const tables = sqlNames.map((name) => catalog.find(({ requested_as }) => requested_as.includes(name)));
    const obstacle = tables.map((table) => this.#obstacleOf(table, isInReads)).find(Boolean);
    for (const table of tables) {
      const lasting = table && obstacleOf(table);
      if (lasting !== undefined)
        this.#refusals.set(table!.name, { message: `${table!.name} ${lasting}`, refusal: "unsupported" });
      else if (table !== undefined) this.#refusals.delete(table.name);
    }
    const [name] = sqlNames as [string];
    if (isInReads && obstacle === undefined) this.#problems.clear(name);
    else if (isInReads)
      this.#problems.warn(name, `Results that depend on ${name} aren't cached, because it ${obstacle}`);
    return obstacle === undefined ? (tables as CatalogTable[]) : [];
  }

  #obstacleOf(table: CatalogTable | undefined, isInReads: boolean): string | undefined {
    if (table === undefined) return "doesn't exist: check its schema and letter case";
    const exclusion = this.#exclusionOf(table, isInReads);
    if (exclusion !== undefined) return unwatchedCauses[exclusion];
    if (/^(pg_|information_schema$)/.test(table.schema) || table.relation.startsWith("ringcache_"))
      return "is a system table";
    return table.has_row_security && !isInReads ? "has row-level security" : obstacleOf(table);
  }

  #withinLimit(tables: readonly CatalogTable[], watchedCount: number): CatalogTable[] {
    if (tables.length > 0 && watchedCount + tables.length > tablesMax)
      this.#problems.warn(
        "count",
        `tables: "auto" has reached its limit of ${tablesMax} tables: add the least useful ones to except`,
      );
    return tables.slice(0, Math.max(0, tablesMax - watchedCount));
  }

  /** Those of the tables that may get triggers. The others get advice. */
  async #allowed(database: Database, tables: CatalogTable[]): Promise<CatalogTable[]> {
    if (tables.length === 0) return [];
    const limits = await tempFileLimitsOf(database);
    if (limits === undefined) {
      this.#problems.clear("limit");
      return await this.#permitted(database, tables);
    }
    for (const table of tables)
      this.#problems.advice.set(
        table.name,
        `if its writes stay below temp_file_limit, run ${callOf("install", [table])}`,
      );
    this.#problems.warn(
      "limit",
      `No triggers are added automatically, because they could make a large write exceed temp_file_limit (${limits}): remove that limit, or run ${callOf("install", tables)}`,
    );
    return [];
  }

  /** Checks the privileges first, because each failed attempt would be an error in the server's log. */
  async #permitted(database: Database, tables: CatalogTable[]): Promise<CatalogTable[]> {
    const grantsOf = (some: readonly CatalogTable[]): Promise<string | undefined> =>
      missingGrantsOf(database, this.#objects, {
        sqlNames: [],
        altered: some.flatMap(({ members }) => members),
      });
    for (const { name } of tables) this.#clear(name);
    if ((await grantsOf(tables)) === undefined) return tables;
    for (const table of tables) {
      const grants = await grantsOf([table]);
      if (grants === undefined) continue;
      this.#denied.set(table.name, table);
      this.#problems.advice.set(table.name, `the role needs: ${grants}`);
    }
    const denied = [...this.#denied.values()];
    this.#problems.warn(
      "denied",
      `Some queries run without the cache, because the role may not add triggers. Put ${callOf("installSql", denied)} into a migration, or run this as an administrator: ${await grantsOf(denied)}`,
    );
    return tables.filter(({ name }) => !this.#denied.has(name));
  }

  /** The tables whose triggers predate a column, a key or a release. */
  async #outdated(database: Database, tables: readonly CatalogTable[]): Promise<CatalogTable[]> {
    if (tables.length === 0) return [];
    const sql = outdatedSql(this.#objects, [...keyColumnsOf(tables.map(({ name }) => name)).values()]);
    const names = JSON.parse((await database.query(sql))!.json!) as string[];
    return tables.filter(({ name }) => names.includes(name));
  }

  #clear(table: string): void {
    this.#refusals.delete(table);
    this.#problems.clear(table);
    if (this.#denied.delete(table) && this.#denied.size === 0) this.#problems.clear("denied");
  }
}

/** A standby may also read the archive, and Aurora's share the storage. Some services hide these views. */
function mayHaveStandby(database: Database): Promise<boolean> {
  const sql = `SELECT WHERE EXISTS (SELECT FROM pg_stat_replication) OR EXISTS (SELECT FROM pg_replication_slots)
    OR current_setting('archive_mode') <> 'off' OR to_regproc('aurora_version') IS NOT NULL`;
  return database.query(sql).then(Boolean, (error: unknown) => isDenied(error) || Promise.reject(error));
}

function callOf(method: string, tables: readonly CatalogTable[]): string {
  return `queries.${method}(${JSON.stringify(tables.map(({ name }) => name))})`;
}
