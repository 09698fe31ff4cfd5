// The module that the guide of 0.9.0 printed.
import pg from "pg";

const timeouts = { connectionTimeoutMillis: 5_000, statement_timeout: 5_000, query_timeout: 6_000 };
const db = new pg.Pool({ connectionString: process.env.DATABASE_URL, allowExitOnIdle: true, ...timeouts });
db.on("error", console.error);
await db.query(`SELECT pg_advisory_xact_lock(1);
  CREATE TABLE IF NOT EXISTS snapshots (partition int PRIMARY KEY, token numeric NOT NULL, entries json NOT NULL)`);

export async function onOwn(partitions, { reason, cache }) {
  if (reason !== "empty") return; // otherwise the entries are there, and writing throws
  const { rows } = await db.query("SELECT entries FROM snapshots WHERE partition = ANY($1)", [partitions]);
  for (const { entries } of rows) await cache.setMany(entries, { ttl: "1h" });
}

export async function onRelease(partitions, { reason, cache, ring, token }) {
  if (reason === "lost") return; // the entries are gone, and reading throws
  const snapshots = new Map(partitions.map((partition) => [partition, []]));
  for await (const [key, value] of cache.entries()) snapshots.get(ring.partitionFor(key)).push([key, value]);
  for (const [partition, entries] of snapshots) {
    await db.query(
      `INSERT INTO snapshots VALUES ($1, $2, $3)
       ON CONFLICT (partition) DO UPDATE SET token = $2, entries = $3 WHERE snapshots.token <= $2`,
      [partition, token(partition), JSON.stringify(entries)],
    );
  }
}
