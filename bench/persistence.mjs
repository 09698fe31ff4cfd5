/**
 * The cost of persistence:
 * - SET with `redis-benchmark` (100 bytes, 50 connections, a million keys), against `redis-server
 *   --appendonly yes` with the same `appendfsync`, and against a node without persistence;
 * - bytes written to disk, and event-loop delay during and between checkpoints;
 * - loading a million entries at startup, against Redis loading its RDB;
 * - bytes sent to a node that rejoins a populated two-node cluster.
 *
 * All data goes to the system's temporary folder. If that is a `tmpfs`, the fsync results are meaningless.
 */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { benchmark, startRedisServer } from "./redis.mjs";
import { compare, compareToBound, measure } from "./support/compare.mjs";
import { startNats, startServer, stopProcesses } from "./support/processes.mjs";
import { settled } from "./support/settle.mjs";

const entryCount = 1_000_000;
const entryBytes = 100 + 16;
const keyRange = 1_000_000;
/** A shorter run has too few samples for a meaningful p99.9. */
const delaysSecondsMin = 10;

export async function run(plan) {
  const folder = mkdtempSync(join(tmpdir(), "ringcache-bench-data-"));
  try {
    const nats = await startNats();
    return [
      ...(await writing(plan, nats.url, folder)),
      ...(await keeping(plan, nats.url, folder)),
      ...(await rejoining(nats.url, folder)),
    ];
  } finally {
    // Stop the nodes first, or they would keep writing to the folder.
    await stopProcesses();
    rmSync(folder, { recursive: true, force: true });
  }
}

function node(nats, clusterName, name, folder, ...more) {
  const args = ["--platform", clusterName, "--redis", "127.0.0.1:0", "--max-memory", "1gb", ...more];
  return startServer(nats, name, folder === undefined ? args : [...args, "--data", folder]);
}

async function writing(plan, nats, folder) {
  const alone = ["--backups", "0"];
  const servers = {
    memory: await node(nats, "memory", "node-1", undefined, ...alone),
    everysec: await node(nats, "everysec", "node-1", join(folder, "everysec"), ...alone),
    always: await node(nats, "always", "node-1", join(folder, "always"), "--fsync", "always", ...alone),
  };
  const subjects = {};
  for (const [name, { port, redisPort, worker }] of Object.entries(servers)) {
    await settled(port, 1);
    subjects[name] = { port: redisPort, process: worker };
  }
  for (const fsync of ["everysec", "always"]) {
    const server = await startRedisServer("--appendonly", "yes", "--appendfsync", fsync);
    subjects[`redis-${fsync}`] = { port: server.port, process: server };
  }
  const results = [];
  for (const pipeline of [1, 16]) {
    const measured = await measure(
      Object.fromEntries(
        Object.entries(subjects).map(([name, { port, process }]) => {
          let perSecond = 5_000;
          const run = async (seconds) => {
            const done = await benchmark(
              { port },
              { test: "SET", pipeline, requests: Math.round(perSecond * seconds) },
            );
            perSecond = done.perSecond;
            return done;
          };
          return [name, { servers: [process], processes: [process], run }];
        }),
      ),
      plan,
    );
    const against = (subject, baseline, target) => {
      const name = `SET, pipeline ${pipeline}, ${subject}, against ${baseline}`;
      const pair = { subject: measured[subject], baseline: measured[baseline] };
      const cpu = { unit: "µs/operation", field: "cpuMicros" };
      return [
        compare({ name, unit: "operations/s", field: "perSecond", ...pair, target }),
        compare({ name: "its CPU time", ...cpu, ...pair }),
      ];
    };
    results.push(
      ...against("everysec", "redis-everysec", pipeline === 1 ? 1 : 0.9),
      ...against("always", "redis-always", 0.9),
      ...against("everysec", "memory", 0.9),
    );
  }
  for (const { worker } of Object.values(servers)) await worker.kill();
  return results;
}

async function keeping(plan, nats, folder) {
  const data = join(folder, "keeping");
  const start = () => node(nats, "keeping", "node-1", data, "--backups", "0");
  const before = await start();
  await settled(before.port, 1);
  const set = (requests, pipeline) =>
    benchmark({ port: before.redisPort }, { test: "SET", pipeline, requests });
  // Warm up, so that one-time writes at startup aren't counted.
  await set(entryCount, 16);
  const fromBytes = await before.worker.call("writtenBytes");
  await set(2 * entryCount, 16);
  await sleep(1_500);
  const writtenBytes = (await before.worker.call("writtenBytes")) - fromBytes;
  const spaceBytes = sizeOf(data);
  const delays = await delaysUnder(() => set(50_000, 1), plan, before.worker, join(data, "parts"));
  await before.worker.stop();
  return [
    compareToBound({
      name: `bytes written for ${2 * entryCount} sets`,
      unit: "bytes",
      value: writtenBytes,
      bound: 3 * 2 * entryCount * entryBytes,
    }),
    compareToBound({
      name: "p99.9 event loop delay during a checkpoint",
      unit: "ms",
      value: delays.during,
      bound: 1.5 * delays.otherwise,
    }),
    ...(await loading(nats, start, spaceBytes)),
  ];
}

