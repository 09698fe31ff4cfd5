/** A worker that finishes its requests after a signal. Its argument is the options of `sharedCache` as JSON. */
import { setTimeout } from "node:timers/promises";
import express from "express";
import session from "express-session";
import { sharedCache } from "ringcache";
import { RingcacheSessionStore } from "ringcache/session";

const cache = sharedCache(JSON.parse(process.argv[2]));
const store = new RingcacheSessionStore(cache);
const app = express().use(session({ store, secret: "secret", resave: false, saveUninitialized: false }));
const signalled = new Promise((resolve) => process.once("SIGTERM", resolve).once("SIGINT", resolve));
const pagesOf = ({ params }) => Array.from({ length: Number(params.count) }, (_, i) => `page:${i}`);

app.get("/fill/:count", async (request, response) => {
  response.json((await cache.setMany(pagesOf(request).map((key) => [key, key.padEnd(10_000)]))).size);
});
app.get("/count/:count", async (request, response) => {
  response.json((await cache.getMany(pagesOf(request))).size);
});
app.get("/save/:user/:delayMs", async ({ params, session }, response) => {
  console.log(`began ${params.user}.`);
  await signalled;
  await setTimeout(Number(params.delayMs));
  session.user = params.user;
  session.save((error) => response.set("connection", "close").json(error?.code ?? "saved"));
});
app.get("/user", (request, response) => response.json(request.session.user ?? null));

await cache.bindToProcess();
const server = app.listen(0, "127.0.0.1", () => console.log(`http://127.0.0.1:${server.address().port}`));
await signalled;
server.close(() => process.exit());
