/**
 * An application whose instances share a cache, with no server but its own PostgreSQL. Cached queries follow the
 * database, whoever changes it. See compose.yaml, or run:
 *
 *     DATABASE_URL=postgres://… npm run example -- --import ringcache/postgres/register examples/postgres/app.mjs
 */
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import pg from "pg";
// The flag alone caches the queries. These objects are for the deployment, /profiles and /statements.
import { cache, queries } from "ringcache/postgres/register";

const { DATABASE_URL, PORT = "3000" } = process.env;
if (!DATABASE_URL) throw new Error("Set DATABASE_URL.");

const database = new pg.Pool({ connectionString: DATABASE_URL });
database.on("error", (error) => console.error(error.message));
// The lock keeps instances that start together from colliding.
await database.query(`
  SELECT pg_advisory_xact_lock(1);
  CREATE TABLE IF NOT EXISTS users (id text PRIMARY KEY, name text NOT NULL)`);

// Holds a deployment back if this instance can't join. Remove it on a platform without a private network.
await cache.whenJoined();
// Waits for this instance's share of the entries, so that an old instance can then be stopped.
await cache.bindToProcess();

// Repeated calls come from this instance's memory, and all instances see a write once it has resolved.
async function findUser(id) {
  const { rows } = await database.query("SELECT name FROM users WHERE id = $1", [id]);
  return rows[0] ?? null;
}

/** A computed result is an entry of the cluster, so the instances share it and it survives a deployment. */
function profileOf(id) {
  const compute = async () => {
    const user = await findUser(id);
    return user && { ...user, computedAt: new Date() };
  };
  return queries.getOrSet(`profile:${id}`, compute, { ttl: "1h", reads: { users: { id } } });
}

async function handle(request) {
  if (request.url === "/statements") return queries.status().statements;
  const [, resource, id] = /^\/(users|profiles)\/(\w+)$/.exec(request.url) ?? [];
  if (id === undefined) return null;
  if (resource === "profiles") return await profileOf(id);
  if (request.method === "PUT") {
    const name = await text(request);
    await database.query("INSERT INTO users VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET name = $2", [
      id,
      name,
    ]);
  }
  return await findUser(id);
}

const server = createServer(async (request, response) => {
  // Doesn't use the cache, because an outage would fail the probes of all instances at once.
  if (request.url === "/health") return response.end("ok");
  try {
    const body = await handle(request);
    response.writeHead(body ? 200 : 404, { "content-type": "application/json" }).end(JSON.stringify(body));
  } catch (error) {
    console.error(error);
    response.writeHead(500).end();
  }
});
await once(server.listen(Number(PORT)), "listening");
console.log(`Listening on port ${server.address().port}`);

for (const signal of ["SIGINT", "SIGTERM"]) {
  process.once(signal, () => server.close(() => database.end()));
}
