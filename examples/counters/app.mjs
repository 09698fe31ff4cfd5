/**
 * Counters that live in the memory of their owner, and follow their partition through PostgreSQL. Start several:
 *
 *     DATABASE_URL=postgres://… PORT=3001 npm run example -- examples/counters/app.mjs
 *     curl -X POST localhost:3001/counters/visits
 *     curl localhost:3002/counters/visits localhost:3002/status
 *
 * They coordinate through that database, or through COORDINATION=nats://…. Restarts lose nothing. A crash loses the
 * increments since the partition last moved, or none with WRITE_THROUGH=1. docs/guides/owned-state.md explains why.
 */
import { once } from "node:events";
import { createServer } from "node:http";
import pg from "pg";
import { joinRing } from "ringcache/ring";

const { DATABASE_URL, COORDINATION = DATABASE_URL, NODE_ID, PORT = "3000" } = process.env;
if (!DATABASE_URL) throw new Error("Set DATABASE_URL.");
const writesThrough = process.env.WRITE_THROUGH === "1";

// A partition waits until its hook has settled, so every query needs a timeout.
const timeouts = { connectionTimeoutMillis: 5_000, statement_timeout: 5_000, query_timeout: 6_000 };
const database = new pg.Pool({ connectionString: DATABASE_URL, ...timeouts });
database.on("error", (error) => console.error(error.message));
// The lock keeps instances that start together from colliding.
await database.query(`
  SELECT pg_advisory_xact_lock(1);
  CREATE TABLE IF NOT EXISTS counters (partition int PRIMARY KEY, token numeric NOT NULL, counts jsonb NOT NULL)`);

/** For each partition that this process owns, its counts by key. */
const owned = new Map();

async function onOwn(partitions, { token }) {
  for (const partition of partitions) {
    // One statement fences and loads, so the previous owner's save is either loaded or rejected.
    const { rows } = await database.query(
      `INSERT INTO counters VALUES ($1, $2, '{}')
       ON CONFLICT (partition) DO UPDATE SET token = $2 WHERE counters.token <= $2 RETURNING counts`,
      [partition, token(partition)],
    );
    if (rows.length === 0) throw new Error(`Partition ${partition} has a newer owner`);
    owned.set(partition, new Map(Object.entries(rows[0].counts)));
  }
}

async function onRelease(partitions, { token, reason }) {
  if (!writesThrough) for (const partition of partitions) await save(partition, token(partition), reason);
  // Only after all saves, because one that throws cancels the move of all these partitions.
  for (const partition of partitions) owned.delete(partition);
}

async function save(partition, token, reason) {
  const { rowCount } = await database.query(
    "UPDATE counters SET counts = $3 WHERE partition = $1 AND token = $2",
    [partition, token, Object.fromEntries(owned.get(partition))],
  );
  if (rowCount > 0) return;
  if (reason !== "lost") throw new Error(`Another cluster has taken partition ${partition}`);
  console.error(`Partition ${partition} has a newer owner, so its save was rejected`);
}

function addInMemory(by, { key, partition }) {
  const counts = owned.get(partition);
  counts.set(key, (counts.get(key) ?? 0) + by);
  return counts.get(key);
}

async function addInDatabase(by, { key, partition, token }) {
  const counts = owned.get(partition);
  const { rows } = await database.query(
    `UPDATE counters SET counts = counts || jsonb_build_object($3::text, coalesce((counts -> $3)::numeric, 0) + $4)
     WHERE partition = $1 AND token = $2 RETURNING counts -> $3 AS count`,
    [partition, token, key, by],
  );
  if (rows.length === 0) throw new Error(`Partition ${partition} has a newer owner`);
  counts.set(key, rows[0].count);
  return rows[0].count;
}

const ring = await joinRing({
  coordination: COORDINATION,
  platform: "counters",
  node: NODE_ID,
  onOwn,
  onRelease,
  handlers: {
    add: writesThrough ? addInDatabase : addInMemory,
    get: (_, { key, partition }) => owned.get(partition).get(key) ?? 0,
  },
});
// Waits for this instance's share of the partitions, and hands them over before the signal listeners below run.
await ring.bindToProcess();

async function handle({ method, url }) {
  if (url === "/status") return { node: ring.nodeId, partitions: ring.ownedPartitions() };
  const [, key] = /^\/counters\/(\w{1,100})$/.exec(url) ?? [];
  if (key === undefined) return null;
  return { count: await (method === "POST" ? ring.callOwner(key, "add", 1) : ring.callOwner(key, "get")) };
}

const server = createServer(async (request, response) => {
  // Otherwise a busy keep-alive connection would keep a closing server open.
  if (!server.listening) response.setHeader("connection", "close");
  try {
    const body = await handle(request);
    response.writeHead(body ? 200 : 404, { "content-type": "application/json" }).end(JSON.stringify(body));
  } catch (error) {
    console.error(error);
    response.writeHead(500).end(error.code);
  }
});
await once(server.listen(Number(PORT)), "listening");
console.log(`Listening on port ${server.address().port}`);

async function stop() {
  await once(server.close(), "close");
  // Rejects if some state is unsaved, which ends the process with exit code 1.
  await ring.close();
  await database.end();
}

let stopping;
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => (stopping ??= stop()));
