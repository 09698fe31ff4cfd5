/** One worker of the shop. All that the workers share is in the cache, so any of them can serve any request. */
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import fastifyCookie from "@fastify/cookie";
import rateLimit from "@fastify/rate-limit";
import fastifySession from "@fastify/session";
import { createAdapter } from "@socket.io/redis-adapter";
import fastify from "fastify";
import { Redis } from "ioredis";
import { sharedCache } from "ringcache";
import { fastifyStore } from "ringcache/rate-limit";
import { RingcacheSessionStore } from "ringcache/session";
import { Server } from "socket.io";

const { COORDINATION = "./.ringcache", PORT = "3000", SESSION_SECRET } = process.env;
const page = readFileSync(new URL("page.html", import.meta.url), "utf8");

const cache = sharedCache({ coordination: COORDINATION, platform: "shop", redis: true });
await cache.bindToProcess();
// For socket.io's adapter, which was written for Redis.
const redis = new Redis(await cache.redisUrl());

/** Stands in for your database. */
async function selectProducts() {
  await sleep(200);
  const products = [
    { name: "Teapot", price: 24 },
    { name: "Green tea", price: 6 },
    { name: "Cup", price: 9 },
  ];
  return { products, loadedAt: new Date().toISOString(), loadedBy: process.pid };
}

const app = fastify();
// Tolerating 10% more saves most messages between the workers.
const store = fastifyStore(cache, { name: "general", tolerance: 0.1 });
await app.register(rateLimit, { store, max: 1000, timeWindow: "1 minute" });
/** The `config` of a route that has its own, exact limit. */
const limited = (name, max, timeWindow) => ({
  rateLimit: { store: fastifyStore(cache, { name }), max, timeWindow },
});
await app.register(fastifyCookie);
await app.register(fastifySession, {
  store: new RingcacheSessionStore(cache),
  secret: SESSION_SECRET,
  cookie: { secure: "auto", sameSite: "lax" },
  saveUninitialized: false,
});

// The adapter doesn't handle failed commands, so its clients keep retrying.
const connect = () => redis.duplicate({ maxRetriesPerRequest: null }).on("error", console.error);
// HTTP polling would need sticky sessions.
const io = new Server(app.server, {
  adapter: createAdapter(connect(), connect()),
  transports: ["websocket"],
});
io.on("connection", (socket) => {
  socket.join("customers");
  socket.emit("welcome", process.pid);
});

/** The schema of a JSON body with one text field. */
const bodyWith = (field, maxLength) => ({
  body: {
    type: "object",
    required: [field],
    properties: { [field]: { type: "string", minLength: 1, maxLength } },
  },
});

app.get("/", (_, reply) => reply.type("text/html; charset=utf-8").send(page));

app.get("/products", () => cache.getOrSet("products", selectProducts, { ttl: "1h" }));
// A real shop would do this after it has updated its database.
app.delete("/products", () => cache.delete("products"));

app.get("/session", async ({ session }) => ({ user: session.user }));
const loginLimit = limited("login", 10, "1 minute");
app.post("/session", { schema: bodyWith("user", 40), config: loginLimit }, async (request) => {
  await request.session.regenerate();
  request.session.user = request.body.user; // after checking the credentials
  return { user: request.session.user };
});

const fiveIn10Minutes = limited("messages", 5, "10 minutes");
app.post(
  "/messages",
  { schema: bodyWith("text", 200), config: fiveIn10Minutes },
  async ({ session, body }, reply) => {
    if (session.user === undefined) return reply.code(401).send({ message: "Log in first" });
    io.to("customers").emit("message", { user: session.user, text: body.text });
    return {};
  },
);

// This runs once the cache has handed its entries over, or after 10 s at most.
async function stop() {
  io.engine.close(); // browsers reconnect to another worker
  await app.close();
  process.exit(0);
}
process.once("SIGINT", stop).once("SIGTERM", stop);

await app.listen({ host: "127.0.0.1", port: Number(PORT) });
