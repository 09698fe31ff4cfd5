/**
 * A `node:cluster` primary that stops its workers before their replacements have started their nodes, and prints how
 * many sessions are left. Its arguments are the coordination store and the number of workers.
 */
import cluster from "node:cluster";
import { once } from "node:events";
import { promisify } from "node:util";
import { createCache, sharedCache } from "ringcache";
import { RingcacheSessionStore } from "ringcache/session";

const [coordination, count] = process.argv.slice(2);

async function call(worker, name) {
  worker.send(name);
  return (await once(worker, "message"))[0];
}

async function fork() {
  const worker = cluster.fork();
  await once(worker, "message");
  return worker;
}

async function primary() {
  const old = await Promise.all(Array.from({ length: Number(count) }, fork));
  await Promise.all(old.map((worker) => call(worker, "fill")));
  const next = await fork();
  const exits = old.map((worker) => once(worker, "exit"));
  for (const worker of old) worker.process.kill("SIGINT");
  await Promise.all([call(next, "join"), ...exits]);
  console.log(await call(next, "count"));
  next.process.kill("SIGKILL");
}

function worker() {
  let store;
  const calls = {
    // The successor's node starts on this thread, which is quicker.
    async join() {
      store = new RingcacheSessionStore(await createCache({ coordination }));
    },
    async fill() {
      store = new RingcacheSessionStore(sharedCache({ coordination }));
      for (let id = 0; id < 20; id++) await promisify(store.set.bind(store))(`${id}`, { cookie: {} });
    },
    count: () => promisify(store.length.bind(store))(),
  };
  process.on("message", async (name) => process.send((await calls[name]()) ?? name));
  process.send("started");
}

await (cluster.isPrimary ? primary() : worker());
