/** Completes the `reads` of running factories with those of nested calls, and with the tables of the statements that `attach` sees. */

import type { CatalogTable } from "./catalog-sql.ts";
import type { Coverage } from "./coverage.ts";
import type { CatchUpState } from "./follower.ts";
import type { QueryWarnings } from "./query-warnings.ts";
import type { Read } from "./reads.ts";
import { notWatched, otherServer, type Refusal, unwatchedBecause } from "./refusals.ts";
import type { Relation, Resolved } from "./relations.ts";
import { identifier } from "./sql.ts";
import { watchedTableOf } from "./tables.ts";

/** What a running factory has read so far. */
export class Seen {
  readonly nestedReads: Read[] = [];
  /** The tags that nested hits have beyond those of their `reads`. */
  readonly nestedTags = new Set<string>();
  /** The tables of its statements, by OID. */
  readonly tables = new Map<string, Relation>();
  /** Where its statements have run. */
  readonly origins = new Set<string>();
  /** Why one of its statements may have returned what other callers must not get. */
  refusal: Refusal | undefined;
  readonly #reads: readonly Read[];

  constructor(reads: readonly Read[]) {
    this.#reads = reads;
  }

  /** The SQL names of the tables that its `reads`, or those of a nested call, name without a schema. */
  get bareNames(): string[] {
    const tables = Array.from(
      new Set(this.#reads.concat(this.nestedReads).map(({ table }) => table)),
      (name) => watchedTableOf(name),
    );
    return tables.flatMap(({ sqlName, hasSchema }) => (hasSchema ? [] : [sqlName]));
  }

  add({ origin, relations }: Resolved): void {
    this.origins.add(origin);
    for (const relation of relations) {
      if (relation.obstacle === "systemTable") continue;
      if (relation.obstacle === "temporary" || relation.is_filtered)
        this.refusal ??= unwatchedBecause(relation.is_filtered ? "rowSecurity" : "temporary", relation.name);
      else if (!relation.is_followed) this.tables.set(relation.oid, relation);
    }
  }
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

  /** All that a finished factory is known to have read, or why its result can't be stored. */
  complete(
    given: readonly Read[],
    seen: Seen,
    { coverage, reading }: Pick<CatchUpState, "coverage" | "reading">,
  ): Read[] | Refusal {
    const isElsewhere = [...seen.origins].some((origin) => !reading.head.origin.startsWith(origin));
    const refusal = seen.refusal ?? (isElsewhere ? otherServer : undefined);
    if (refusal !== undefined)
      return { message: `a statement of a getOrSet factory can't be cached: ${refusal.message}` };
    const reads = given.concat(seen.nestedReads);
    const named = new Set(reads.flatMap(({ table }) => coverage.tables.get(table)?.catalog ?? []));
    for (const { oid, name, relation } of seen.tables.values()) {
      const includesIt = ({ members }: CatalogTable): boolean => members.includes(oid);
      if ([...named].some(includesIt)) continue;
      // A caller that names the wrong tenant's table probably has no tenant in its key either.
      if (seen.bareNames.includes(identifier(relation)))
        return {
          message: `a getOrSet factory has read ${name}, but in its reads, ${relation} means another table: name it with its schema there, and in the key`,
        };
      const found = [...coverage.tables.values()].find(({ catalog }) => includesIt(catalog));
      if (found === undefined) return notWatched(name);
      this.#report(found.catalog, given, coverage);
      named.add(found.catalog);
      reads.push({ table: found.key, column: undefined, value: null });
    }
    return reads;
  }

  #report(table: CatalogTable, given: readonly Read[], coverage: Coverage): void {
    const names = new Set(given.map((read) => coverage.tables.get(read.table)!.catalog.name));
    const problem = `A getOrSet factory has read ${table.name}, but its reads name only ${[...names].join(", ")}: add that table`;
    const hasRepeated = this.#omissions.has(problem);
    if (hasRepeated || this.#omissions.size < omissionsMax) this.#omissions.set(problem, hasRepeated);
    if (hasRepeated) this.#warnings.degraded(problem);
  }
}
