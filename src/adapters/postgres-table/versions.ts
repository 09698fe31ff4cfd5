/**
 * The table that has the version of each recently saved key, so that the application's table needs no column for it, and no
 * row for a deleted key. The row with an empty name has the greatest version that was ever pruned.
 */
import { systemRuntime } from "../../base/runtime.ts";
import type { UnsavedChange } from "../../library/backed/options.ts";
import { tokenAtTime } from "../../ring/partition-map/tokens.ts";
import type { Connection } from "./pool.ts";

/** Its own schema hides it from tools that compare the application's schema with a model. */
const versions = "ringcache_store.versions";
const keptDays = 7;

/**
 * The SQL that creates the table of versions and grants `role` access, for a role that may not create a schema.
 */
export function versionsSql(role?: string): string {
  const grantee = `"${role?.replaceAll('"', '""')}"`;
  const grants = `GRANT USAGE ON SCHEMA ringcache_store TO ${grantee};
GRANT SELECT, INSERT, UPDATE, DELETE ON ${versions} TO ${grantee};
`;
  return `CREATE SCHEMA IF NOT EXISTS ringcache_store;
CREATE TABLE IF NOT EXISTS ${versions} (
  name text COLLATE "C", key text COLLATE "C", version numeric NOT NULL, previous numeric NOT NULL DEFAULT 0,
  saved_on date NOT NULL DEFAULT current_date, PRIMARY KEY (name, key)
);
CREATE INDEX IF NOT EXISTS versions_saved_on ON ${versions} (saved_on);
${role === undefined ? "" : grants}`;
}

/** @internal Creates the table if it is missing. Rejects if the role can't write it. */
export async function ensureVersions({ query }: Connection): Promise<void> {
  const isMissing = async (): Promise<boolean> =>
    (await query(`SELECT to_regclass('${versions}') AS found`)).rows[0]!.found === null;
  try {
    if (await isMissing()) await query(versionsSql());
  } catch (error) {
    // `IF NOT EXISTS` fails if another session creates the same object concurrently.
    if (await isMissing()) throw error;
  }
  await query(`INSERT INTO ${versions} SELECT * FROM ${versions} WHERE false;
    UPDATE ${versions} SET version = version WHERE false; DELETE FROM ${versions} WHERE false`);
}

/**
 * @internal Locks the keys until the transaction ends, and raises their versions. Resolves with the versions that they had, which
 * are 0 for new keys. Rejects if a change is older than the pruned versions, because one of them may have been its key's.
 */
export async function raiseVersions(
  { query }: Connection,
  name: string,
  changes: readonly UnsavedChange<unknown>[],
): Promise<Map<string, bigint>> {
  // `RETURNING` sees only the new row, so that keeps the previous version.
  const raised = await query(
    `INSERT INTO ${versions} AS v SELECT $1, * FROM unnest($2::text[], $3::numeric[]) ON CONFLICT (name, key)
     DO UPDATE SET previous = v.version, version = greatest(v.version, excluded.version), saved_on = current_date
     RETURNING key, previous`,
    [name, changes.map(({ key }) => key), changes.map(({ version }) => version)],
  );
  const before = new Map(raised.rows.map(({ key, previous }) => [key!, BigInt(previous!)]));
  // A later statement than the lock, so it sees every pruning that has removed one of these keys.
  const { rows } = await query(`SELECT version FROM ${versions} WHERE name = '' AND key = ''`);
  const pruned = BigInt(rows[0]?.version ?? 0);
  if (changes.some(({ key, version }) => before.get(key) === 0n && BigInt(version) <= pruned))
    throw new Error(`the write is over ${keptDays} days old, and may be outdated: repeat or discard it`);
  return before;
}

/** @internal Removes more old versions than one save can add. It must be the transaction's last statement, because all saves share one row. */
export async function pruneVersions({ query }: Connection): Promise<void> {
  await query(
    `WITH pruned AS (DELETE FROM ${versions} WHERE ctid = ANY (ARRAY(
       SELECT ctid FROM ${versions} WHERE saved_on < current_date - ${keptDays} AND version < $1 AND name <> ''
       ORDER BY saved_on LIMIT 1000 FOR UPDATE SKIP LOCKED)) RETURNING version)
     INSERT INTO ${versions} AS v SELECT '', '', max(version) FROM pruned HAVING count(*) > 0
     ON CONFLICT (name, key) DO UPDATE SET version = greatest(v.version, excluded.version)`,
    [tokenAtTime(1_000 * Math.floor(systemRuntime.wallMs() - keptDays * 86_400_000))],
  );
}
