/**
 * How fast data reaches a new node. One node holds 500 MB in values of 100 bytes, 4 KiB or 64 KiB, and a
 * second node joins. It receives half of the data without replicas, and all of it with one replica. The
 * baseline is a Redis full sync of the same entries at its fastest: no compression, and no waiting for other
 * replicas. The three cases alternate and are compared by time per megabyte. Meanwhile, 500 gets per second
 * go to both nodes, or to the Redis primary.
 *
 * Slow gets coincide with full garbage collections on the receiver. Node's socket buffers trigger one for about every
 * 35 MB received, and no public API reuses them on an accepted TLS connection.
 */
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { startRedisServer } from "./redis.mjs";
import { compare, compareToBound, median } from "./support/compare.mjs";
import { startNats, startServer, startWorker } from "./support/processes.mjs";
import { step } from "./support/progress.mjs";
import { getJson, settled } from "./support/settle.mjs";

const totalBytes = 500_000_000;
const sizes = [
  ["100 B", 100],
  ["4 KiB", 4 * 1024],
  ["64 KiB", 64 * 1024],
];
/** Maximum time per byte, relative to a Redis full sync. */
const timesMax = 2;
const p99MsMax = 10;
const pollMs = 10;
/** Poll rarely while data moves, because each poll takes CPU time away from the move. */
const slowPolling = { everyMs: 50, waitMsMax: 600_000 };

export async function run({ rounds, only }) {
  const nats = await startNats();
  const results = [];
  for (const [i, [name, valueBytes]] of sizes.entries()) {
    if (!only.test(name)) continue;
    const subjects = {
      "without a replica": await cluster(nats, valueBytes, 0),
      "with a replica": await cluster(nats, valueBytes, 1),
      redis: await redis(valueBytes),
    };
    const measured = Object.fromEntries(Object.keys(subjects).map((subject) => [subject, []]));
    for (let round = 0; round < rounds; round++) {
      step(i * rounds + round, sizes.length * rounds, `joins, now with values of ${name}`);
      for (const [subject, { join }] of Object.entries(subjects)) measured[subject].push(await join());
    }
    for (const { stop } of Object.values(subjects)) await stop();
    const { redis: baseline, ...nodes } = measured;
    for (const [how, subject] of Object.entries(nodes))
      results.push(...comparisons(name, how, subject, baseline));
  }
  return results;
}

function comparisons(size, how, subject, baseline) {
  const name = `${size}, ${how}`;
  return [
    compare({
      name: `${name}: time per megabyte, against Redis`,
      unit: "ms/MB",
      field: "msPerMegabyte",
      subject,
      baseline,
      target: timesMax,
      atMost: true,
    }),
    compare({
      name: "its CPU time, both processes",
      unit: "ms/MB",
      field: "cpuMsPerMegabyte",
      subject,
      baseline,
    }),
    compareToBound({
      name: "GET p99 during the move",
      unit: "ms",
      value: median(subject.map(({ p99Ms }) => p99Ms)),
      bound: p99MsMax,
    }),
    compare({
      name: "GET p99 during the move, against Redis",
      unit: "ms",
      field: "p99Ms",
      subject,
      baseline,
    }),
  ];
}

/** Starts one node that holds all data. `join` adds a second node, measures the move and removes the node. */
async function cluster(nats, valueBytes, backups) {
  const more = ["--platform", `moves-${valueBytes}-${backups}`, "--backups", String(backups)];
  const start = (id) => startServer(nats.url, id, [...more, "--redis", "127.0.0.1:0", "--max-memory", "4gb"]);
  const first = await start("node-1");
  await settled(first.port, 1);
  const load = await filled(first.redisPort, valueBytes);
  return {
    async join() {
      await load.call("start", first.redisPort);
      const [second, { fromMs, cpuMicros }] = await Promise.all([start("node-2"), joining(first)]);
      const secondCpuMicros = await second.worker.cpuMicros();
      await load.call("add", second.redisPort);
      await settled(first.port, 2, slowPolling);
      const tookMs = performance.now() - fromMs;
      const usedMicros =
        (await first.worker.cpuMicros()) - cpuMicros + (await second.worker.cpuMicros()) - secondCpuMicros;
      const latencies = await load.call("stop");
      const { entries, backup_entries: copied } = await getJson(second.port, "/stats");
      await second.worker.stop();
      await settled(first.port, 1, slowPolling);
      return figures((entries + copied) * valueBytes, tookMs, usedMicros, latencies);
    },
    async stop() {
      await first.worker.exit();
      await load.kill();
    },
  };
}

/** Starts the load generator and has it populate the server at `port`. */
async function filled(port, valueBytes) {
  const load = startWorker("the clients", "moves-load.mjs");
  const count = Math.round(totalBytes / valueBytes);
  const atOnce = Math.ceil(count / 10);
  for (let from = 0; from < count; from += atOnce) {
    await load.call("fill", port, from, Math.min(from + atOnce, count), valueBytes);
  }
  return load;
}

/** Resolves when the node's partition map lists a second member. */
async function joining({ port, worker }) {
  const cpuMicros = await worker.cpuMicros();
  while ((await getJson(port, "/status")).members.length < 2) await sleep(pollMs);
  return { fromMs: performance.now(), cpuMicros };
}

/** Starts a Redis that holds all data. `join` adds a replica, measures the sync and removes the replica. */
async function redis(valueBytes) {
  const start = () =>
    startRedisServer(...["--repl-diskless-sync-delay", "0", "--rdbcompression", "no", "--save", ""]);
  const first = await start();
  const load = await filled(first.port, valueBytes);
  return {
    async join() {
      const second = await start();
      await load.call("start", first.port);
      const before = first.cpuMicros() + second.cpuMicros();
      const fromMs = performance.now();
      await ask(second.port, `REPLICAOF 127.0.0.1 ${first.port}`);
      while (!(await ask(second.port, "INFO replication")).includes("master_link_status:up"))
        await sleep(pollMs);
      const tookMs = performance.now() - fromMs;
      const usedMicros = first.cpuMicros() + second.cpuMicros() - before;
      const latencies = await load.call("stop");
      second.stop();
      return figures(totalBytes, tookMs, usedMicros, latencies);
    },
    async stop() {
      first.stop();
      await load.kill();
    },
  };
}

function figures(sizeBytes, tookMs, cpuMicros, { p99Ms }) {
  const megabytes = sizeBytes / 1e6;
  return { msPerMegabyte: tookMs / megabytes, cpuMsPerMegabyte: cpuMicros / 1_000 / megabytes, p99Ms };
}

/** Sends one command to Redis and returns the raw reply. */
async function ask(port, command) {
  const socket = connect(port, "127.0.0.1", () => socket.write(`${command}\r\nQUIT\r\n`));
  let text = "";
  for await (const chunk of socket) text += chunk;
  return text;
}
