/**
 * Uses all recipes for Redis libraries at once, in rounds, until its SIGTERM listener runs. Any error ends the process. The
 * test saves the recipes next to this file.
 */
import { once } from "node:events";
import { readFileSync, writeFileSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import express from "express";
import { io as connect } from "socket.io-client";
import { expressLimit } from "./express-limit.mjs";
import { app } from "./fastify-limit.mjs";
import { withLock as withForkLock } from "./fork-locks.mjs";
import { withLock } from "./locks.mjs";
import { logins } from "./login-limit.mjs";
import { cache, redis } from "./redis.mjs";
import { sessions } from "./sessions.mjs";
import { io } from "./socket-io.mjs";
import { pubsub } from "./subscriptions.mjs";

const { pid } = process;
const report = (entry) => writeSync(1, `round ${JSON.stringify(entry)}\n`);
await cache.bindToProcess();

app.get("/", async () => "ok");
const server = express()
  .get("/limited", expressLimit, (_, response) => response.end())
  .get("/visits", sessions, ({ session }, response) => response.json(session.visits))
  .post("/visits", sessions, ({ session }, response) => {
    session.visits = (session.visits ?? 0) + 1;
    response.json(session.visits);
  })
  .listen(0, "127.0.0.1");
await once(server, "listening");
const origin = `http://127.0.0.1:${server.address().port}`;

/** The round numbers that have arrived from each process. */
const received = { socket: {}, graphql: {} };
const note = (bySender, [sender, round]) => {
  bySender[sender] = [...(bySender[sender] ?? []), round];
};
io.attach(server).on("connection", (socket) => socket.join("room"));
const client = connect(origin, { transports: ["websocket"] });
await once(
  client.on("round", (message) => note(received.socket, message)),
  "connect",
);
// The adapter does not wait for its subscriptions. This reply follows their confirmations.
await io.of("/").adapter.subClient.ping();
await pubsub.subscribe("rounds", (message) => note(received.graphql, message));

let cookie = "";
async function visit() {
  const response = await fetch(`${origin}/visits`, { method: "POST", headers: { cookie } });
  cookie ||= response.headers.getSetCookie()[0].split(";")[0];
  return await response.json();
}

/** Loses an update unless the lock excludes the other processes. The file is outside the cache. */
const countIn = (file) => async () => {
  const before = readFileSync(file, "utf8").length;
  await sleep(2);
  writeFileSync(file, "x".repeat(before + 1), { flag: "r+" });
};

const limited = (refusal) => (refusal instanceof Error ? Promise.reject(refusal) : 429);

async function play(round) {
  io.to("room").emit("round", [pid, round]);
  const [visits, viaExpress, viaFastify, login] = await Promise.all([
    visit(),
    fetch(`${origin}/limited`, { method: "HEAD" }).then(({ status }) => status),
    app.inject("/").then(({ statusCode }) => statusCode),
    logins.consume("alice").then(() => 200, limited),
    pubsub.publish("rounds", [pid, round]),
    withLock("original", countIn("original.count")),
    withForkLock("fork", countIn("fork.count")),
  ]);
  report({ visits, cookie, express: viaExpress, fastify: viaFastify, login });
}

let isStopping = false;
let playing;
let nextRound = 1;
async function playRounds() {
  while (!isStopping) await play(nextRound++).then(() => sleep(20));
}
const start = () => {
  playing = playRounds();
};
const stop = () => {
  isStopping = true;
  return playing;
};
process.once("SIGTERM", async () => {
  await stop();
  process.stdout.write(`received ${JSON.stringify(Object.values(received))}\n`, () => process.exit(0));
});
Object.assign(globalThis, { start, stop, received, origin, redis, cache, withLock });
