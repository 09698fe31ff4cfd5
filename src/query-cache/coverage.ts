/** Matches the option `tables` with the catalog: which reads can be cached, and with which tags. */
import type { RingcacheError } from "../base/errors.ts";
import { unrestorableTag } from "../engine/keyspace/reserved-tags.ts";
import type { CatalogColumn, CatalogTable } from "./catalog-sql.ts";
import { hashesOf, type Normalize, normalizerOf } from "./column-values.ts";
import type { Read } from "./reads.ts";
import { needsTriggers, notWatched, type Refusal, refusalError, withInstall } from "./refusals.ts";
import { isAuto, isExcepted, type TableChoice, type WatchedTable, watchedTableOf } from "./tables.ts";
import type { Tags } from "./tags.ts";

/** A reason why changes of a table, or only of one column, may be missed. Names are spelled as in `tables`. */
export interface Gap {
  readonly table: string;
  readonly column: string | undefined;
  readonly error: RingcacheError & Refusal;
  /** What fixes the problem: `install()`, a migration that creates the table or column, or other options. */
  readonly remedy: "install" | "migration" | "options";
}

export interface CoveredTable {
  /** The name in `tables`. */
  readonly key: string;
  readonly catalog: CatalogTable;
  /** The watched columns, by their names in `reads`. */
  readonly columns: Map<string, { readonly name: string; readonly normalize: Normalize }>;
}

const obstacles: Readonly<Record<NonNullable<CatalogTable["obstacle"]>, string>> = {
  view: "is a view: list the tables that it reads instead, or for a materialized view use cache.getOrSet with a ttl",
  foreign:
    "is or includes a foreign table, whose changes fire no trigger here: use the URL of the database that stores it",
  subscribed:
    "is the target of a logical subscription, which fires no statement triggers: query the publisher instead",
  replicated:
    "is in a database with a logical subscription of pglogical or a similar extension, which fires no statement triggers: query the publisher instead",
  child:
    "can be changed through a parent table: list the root of its hierarchy instead, which must be the only root",
  unsupported: "is not an ordinary or partitioned table: remove it from tables",
};

/** Completes a sentence that starts with the table's name. */
export function obstacleOf({ obstacle }: CatalogTable): string | undefined {
  return obstacle === null ? undefined : obstacles[obstacle];
}

/** An entry can have 64 tags. This limit leaves room for the tags from `defaults` and from the factory. */
const tagsMax = 54;

export class Coverage {
  readonly gaps: Gap[] = [];
  /** Problems that don't prevent caching. */
  readonly warnings: Refusal[] = [];
  /** The tables found after the first schema of the search path, which a new table in an earlier schema could shadow. */
  readonly shadowable: string[] = [];
  /** The watched tables that exist and are supported, by their names in a {@link Read}. */
  readonly tables = new Map<string, CoveredTable>();

