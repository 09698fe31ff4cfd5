/**
 * Startup time, idle cost and package size.
 * - `first write`: from process start to the first value stored over HTTP, with nats-server already running.
 *   Measured for a single node and for the third node of a cluster, and for redis-server and memcached if
 *   they are installed.
 * - `idle`: CPU time of each of three nodes over 30 seconds, in percent of a core, after an equally long JIT
 *   warm-up.
 * - `first second`: writes by 50 Redis clients in the first second after startup, against the same node five
 *   seconds later.
 */
import { execFileSync } from "node:child_process";
import { createConnection } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { root } from "../scripts/setup.mjs";
import { compare, compareToBound, median } from "./support/compare.mjs";
import { freePort, startNats, startProgram, startServer } from "./support/processes.mjs";
import { step } from "./support/progress.mjs";
import { settled } from "./support/settle.mjs";

const startMsMax = 300;
const joinMsMax = 500;
const idlePercentMax = 0.3;
const idleSeconds = 30;
const installedBytesMax = 10 * 1024 * 1024;
const packagesMax = 30;
const clients = 50;

export async function run(plan) {
  const nats = await startNats();
  const results = [];
  const alone = [];
  const joined = [];
  const firstSeconds = [];
  const later = [];
  const peers = { "redis-server": [], memcached: [] };
  let nodes = [];
  for (let round = 0; round < plan.rounds; round++) {
    step(round, plan.rounds + 1, "starts");
    for (const { worker } of nodes) await worker.kill();
    const more = (name) => ["--platform", `start-${name}-${round}`, "--redis", "127.0.0.1:0"];
    const single = await timed(nats.url, "node-1", more("single"));
    alone.push(single.ms);
    firstSeconds.push({ perSecond: await writesOfASecond(single.redisPort) });
    await sleep(5_000);
    later.push({ perSecond: await writesOfASecond(single.redisPort) });
    await single.worker.kill();
    nodes = [];
    for (const id of ["node-1", "node-2"]) nodes.push(await startServer(nats.url, id, more("three")));
    for (const { port } of nodes) await settled(port, 2);
    nodes.push(await timed(nats.url, "node-3", more("three")));
    joined.push(nodes[2].ms);
    for (const [name, list] of Object.entries(peers)) {
      const ms = await startOf(name);
      if (ms !== undefined) list.push(ms);
    }
  }
  const bounded = (name, unit, value, bound) => results.push(compareToBound({ name, unit, value, bound }));
  bounded("first write of one node", "ms", median(alone), startMsMax);
  bounded("first write through a third node", "ms", median(joined), joinMsMax);
  for (const [name, list] of Object.entries(peers)) {
    if (list.length === 0) continue;
    const [subject, baseline] = [alone, list].map((all) => all.map((ms) => ({ ms })));
    results.push(
      compare({ name: `first write, against ${name}`, unit: "ms", field: "ms", subject, baseline }),
    );
  }
  results.push(
    compare({
      ...{ name: "writes in the first second, against the sixth", unit: "operations/s", field: "perSecond" },
      ...{ subject: firstSeconds, baseline: later },
    }),
  );
  step(plan.rounds, plan.rounds + 1, "idle nodes");
  for (const { port } of nodes) await settled(port, 3);
  await sleep(idleSeconds * 1_000);
  const used = async () => Promise.all(nodes.map(({ worker }) => worker.cpuMicros()));
  const before = await used();
  await sleep(idleSeconds * 1_000);
  const after = await used();
  const percents = after.map((micros, i) => (micros - before[i]) / (idleSeconds * 10_000));
  bounded("an idle node of three", "% of a core", median(percents), idlePercentMax);
  const rss = await Promise.all(nodes.map(({ worker }) => worker.rssBytes()));
  bounded("memory of an idle node", "MB", median(rss) / 2 ** 20, 120);
  const { unpackedBytes, packages } = installed();
  bounded("the installed package", "MB", unpackedBytes / 2 ** 20, installedBytesMax / 2 ** 20);
  bounded("installed packages, including ringcache", "packages", packages, packagesMax);
  return results;
}

/** Starts a node. `ms` in the result is the time until its first successful write. */
async function timed(natsUrl, id, more) {
  const port = await freePort();
  const fromMs = performance.now();
  const starting = startServer(natsUrl, id, ["--http", `127.0.0.1:${port}`, ...more]);
  const ms = await until(fromMs, async () => {
    const { ok } = await fetch(`http://127.0.0.1:${port}/entries/first`, { method: "PUT", body: "value" });
    return ok;
  });
  return { ...(await starting), ms };
}

async function until(fromMs, holds) {
  while (!(await holds().catch(() => false))) await sleep(1);
  return performance.now() - fromMs;
}

/** Milliseconds from starting a server to its first write, or undefined if it isn't installed. */
async function startOf(name) {
  const port = await freePort();
  const isRedis = name === "redis-server";
  const fromMs = performance.now();
  const program = startProgram(name, (folder) =>
    isRedis
      ? ["--port", String(port), "--save", "", "--dir", folder]
      : ["-p", String(port), "-l", "127.0.0.1", "-u", "nobody"],
  );
  const request = isRedis ? "SET first value\r\n" : "set first 0 0 5\r\nvalue\r\n";
  try {
    return await until(fromMs, async () => {
      if (program.failure() !== undefined) return true;
      return (await answerTo(port, request)).length > 0;
    }).then((ms) => (program.failure() === undefined ? ms : undefined));
  } finally {
    program.stop();
  }
}

function answerTo(port, request) {
  return new Promise((resolve, reject) => {
    const socket = createConnection(port, "127.0.0.1", () => socket.write(request));
    socket.on("error", reject).once("data", (data) => {
      socket.destroy();
      resolve(data);
    });
  });
}

/** Counts the writes completed in one second, with one in flight per client. */
async function writesOfASecond(port) {
  let count = 0;
  const request = `SET key ${"v".repeat(100)}\r\n`;
  const sockets = Array.from({ length: clients }, () => {
    const socket = createConnection(port, "127.0.0.1", () => socket.write(request));
    return socket
      .on("error", () => {})
      .on("data", () => {
        count++;
        socket.write(request);
      });
  });
  await sleep(1_000);
  for (const socket of sockets) socket.destroy();
  return count;
}

function installed() {
  const npm = (...args) => execFileSync("npm", args, { cwd: root, encoding: "utf8", maxBuffer: 2 ** 26 });
  const [{ unpackedSize }] = JSON.parse(npm("pack", "--dry-run", "--json", "--ignore-scripts"));
  const list = npm("ls", "--omit=dev", "--omit=optional", "--omit=peer", "--all", "--parseable");
  return { unpackedBytes: unpackedSize, packages: list.trim().split("\n").length };
}
