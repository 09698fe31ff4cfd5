/** Completes the `reads` of running factories with those of nested calls, and with the tables of the statements that `attach` sees. */
import type { Coverage } from "./coverage.ts";
import type { QueryWarnings } from "./query-warnings.ts";
import type { Read } from "./reads.ts";

export interface Seen {
  readonly nested: Read[];
  /** The names of the relations in its statements, without their schemas. */
  readonly relations: Set<string>;
}

const omissionsMax = 100;

export class FactoryReads {
  readonly #warnings: QueryWarnings;
  /** By the factory's context. */
  readonly #running = new Map<object, Seen>();
  /** Whether each omission has repeated. A batching ORM can run another caller's statement in a factory once. */
  readonly #omissions = new Map<string, boolean>();

  constructor(warnings: QueryWarnings) {
    this.#warnings = warnings;
  }

  get isAnyRunning(): boolean {
    return this.#running.size > 0;
  }

  get warnings(): string[] {
    return [...this.#omissions].flatMap(([problem, hasRepeated]) => (hasRepeated ? [problem] : []));
  }

  /** Records what the factory with this context reads, until {@link end}. */
  begin(load: object): Seen {
    const seen = { nested: [], relations: new Set<string>() };
    this.#running.set(load, seen);
    return seen;
  }

  end(load: object): void {
    this.#running.delete(load);
  }

  addNested(loads: readonly object[], reads: readonly Read[]): void {
    for (const load of loads) for (const read of reads) this.#running.get(load)?.nested.push(read);
  }

  /** Returns whether any of `loads` is a factory of this query cache. */
  addRelations(loads: readonly object[], relations: readonly string[]): boolean {
    for (const load of loads) for (const name of relations) this.#running.get(load)?.relations.add(name);
    return loads.some((load) => this.#running.has(load));
  }

  /** All that a finished factory is known to have read, and whether it has also read a relation that isn't watched. */
  complete(
    given: readonly Read[],
    { nested, relations }: Seen,
    coverage: Coverage,
  ): { reads: Read[]; hasUnwatched: boolean } {
    const reads = given.concat(nested);
    const named = new Set(reads.map(({ table }) => coverage.tables.get(table)?.catalog.relation));
    const omitted = new Map<string, string>();
    for (const [key, { catalog }] of coverage.tables)
      if (relations.has(catalog.relation) && !named.has(catalog.relation)) omitted.set(catalog.name, key);
    for (const [name, table] of omitted) {
      reads.push({ table, column: undefined, value: null });
      this.#report(name, given, coverage);
    }
    const watched = new Set(Array.from(coverage.tables.values(), ({ catalog }) => catalog.relation));
    return { reads, hasUnwatched: [...relations].some((name) => !watched.has(name)) };
  }

  #report(table: string, given: readonly Read[], coverage: Coverage): void {
    const names = new Set(given.map((read) => coverage.tables.get(read.table)!.catalog.name));
    const problem = `A getOrSet factory has read ${table}, but its reads name only ${[...names].join(", ")}: add that table`;
    const hasRepeated = this.#omissions.has(problem);
    if (hasRepeated || this.#omissions.size < omissionsMax) this.#omissions.set(problem, hasRepeated);
    if (hasRepeated) this.#warnings.degraded(problem);
  }
}
