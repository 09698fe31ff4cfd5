/**
 * The tags that connect results with changes. They don't depend on the server or the URL, so that an invalidation also
 * reaches the results of a process that hasn't noticed a failover yet.
 */
import { shortHash } from "./column-values.ts";

export class Tags {
  /** Every result has this tag. */
  readonly everything: string;
  /** Invalidated by any change of the definitions, including a table's first triggers. Only results that 0.10.0 has stored have it. */
  readonly statements: string;
  /** Every result has this tag too. A change of the definitions invalidates it, unless a table has only got its triggers. */
  readonly definitions: string;
  readonly #prefixes = new Map<string, string>();

  /** `schema` is the schema of the change log. */
  constructor(database: string, schema: string) {
    this.everything = `pg:${shortHash(`${schema}.${database}`)}`;
    this.statements = `${this.everything}:statements`;
    this.definitions = `${this.everything}:definitions`;
  }

  /** The tags of a result that reads the rows with these value hashes, or without them, the whole table. */
  ofRead(table: string, hashes: readonly string[] | undefined): string[] {
    return this.#of(table, hashes === undefined ? ["any"] : ["all", ...hashes]);
  }

  /** The tags that are invalidated by a change of the rows with these value hashes, or without them, of all rows. */
  ofChange(table: string, hashes: readonly string[] = ["all"]): string[] {
    return this.#of(table, ["any", ...hashes]);
  }

  #of(table: string, suffixes: readonly string[]): string[] {
    const prefix = this.#prefixes.get(table) ?? `pg:${shortHash(this.everything + table)}:`;
    this.#prefixes.set(table, prefix);
    return suffixes.map((suffix) => prefix + suffix);
  }
}

/** For the tag of a value, a tag that all results with that one also have. Undefined for any other tag. */
export function wholeTableOf(tag: string): string | undefined {
  return /^pg:\w+:(?=[\da-f]+$)/.exec(tag)?.[0].concat("all");
}
