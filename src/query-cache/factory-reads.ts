/** Completes the `reads` of running factories with those of nested calls, and with the tables of the statements that `attach` sees. */
import type { CatalogTable } from "./catalog-sql.ts";
import type { Coverage } from "./coverage.ts";
import type { QueryWarnings } from "./query-warnings.ts";
import type { Read } from "./reads.ts";
import { isNamedBy, type TableName } from "./tables.ts";

/** What a running factory has read so far. */
export class Seen {
  readonly nestedReads: Read[] = [];
  /** The tags that nested hits have beyond those of their `reads`. */
  readonly nestedTags = new Set<string>();
  /** The relations in its statements, by SQL name. */
  readonly relations = new Map<string, TableName>();
}

const omissionsMax = 100;

export class FactoryReads {
  /** By the factory's context. */
  readonly running = new Map<object, Seen>();
  readonly #warnings: QueryWarnings;
  /** Whether each omission has repeated. A batching ORM can run another caller's statement in a factory once. */
  readonly #omissions = new Map<string, boolean>();

  constructor(warnings: QueryWarnings) {
    this.#warnings = warnings;
  }

  get warnings(): string[] {
    return [...this.#omissions].flatMap(([problem, hasRepeated]) => (hasRepeated ? [problem] : []));
  }

  /** The records of those `loads` that are factories of this query cache. */
  of(loads: readonly object[]): Seen[] {
    return loads.flatMap((load) => this.running.get(load) ?? []);
  }

  /** All that a finished factory is known to have read, and the SQL names of its relations that aren't watched. */
  complete(given: readonly Read[], seen: Seen, coverage: Coverage): { reads: Read[]; unwatched: string[] } {
    const reads = given.concat(seen.nestedReads);
    const named = new Set(reads.flatMap(({ table }) => coverage.tables.get(table)?.catalog ?? []));
    const unwatched: string[] = [];
    for (const [sqlName, name] of seen.relations) {
      if ([...named].some((table) => isNamedBy(table, name))) continue;
      const found = [...coverage.tables.values()].filter(({ catalog }) => isNamedBy(catalog, name));
      if (found.length === 0) unwatched.push(sqlName);
      for (const { key, catalog } of found) {
        if (!named.has(catalog)) this.#report(catalog, given, coverage);
        named.add(catalog);
        reads.push({ table: key, column: undefined, value: null });
      }
    }
    return { reads, unwatched };
  }

  #report(table: CatalogTable, given: readonly Read[], coverage: Coverage): void {
    const names = new Set(given.map((read) => coverage.tables.get(read.table)!.catalog.name));
    const problem = `A getOrSet factory has read ${table.name}, but its reads name only ${[...names].join(", ")}: add that table`;
    const hasRepeated = this.#omissions.has(problem);
    if (hasRepeated || this.#omissions.size < omissionsMax) this.#omissions.set(problem, hasRepeated);
    if (hasRepeated) this.#warnings.degraded(problem);
  }
}
