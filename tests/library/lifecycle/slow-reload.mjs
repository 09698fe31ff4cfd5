/**
 * A `node:cluster` primary that stops its only worker as soon as the replacement listens, and prints how many sessions
 * are left. It pauses the replacement, as a busy machine would. Its arguments are the coordination store, the way to
 * stop the old worker, and whether the replacement "continues", "dies" or "hangs". With "loads", the old worker is stopped
 * while the replacement still loads its modules, and with "idles", the replacement never gets further.
 */
import cluster from "node:cluster";
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { sharedCache } from "ringcache";
import { RingcacheSessionStore } from "ringcache/session";

const [coordination, ending, fate] = process.argv.slice(2);

async function fork(worker = cluster.fork()) {
  const [{ port }] = await once(worker, "listening");
  const call = (path) => fetch(`http://127.0.0.1:${port}${path}`, { headers: { connection: "close" } });
  return { worker, call: async (path) => (await call(path)).text() };
}

async function primary() {
  const old = await fork();
  await old.call("/fill");
  if (fate === "loads" || fate === "idles") return await stopAtFork(old);
  const next = await fork();
  // A paused worker wouldn't end with its primary.
  process.on("exit", () => next.worker.process.kill("SIGKILL"));
  next.worker.process.kill("SIGSTOP");
  const exited = once(old.worker, "exit");
  if (ending === "disconnect") old.worker.disconnect();
  else old.worker.process.kill(ending);
  await setTimeout(3_000);
  if (fate !== "hangs") next.worker.process.kill(fate === "continues" ? "SIGCONT" : "SIGKILL");
  await exited;
  console.log(fate === "continues" ? await next.call("/count") : "stopped");
  next.worker.process.kill("SIGKILL");
}

async function stopAtFork(old) {
  await setTimeout(1_100);
  const next = cluster.fork({ LOAD_MS: fate === "loads" ? 3_000 : 3_600_000 });
  const exited = once(old.worker, "exit");
  old.worker.process.kill(ending);
  const { call } = fate === "loads" ? await fork(next) : {};
  await exited;
  console.log((await call?.("/count")) ?? "stopped");
  next.process.kill("SIGKILL");
}

async function worker() {
  await setTimeout(Number(process.env.LOAD_MS ?? 0));
  const limit = fate === "hangs" ? { drainTimeoutMs: 2_000 } : {};
  const store = new RingcacheSessionStore(sharedCache({ coordination, ...limit }));
  const server = createServer(async ({ url }, response) => {
    if (url === "/fill")
      for (let id = 0; id < 20; id++) await promisify(store.set.bind(store))(`${id}`, { cookie: {} });
    response.end(String(await promisify(store.length.bind(store))()));
  }).listen(0, "127.0.0.1");
  process.on("SIGINT", () => server.close(() => process.exit()));
}

await (cluster.isPrimary ? primary() : worker());
