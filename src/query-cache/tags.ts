/**
 * The tags that connect results with changes. They don't depend on the server or the URL, so that an invalidation also
 * reaches the results of a process that hasn't noticed a failover yet.
 */
import { shortHash } from "./column-values.ts";

export class Tags {
  /** Every result has this tag. */
  readonly everything: string;
  /** Every result of an attached driver has this tag. */
  readonly statements: string;
  /** The tag of the permits that `attach/catalog.ts` describes. */
  readonly permits: string;

  /** `schema` is the schema of the change log. */
  constructor(database: string, schema: string) {
    this.everything = `pg:${shortHash(`${schema}.${database}`)}`;
    this.statements = `${this.everything}:statements`;
    this.permits = `${this.everything}:permits`;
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
    const prefix = `pg:${shortHash(this.everything + table)}:`;
    return suffixes.map((suffix) => prefix + suffix);
  }
}