/** The p99.9 of the node's event-loop delay in milliseconds, during checkpoints and outside them. */
async function delaysUnder(load, { rounds, seconds }, worker, parts) {
  const spans = new Map();
  // Poll, because each checkpoint replaces the previous one.
  const look = () => {
    for (const name of readdirSync(parts)) {
      if (!name.endsWith(".ckpt")) continue;
      const { birthtimeMs, ctimeMs } = statSync(join(parts, name));
      spans.set(`${name} ${birthtimeMs}`, [birthtimeMs, ctimeMs]);
    }
  };
  const timer = setInterval(look, 100);
  await worker.call("watchDelays");
  const untilMs = performance.now() + 1_000 * Math.max(rounds * seconds, delaysSecondsMin);
  while (performance.now() < untilMs) await load();
  const delays = await worker.call("takeDelays");
  clearInterval(timer);
  look();
  const [during, otherwise] = [[], []];
  for (const [fromMs, delayMs] of delays) {
    const met = [...spans.values()].some(
      ([beganMs, endedMs]) => beganMs < fromMs + delayMs && endedMs > fromMs,
    );
    (met ? during : otherwise).push(delayMs);
  }
  return { during: slowest(during), otherwise: slowest(otherwise) };
}

function slowest(delays) {
  return delays.sort((a, b) => a - b)[Math.floor(0.999 * delays.length)];
}

async function loading(nats, start, spaceBytes) {
  // Startup time without persistence is subtracted, to isolate the time spent loading.
  const bare = await timeOf(() => node(nats, "empty", "node-1", undefined, "--backups", "0"));
  const full = await timeOf(start);
  const redis = await startRedisServer("--enable-debug-command", "yes");
  await benchmark({ port: redis.port }, { test: "SET", pipeline: 16, requests: 3 * entryCount });
  const redisMs = reloadMs(redis);
  const liveBytes = 0.95 * keyRange * entryBytes;
  return [
    compareToBound({
      name: "loading a million entries at startup, against Redis's RDB",
      unit: "ms",
      value: full - bare,
      bound: redisMs,
    }),
    compareToBound({
      name: "disk usage",
      unit: "bytes",
      value: spaceBytes,
      bound: 2.2 * liveBytes + 192 * 1024 * 1024,
    }),
  ];
}

async function timeOf(start) {
  const fromMs = performance.now();
  await start();
  return performance.now() - fromMs;
}

function sizeOf(folder) {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .reduce((sum, entry) => sum + statSync(join(entry.parentPath, entry.name)).size, 0);
}

async function rejoining(nats, folder) {
  const start = (name) => node(nats, "rejoining", name, join(folder, name));
  const [first, second] = [await start("node-1"), await start("node-2")];
  for (const { port } of [first, second]) await settled(port, 2);
  await benchmark({ port: first.redisPort }, { test: "SET", pipeline: 16, requests: entryCount });
  await second.worker.stop();
  const changed = 100_000;
  await benchmark({ port: first.redisPort }, { test: "SET", pipeline: 16, requests: changed });
  const back = await start("node-2");
  for (const { port } of [first, back]) await settled(port, 2);
  const response = await fetch(`http://127.0.0.1:${back.port}/metrics`);
  const text = await response.text();
  const received = Number(/^ringcache_copy_received_bytes_total(?:\{.*\})? (\S+)/m.exec(text)[1]);
  const bound = 2 * changed * (entryBytes + 30);
  return [
    compareToBound({
      name: `data sent to a node that missed ${changed} sets`,
      unit: "bytes",
      value: received,
      bound,
    }),
  ];
}

/** How long Redis takes to load its RDB file. */
function reloadMs({ port }) {
  const ask = (...command) =>
    execFileSync("redis-cli", ["-p", String(port), ...command], { encoding: "utf8" });
  ask("SAVE");
  const fromMs = performance.now();
  const answer = ask("DEBUG", "RELOAD", "NOSAVE").trim();
  if (answer !== "OK") throw new Error(`DEBUG RELOAD: ${answer}`);
  return performance.now() - fromMs;
}
