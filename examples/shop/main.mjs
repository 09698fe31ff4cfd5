/**
 * A shop in three Fastify workers, with cached queries, sessions, a rate limit and a socket.io room. It needs no server
 * besides itself:
 *
 *     npm run example -- examples/shop/main.mjs
 *
 * This file starts the workers and replaces those that crash, as a process manager would. `app.mjs` is the application.
 */
import cluster from "node:cluster";
import { randomBytes } from "node:crypto";
import { fileURLToPath } from "node:url";

const workerCount = 3;
const env = { SESSION_SECRET: process.env.SESSION_SECRET ?? randomBytes(32).toString("hex") };
let isStopping = false;

/** Resolves with the worker's port. */
function startWorker() {
  const worker = cluster.fork(env);
  let hasListened = false;
  worker.once("exit", () => {
    if (isStopping) return;
    if (hasListened) void startWorker();
    else {
      // Another attempt would fail too, for example because the port is taken.
      process.exitCode = 1;
      stop();
    }
  });
  return new Promise((resolve) => {
    worker.once("listening", ({ port }) => {
      hasListened = true;
      console.log(`Worker ${worker.process.pid} is ready`);
      resolve(port);
    });
  });
}

function stop() {
  isStopping = true;
  for (const worker of Object.values(cluster.workers)) worker.process.kill("SIGTERM");
}

process.once("SIGINT", stop).once("SIGTERM", stop);
cluster.setupPrimary({ exec: fileURLToPath(new URL("app.mjs", import.meta.url)) });
void Promise.all(Array.from({ length: workerCount }, startWorker)).then(([port]) => {
  console.log(`Open http://127.0.0.1:${port}/ in two windows`);
});
