/** One statement that an attached driver has executed. */
export interface StatementStatus {
  /** The SQL without literals and comments, up to 1,000 characters. */
  readonly statement: string;
  readonly calls: number;
  readonly hits: number;
  /** From 0 to 1. */
  readonly hit_rate: number;
  /** An estimate of the time that the hits have saved. */
  readonly saved_ms: number;
  /** What it depends on: `public.products` for a whole table, or `public.products (id)` for rows selected by a column. */
  readonly tables: readonly string[];
  /** Why its latest call wasn't cacheable. */
  readonly reason?: string;
}
