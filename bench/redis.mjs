/**
 * ringcache's Redis server against a real redis-server, in alternating rounds of `redis-benchmark`: GET, SET,
 * INCR and MSET (ten keys), 50 connections, pipelines of 1 and 16, 100-byte values and a million random keys.
 * The node runs as in production, except without replicas: `ringcache start --backups 0` and a real
 * nats-server.
 * - `throughput` is measured at the client, and `server CPU time` is the serving process's cost per
 *   operation. When the client takes one of two cores, only CPU time shows what a server could do on a
 *   dedicated core.
 * - `plain server`: a minimal node:net server (`workers/plain-redis.mjs`) against Redis, as a baseline for
 *   Node.js itself.
 * - `through a node that doesn't own the keys`: routed GETs against GETs sent to the owner. CPU time covers
 *   both nodes.
 * - `two nodes`: `redis-benchmark --cluster`, which sends each key to its owner, against one node. On two
 *   cores the client starves the second node, so compare CPU time: the same cost per operation means twice
 *   the throughput, given enough cores.
 */
import { spawn } from "node:child_process";
import { connect, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { programPath } from "../scripts/programs.mjs";
import { compare, measure } from "./support/compare.mjs";
import { cpuMicrosOf } from "./support/cpu.mjs";
import { startNats, startProgram, startServer, startWorker } from "./support/processes.mjs";
import { settled } from "./support/settle.mjs";

const connections = 50;
const valueBytes = 100;
const keyCount = 1_000_000;
const tests = ["GET", "SET", "INCR", "MSET"];
/** The commands that the plain server implements. */
const plainTests = ["GET", "SET"];
const pipelines = [1, 16];
/** A key pattern that the hash tag pins to one slot. See {@link tagOf}. */
const key = (tag) => `key:${tag}__rand_int__`;

export async function run(plan) {
  const nats = await startNats();
  const flagsFor = (name) => [
    "--platform",
    name,
    "--redis",
    "127.0.0.1:0",
    "--backups",
    "0",
    "--max-memory",
    "1gb",
  ];
  const single = await startServer(nats.url, "node-1", flagsFor("single"));
  await settled(single.port, 1);
  const redis = await startRedisServer();
  const results = [];
  const node = { port: single.redisPort, processes: [single.worker] };
  const reference = { port: redis.port, processes: [redis] };
  const worker = startWorker("the plain server", "plain-redis.mjs");
  const plain = { port: await worker.call("listen"), processes: [worker] };
  for (const server of [node, reference, plain]) await fill(server);
  for (const pipeline of pipelines) {
    for (const test of tests)
      results.push(...(await against(plan, test, pipeline, { node, reference, plain })));
  }
  results.push(...(await clustered(plan, nats, flagsFor, node)));
  return results;
}

async function against(plan, test, pipeline, { node, reference, plain }) {
  const subject = (server) => ({
    servers: server.processes,
    processes: server.processes,
    run: (seconds) => load(server, { test, pipeline, seconds }),
  });
  const isPlain = plainTests.includes(test);
  const subjects = { node: subject(node), redis: subject(reference) };
  if (isPlain) subjects.plain = subject(plain);
  const measured = await measure(subjects, plan);
  const target = pipeline === 1 ? 1 : 0.9;
  const name = `${test}, pipeline ${pipeline}`;
  const results = pair(`${name}, against Redis`, measured.node, measured.redis, target);
  if (isPlain)
    results.push(...pair(`${name}, plain server against Redis`, measured.plain, measured.redis, null));
  return results;
}

/** Compares throughput and operations per CPU second. Higher is better for both. */
export function pair(name, subject, baseline, target, cpuTarget = target) {
  const perCpu = (list) =>
    list.map(({ serverCpuMicros, ...rest }) => ({ ...rest, perCpuSecond: 1e6 / serverCpuMicros }));
  return [
    compare({
      name: `${name}: throughput`,
      unit: "operations/s",
      field: "perSecond",
      subject,
      baseline,
      target,
    }),
    compare({
      ...{ name: `${name}: per second of server CPU time`, unit: "operations/s" },
      ...{ field: "perCpuSecond", subject: perCpu(subject), baseline: perCpu(baseline), target: cpuTarget },
    }),
  ];
}

async function clustered(plan, nats, flagsFor, single) {
  const nodes = [];
  for (const name of ["node-1", "node-2"]) nodes.push(await startServer(nats.url, name, flagsFor("pair")));
  for (const { port } of nodes) await settled(port, 2);
  const processes = nodes.map(({ worker }) => worker);
  const [first, second] = nodes.map(({ redisPort: port }) => ({ port, processes }));
  const tag = await tagOf(nodes[0].port, "node-1");
  const options = { command: ["GET", key(tag)], pipeline: 16 };
  await load(first, {
    command: ["SET", key(tag), "v".repeat(valueBytes)],
    pipeline: 16,
    requests: keyCount / 4,
  });
  const through = (server, servers) => ({
    servers,
    processes,
    run: (seconds) => load(server, { ...options, seconds }),
  });
  const routed = await measure(
    { owner: through(first, [processes[0]]), other: through(second, processes) },
    plan,
  );
  const both = { port: first.port, processes, cluster: true };
  await load(both, { test: "SET", pipeline: 16, requests: keyCount });
  const gets = (server) => ({
    servers: server.processes,
    processes: server.processes,
    run: (seconds) => load(server, { test: "GET", pipeline: 16, seconds }),
  });
  const pairOfNodes = await measure({ one: gets(single), two: gets(both) }, plan);
  const [throughput, cpu] = pair(
    "GET of two nodes, with --cluster, against one node",
    pairOfNodes.two,
    pairOfNodes.one,
    null,
  );
  return [
    ...pair(
      "GET through a node that doesn't own the keys, against their owner",
      routed.other,
      routed.owner,
      0.5,
    ),
    throughput,
    cpu,
  ];
}

/** Finds a hash tag whose slot belongs to `owner`. */
async function tagOf(httpPort, owner) {
  for (let i = 0; ; i++) {
    const tag = `{${i}}`;
    const response = await fetch(`http://127.0.0.1:${httpPort}/owner?key=${encodeURIComponent(tag)}`);
    if ((await response.json()).owner === owner) return tag;
  }
}

async function fill(server) {
  await load(server, { test: "SET", pipeline: 16, requests: keyCount });
}

/** Sends `requests` requests, or enough to last about `seconds` at the rate of the previous identical run. */
export async function load(server, { seconds, requests, ...what }) {
  if (requests !== undefined) return benchmark(server, { ...what, requests });
  server.rates ??= new Map();
  const memory = server.rates;
  const name = JSON.stringify(what);
  if (!memory.has(name)) memory.set(name, (await benchmark(server, { ...what, requests: 10_000 })).perSecond);
  const measured = await benchmark(server, {
    ...what,
    requests: Math.max(1_000, Math.round(memory.get(name) * seconds)),
  });
  memory.set(name, measured.perSecond);
  return measured;
}

/** Runs `redis-benchmark` once; resolves with `{ operations, perSecond }`. */
export async function benchmark(
  { port, cluster, tls = [] },
  { test, command, pipeline, requests, keys = keyCount },
) {
  const args = [
    "-h",
    "127.0.0.1",
    "-p",
    String(port),
    "--csv",
    "-n",
    String(requests),
    "-c",
    String(connections),
  ];
  args.push("-P", String(pipeline), "-d", String(valueBytes), "-r", String(keys));
  args.push(...tls);
  if (cluster) args.push("--cluster");
  args.push(...(command ?? ["-t", test.toLowerCase()]));
  const child = spawn("redis-benchmark", args, { stdio: ["ignore", "pipe", "pipe"] });
  let [text, complaint] = ["", ""];
  child.stdout.setEncoding("utf8").on("data", (chunk) => (text += chunk));
  child.stderr.setEncoding("utf8").on("data", (chunk) => (complaint += chunk));
  const code = await new Promise((resolve, reject) => child.on("error", reject).on("close", resolve));
  const perSecond = Number(/^"[^"]*","([\d.]+)"/m.exec(text.split("\n").slice(1).join("\n"))?.[1]);
  if (code !== 0 || !(perSecond > 0))
    throw new Error(`redis-benchmark ${args.join(" ")}: ${complaint || text}`);
  return { operations: requests, perSecond };
}

/** Reads a numeric INFO field. The field "keys" returns DBSIZE. */
export async function info(port, field) {
  const socket = connect(port, "127.0.0.1", () => socket.write("INFO\r\nDBSIZE\r\nQUIT\r\n"));
  let text = "";
  for await (const chunk of socket) text += chunk;
  const figure = field === "keys" ? /^:(\d+)\r$/m : new RegExp(`^${field}:(\\d+)`, "m");
  return Number(figure.exec(text)[1]);
}

/** Starts redis-server without persistence, unless the arguments in `more` enable it. */
export function startRedisServer(...more) {
  return startRedisProgram("redis-server", more);
}

/**
 * @param {string} name `redis-server`, or a compatible program.
 * @param {string[]} more
 */
export async function startRedisProgram(name, more) {
  const port = await freePort();
  const settings = ["--port", String(port), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"];
  const server = startProgram(programPath(name), (folder) => [...settings, "--dir", folder, ...more]);
  const giveUpAt = performance.now() + 10_000;
  while (!(await answersPing(port))) {
    if (server.failure() !== undefined || performance.now() > giveUpAt) {
      throw new Error(`${name} didn't start: ${server.failure() ?? "no answer"}`);
    }
    await sleep(20);
  }
  return { port, pid: server.pid, cpuMicros: () => cpuMicrosOf(server.pid), stop: server.stop };
}

export function freePort() {
  return new Promise((resolve, reject) => {
    const server = createServer().on("error", reject);
    server.listen(0, "127.0.0.1", () => {
      const { port } = server.address();
      server.close(() => resolve(port));
    });
  });
}

function answersPing(port) {
  return new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1", () => socket.write("PING\r\n"));
    socket.on("data", (reply) => {
      resolve(String(reply) === "+PONG\r\n");
      socket.destroy();
    });
    socket.on("error", () => resolve(false));
    socket.on("close", () => resolve(false));
  });
}
