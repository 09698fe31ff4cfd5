/** A shop with sessions and a page cache. Arguments: `express` or `fastify`, and the options of `createCache` as JSON. */
import fastifyCookie from "@fastify/cookie";
import fastifySession from "@fastify/session";
import express from "express";
import expressSession from "express-session";
import fastify from "fastify";
import { createCache } from "ringcache";
import { RingcacheSessionStore } from "ringcache/session";

const cache = await createCache(JSON.parse(process.argv[3]));
await cache.bindToProcess();
const options = {
  store: new RingcacheSessionStore(cache),
  secret: "a secret of at least thirty-two characters",
  cookie: { secure: false, maxAge: 3_600_000 },
  saveUninitialized: false,
};

const routes = {
  async login(request) {
    await new Promise((resolve) => request.session.regenerate(resolve));
    request.session.cart = { items: [] };
  },
  add: (request) => request.session.cart.items.push("book"),
  cart: (request) => request.session.cart?.items.length,
  logout: (request) => new Promise((resolve) => request.session.destroy(resolve)),
  async pages() {
    for (let i = 0; i < 4_000; i++) await cache.set(`page ${i}`, "x".repeat(10_000));
    return await cache.has("page 0");
  },
};
const answer = async (request) => JSON.stringify((await routes[request.params.route](request)) ?? null);

if (process.argv[2] === "express") {
  const app = express().use(expressSession({ ...options, resave: false }));
  app.get("/:route", async (request, response) => response.send(await answer(request)));
  const server = app.listen(0, "127.0.0.1", () => console.log(`http://127.0.0.1:${server.address().port}`));
} else {
  const app = fastify().register(fastifyCookie).register(fastifySession, options);
  app.get("/:route", answer);
  console.log(await app.listen({ port: 0, host: "127.0.0.1" }));
}
