/** One statement that an attached driver has executed. */
export interface StatementStatus {
  /** The SQL without literals and comments, up to 1,000 characters. */
  readonly statement: string;
  readonly calls: number;
  readonly hits: number;
  /** From 0 to 1. */
  readonly hit_rate: number;
  /** An estimate of the database time that the hits have avoided, minus their lookups. */
  readonly saved_ms: number;
  /**
   * What the statement's results depend on: `public.products` for a whole table, or `public.products (id)` for rows
   * selected by a column.
   */
  readonly tables: readonly string[];
  /** Why its latest call wasn't cacheable. */
  readonly reason?: string;
  /** The calls that went to the database, by reason, such as `first call` or `invalidated by an update of public.products.price`. */
  readonly misses?: Readonly<Record<string, number>>;
}

/** One table that a query cache watches, or would like to. */
export interface TableStatus {
  /** The schema-qualified name. */
  readonly table: string;
  /** The hits of the statements that read it. */
  readonly hits: number;
  /** The statements in the change log, from all writers. Every process counts the same ones. */
  readonly writes: number;
  /** The database time that those hits have avoided. */
  readonly avoided_ms?: number;
  /** The cost of those statements' lookups, and of the triggers, signals and catch-ups of its writes. */
  readonly cost_ms?: number;
  /** The table's part of the status's `net_saved_ms`. */
  readonly net_saved_ms: number;
  /** The part of the costs that is estimated from `writes`. */
  readonly trigger_ms: number;
  /** What to change, if anything. */
  readonly advice?: string;
}
