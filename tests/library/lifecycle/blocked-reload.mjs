/**
 * A `node:cluster` primary that replaces its only worker while that is unresponsive, and prints what happened. Its
 * argument is JSON with the cache's options, `entryPoint`, `entries`, `wakeFile`, and `stop`, which says how the old
 * worker ends: `when ready`, or by a `signal`, `close` or `exit` that is already pending when it wakes up.
 */
import cluster from "node:cluster";
import { on, once } from "node:events";
import { existsSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

const { entryPoint, entries, wakeFile, stop, ...options } = JSON.parse(process.argv[2]);

async function receive(worker, name) {
  for await (const [message] of on(worker, "message"))
    if (message === name || message.name === name) return message.result;
}

function call(worker, name) {
  worker.send(name);
  return receive(worker, name);
}

async function primary() {
  const old = cluster.fork();
  const exited = once(old, "exit");
  await receive(old, "ready");
  await call(old, "fill");
  await call(old, "block");
  // A blocked event loop doesn't affect a node on its own thread.
  if (entryPoint === "sharedCache") old.process.kill("SIGSTOP");
  const next = cluster.fork();
  let isReady = false;
  const ready = receive(next, "ready").then(() => {
    isReady = true;
    if (stop === "when ready") old.process.kill("SIGTERM");
  });
  // On a slow machine, the old worker stays blocked for longer, until it has been declared dead.
  const joined = Promise.race([receive(next, "joined"), once(next, "exit")]);
  await Promise.all([sleep(5_000), joined.then(() => sleep(1_000))]);
  const wasReadyEarly = isReady;
  if (stop === "signal") old.process.kill("SIGTERM");
  writeFileSync(wakeFile, "");
  old.process.kill("SIGCONT");
  await Promise.all([ready, exited]);
  console.log(JSON.stringify({ wasReadyEarly, kept: await call(next, "count") }));
  next.process.kill("SIGKILL");
}

async function worker() {
  const cache = await (await import("ringcache"))[entryPoint](options);
  const keys = Array.from({ length: entries }, (_, i) => `key:${i}`);
  async function block() {
    while (!existsSync(wakeFile) && process.kill(primaryPid, 0))
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
    if (stop === "close") await cache.close();
    if (stop === "close" || stop === "exit") process.exit();
  }
  const primaryPid = process.ppid;
  const calls = {
    fill: async () => (await cache.setMany(keys.map((key) => [key, key]))).size,
    count: async () => (await cache.getMany(keys, { timeout: "1m" })).size,
    block: () => void setImmediate(block),
  };
  process.on("message", async (name) => process.send({ name, result: await calls[name]() }));
  void cache.whenJoined().then(() => process.send("joined"));
  await cache.bindToProcess();
}

await (cluster.isPrimary ? primary() : worker());
