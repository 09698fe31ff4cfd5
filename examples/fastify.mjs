/**
 * A Fastify app with sessions and feature flags that all its processes share:
 *
 *     npm run example -- examples/fastify.mjs
 *     curl -X POST localhost:3000/sessions/alice
 *
 * Start as many as you like, each with its own PORT. On several machines, set COORDINATION to a PostgreSQL or NATS URL.
 */
import { randomUUID } from "node:crypto";
import fastify from "fastify";
import { sharedCache } from "ringcache";

const { COORDINATION = "./.ringcache", PORT = "3000" } = process.env;
const cache = sharedCache({ coordination: COORDINATION });
// Waits for this process's share of the entries, so that an old process can then be stopped.
await cache.bindToProcess();
// A session expires after half an hour without a request.
const sessions = cache.namespace("sessions", { evict: false, defaults: { idle: "30m", ttl: "7d" } });
const flags = cache.namespace("flags", { evict: false });

const app = fastify();

app.post("/sessions/:user", async (request) => {
  const id = randomUUID();
  await sessions.set(id, { user: request.params.user });
  return { id };
});

app.get("/sessions/:id", async (request, reply) => {
  const session = await sessions.get(request.params.id);
  return session ?? reply.code(404).send({ error: "no such session" });
});

app.put("/flags/:name", async (request) => {
  return await flags.update("all", (present) => ({ ...present, [request.params.name]: true }));
});

app.get("/flags", async () => (await flags.get("all")) ?? {});

// Under PM2, the channel to the parent would keep the process alive without `process.exit`.
const stop = () => app.close().then(() => process.exit(0));
process.once("SIGINT", stop).once("SIGTERM", stop);

console.log(`${await app.listen({ port: Number(PORT) })}/flags`);