  constructor(choice: TableChoice, catalog: readonly CatalogTable[]) {
    for (const [key, table, found] of tablesOf(choice, catalog)) {
      if (found === undefined)
        this.#addGap(
          {
            message: `the table ${table.sqlName} doesn't exist: check its schema and letter case, and that the role has USAGE on the schema. If a migration will create it, run install() after that`,
          },
          key,
          undefined,
          true,
        );
      else if (found.obstacle !== null) this.#addGap({ message: `${found.name} ${obstacleOf(found)}` }, key);
      else this.#addTable(key, table, found);
    }
  }

  gapIn(reads: readonly Read[]): Gap | undefined {
    for (const gap of this.gaps)
      if (reads.some(({ table, column }) => table === gap.table && column === (gap.column ?? column)))
        return gap;
    const table = reads.find((read) => !this.tables.has(read.table))?.table;
    if (table === undefined) return undefined;
    const error = refusalError("DATABASE_REFUSED", notWatched(table));
    return { table, column: undefined, error, remedy: "install" };
  }

  /** A result's tags. `reads` must have no gap. A table with unrecognized or too many values is tagged as read whole. */
  tagsOf(reads: readonly Read[], tags: Tags, ownTagCount: number): string[] {
    const all = [unrestorableTag, tags.everything, tags.definitions];
    const keys = new Set(reads.map(({ table }) => table));
    let reserved = ownTagCount + keys.size;
    for (const key of keys) {
      const table = this.tables.get(key)!;
      const ofTable = reads.filter((read) => read.table === key);
      const hashes = hashesIn(table, ofTable, tagsMax - all.length - reserved--);
      for (const tag of tags.ofRead(table.catalog.name, hashes)) all.push(tag);
    }
    return all;
  }

  #addTable(key: string, table: WatchedTable, found: CatalogTable): void {
    if (!table.hasSchema && !found.is_in_first_schema) this.shadowable.push(found.name);
    if (found.untracked !== null)
      this.#addGap(
        withInstall(`a trigger on ${found.untracked} is missing, outdated, disabled or not ENABLE ALWAYS`),
        key,
      );
    if (found.missing_column !== null)
      this.warnings.push(
        withInstall(
          `Every write to ${found.name} invalidates all its results, because its triggers watch the column "${found.missing_column}", which no longer exists`,
        ),
      );
    const columns: CoveredTable["columns"] = new Map();
    for (const [columnKey, name] of table.columns ?? loggedColumnsOf(found)) {
      const column = found.columns?.find((each) => each.name === name);
      const problem = problemOf(column, found);
      if (problem === undefined)
        columns.set(columnKey, { name, normalize: normalizerOf(column!.output, column!.labels)! });
      else
        this.#addGap(
          { ...problem, message: `the column "${name}" of ${found.name} ${problem.message}` },
          key,
          columnKey,
          column === undefined,
        );
    }
    this.tables.set(key, { key, catalog: found, columns });
  }

  #addGap(refusal: Refusal, table: string, column?: string, isMissing = false): void {
    const error = refusalError("DATABASE_REFUSED", refusal);
    const remedy = isMissing ? "migration" : needsTriggers(refusal) ? "install" : "options";
    this.gaps.push({ table, column, error, remedy });
  }
}

/** With `"auto"`, a table has its qualified name, and also its bare one if the search path finds it. */
function* tablesOf(
  choice: TableChoice,
  catalog: readonly CatalogTable[],
): Iterable<[key: string, WatchedTable, CatalogTable | undefined]> {
  if (!isAuto(choice))
    for (const [key, table] of choice)
      yield [key, table, catalog.find(({ requested_as }) => requested_as.includes(table.sqlName))];
  else
    for (const found of catalog.filter((each) => each.requested_as.length > 0 && !isExcepted(choice, each)))
      for (const name of new Set([found.name, ...found.requested_as])) {
        const table = watchedTableOf(name);
        yield [table.sqlName, table, found];
      }
}

function loggedColumnsOf(table: CatalogTable): [string, string][] {
  return (table.columns ?? [])
    .filter((column) => column.is_logged && problemOf(column, table) === undefined)
    .map(({ name }) => [name, name]);
}

/** Whether the table's triggers could log a column whose values are selective. */
export function isWorthWatching(column: CatalogColumn): boolean {
  return !/^(bool|enum)/.test(column.output) && whyUnwatchable(column) === undefined;
}

function problemOf(column: CatalogColumn | undefined, { untracked }: CatalogTable): Refusal | undefined {
  const message = column
    ? whyUnwatchable(column)
    : "doesn't exist: use its name in the database, with the same letter case";
  if (message !== undefined) return { message };
  return column!.is_logged || untracked !== null ? undefined : withInstall("is not watched by its triggers");
}

function whyUnwatchable(column: CatalogColumn): string | undefined {
  const remedy = "watch an integer, text, UUID, boolean or enum column, or read the whole table";
  if (normalizerOf(column.output, column.labels) === undefined)
    return `has the type ${column.type}, whose equal values can have different text: ${remedy}`;
  if (!column.is_deterministic) return `has a nondeterministic collation: ${remedy}`;
  return column.is_virtual
    ? "is virtual, so triggers can't read it: make it STORED, or read the whole table"
    : undefined;
}

function hashesIn(table: CoveredTable, reads: readonly Read[], countMax: number): string[] | undefined {
  const all = new Set<string>();
  for (const { column, value } of reads) {
    const watched = column === undefined ? undefined : table.columns.get(column);
    const hashes = watched && hashesOf(watched.name, value, watched.normalize);
    for (const hash of hashes ?? []) all.add(hash);
    if (hashes === undefined || all.size > countMax) return undefined;
  }
  return [...all];
}
