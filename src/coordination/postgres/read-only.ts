/** Detects a server that accepts no writes. A pooler can switch to one without ending its clients' connections. */
import type { PostgresClient } from "./client.ts";
import { ReadOnlyError, SqlState, sqlStateOf } from "./errors.ts";

/** An SQL condition. */
export const isReadOnly = "pg_is_in_recovery() OR current_setting('transaction_read_only')::boolean";

/**
 * Whether the server that failed a statement is read-only. The SQLSTATE doesn't always tell: a standby answers "feature
 * not supported" for an unlogged table, and one that lags may lack a grant. So the server is asked.
 */
export async function isFromReadOnlyServer(error: unknown, client: PostgresClient): Promise<boolean> {
  if (error instanceof ReadOnlyError || sqlStateOf(error) === SqlState.readOnlyTransaction) return true;
  if (sqlStateOf(error) === "") return false;
  const [server] = await client.query(`SELECT ${isReadOnly} AS read_only`).catch(() => []);
  return server?.read_only === "t";
}
