/**
 * An Express app whose processes share a cache:
 *
 *     npm run example -- examples/express.mjs
 *     curl localhost:3000/users/1
 *
 * Start as many as you like, each with its own PORT. On several machines, set COORDINATION to a PostgreSQL or NATS URL.
 */
import express from "express";
import { sharedCache } from "ringcache";

const { COORDINATION = "./.ringcache", PORT = "3000" } = process.env;
const cache = sharedCache({ coordination: COORDINATION });
// Waits for this process's share of the entries, so that an old process can then be stopped.
await cache.bindToProcess();
const users = cache.namespace("users", { defaults: { ttl: "10m", jitter: "1m" } });

/** Simulates a database. */
async function selectUser(id) {
  return { id, name: `user ${id}`, selectedAt: new Date().toISOString() };
}

const app = express();

// 100 requests a minute from one address, counted over all processes. Tolerating 10% more saves most messages.
const general = { name: "general", limit: 100, window: "1m", tolerance: 0.1 };
app.use(async (request, response, next) => {
  const { allowed } = await cache.rateLimit(request.ip, general);
  if (allowed) next();
  else response.status(429).send("Too many requests");
});

app.get("/users/:id", async (request, response) => {
  const { id } = request.params;
  // Loaded once, however many processes ask for it at the same time.
  response.json(await users.getOrSet(id, () => selectUser(id)));
});

app.delete("/users/:id", async (request, response) => {
  response.json({ forgotten: await users.delete(request.params.id) });
});

const server = app.listen(Number(PORT), () => {
  console.log(`http://localhost:${server.address().port}/users/1`);
});

// Under PM2, the channel to the parent would keep the process alive without `process.exit`.
for (const signal of ["SIGINT", "SIGTERM"]) {
  process.once(signal, () => server.close(() => process.exit(0)));
}
