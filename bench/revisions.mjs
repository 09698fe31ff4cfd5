/**
 * Compares this tree with another revision (`--base`) in alternating rounds. Nodes run as in production:
 * `ringcache start` and a real nats-server. The Redis server is driven by `redis-benchmark` (50 connections,
 * 100-byte values), the HTTP server by 64 connections, and calls between nodes by each revision's own
 * `routed-rpc` worker.
 *
 * Reports throughput and operations per CPU second over all nodes. A ratio below 1 is a regression. `start` and
 * `failover` report times instead, so there a ratio above 1 is. `start` needs a base of 0.4.0 or later.
 */
import { join } from "node:path";
import { Redis } from "ioredis";
import { buildRevision } from "../scripts/revision.mjs";
import { root } from "../scripts/setup.mjs";
import { startFleet } from "./fleet/deployment.mjs";
import { benchmark } from "./redis.mjs";
import { inBatches } from "./support/batches.mjs";
import { compare, measure } from "./support/compare.mjs";
import { measureBusyFailover, startCluster } from "./support/failover.mjs";
import { startFolder, startNats, startServer, startWorker } from "./support/processes.mjs";
import { settled } from "./support/settle.mjs";
import { startCases, startCpuMs } from "./support/start-cost.mjs";

const target = 0.95;

export async function run(plan) {
  const nats = await startNats();
  const folders = { subject: root, baseline: buildRevision(plan.base) };
  const results = [];
  for (const part of [start, local, replicated, forwarded, deletes, http, routed, failover].filter(
    ({ name }) => plan.only.test(name),
  ))
    results.push(...(await part(plan, nats.url, folders)));
  return results;
}

/** Calls `make(folder, name)` for both revisions and returns the results by name. */
async function both(folders, make) {
  const made = {};
  for (const [name, folder] of Object.entries(folders)) made[name] = await make(folder, name);
  return made;
}

async function ratios(name, subjects, plan) {
  const measured = await measure(subjects, plan);
  const perCpu = (list) => list.map(({ cpuMicros }) => ({ perCpuSecond: 1e6 / cpuMicros }));
  const [subject, baseline] = [perCpu(measured.subject), perCpu(measured.baseline)];
  return [
    compare({ name: `${name}: throughput`, unit: "operations/s", field: "perSecond", ...measured, target }),
    compare({
      ...{ name: `${name}: per second of CPU time`, unit: "operations/s" },
      ...{ field: "perCpuSecond", subject, baseline, target },
    }),
  ];
}

async function start(plan, _nats, folders) {
  const results = [];
  for (const [name, argsOf] of Object.entries(startCases)) {
    const subjects = await both(folders, (folder) => {
      // The warm-up fills a new compile cache. One from an earlier run has the bytecode for that run's options.
      const temporaryFolder = startFolder().url;
      const run = async () => ({ ms: await startCpuMs(argsOf, folder, temporaryFolder) });
      return { processes: [], servers: [], run };
    });
    const measured = await measure(subjects, plan);
    const bound = { target: 1.05, atMost: true };
    results.push(
      compare({ name: `start of ${name}: CPU time`, unit: "ms", field: "ms", ...measured, ...bound }),
    );
  }
  return results;
}

/** Starts a separate cluster and waits until it is stable. */
async function cluster(nats, folder, clusterName, size, more) {
  const nodes = [];
  for (let i = 1; i <= size; i++) {
    const args = ["--platform", clusterName, "--redis", "127.0.0.1:0", "--max-memory", "1gb", ...more];
    nodes.push(await startServer(nats, `node-${i}`, args, folder));
  }
  for (const { port } of nodes) await settled(port, size);
  return { port: nodes[0].redisPort, httpPort: nodes[0].port, processes: nodes.map(({ worker }) => worker) };
}

async function redisCases(plan, nodes, cases) {
  const results = [];
  for (const { name, ...what } of cases) {
    const subjects = await both(nodes, async ({ port, processes }) => {
      let perSecond = 20_000;
      const run = async (seconds) => {
        const done = await benchmark({ port }, { ...what, requests: Math.round(perSecond * seconds) });
        perSecond = done.perSecond;
        return done;
      };
      return { processes, servers: processes, run };
    });
    results.push(...(await ratios(name, subjects, plan)));
  }
  return results;
}

const named = (tests, pipelines, more = "") =>
  pipelines.flatMap((pipeline) =>
    tests.map((test) => ({ name: `${test}, pipeline ${pipeline}${more}`, test, pipeline })),
  );

async function local(plan, nats, folders) {
  const nodes = await both(folders, (folder, name) =>
    cluster(nats, folder, `local-${name}`, 1, ["--backups", "0"]),
  );
  for (const { port } of Object.values(nodes)) {
    await benchmark({ port }, { test: "SET", pipeline: 16, requests: 1_000_000 });
  }
  return redisCases(plan, nodes, named(["GET", "SET", "INCR", "MSET"], [1, 16]));
}

/** Two nodes with one replica. All requests go to one node, so half of them are routed. */
async function replicated(plan, nats, folders) {
  const nodes = await both(folders, (folder, name) =>
    cluster(nats, folder, `copied-${name}`, 2, ["--backups", "1"]),
  );
  return redisCases(plan, nodes, named(["SET", "GET", "MSET"], [1, 16], ", two nodes with a replica"));
}

/**
 * Three nodes with default settings. All requests go to one node, which forwards two of three keys.
 *
 * @type {typeof replicated}
 */
async function forwarded(plan, nats, folders) {
  const nodes = await both(folders, (folder, name) => cluster(nats, folder, `forwarded-${name}`, 3, []));
  const keys = 100_000;
  for (const { port } of Object.values(nodes))
    await benchmark({ port }, { test: "SET", pipeline: 16, requests: 3 * keys, keys });
  const key = "key:__rand_int__";
  const commands = {
    GET: ["GET", key],
    "MGET of 10": ["MGET", ...Array(10).fill(key)],
    EXISTS: ["EXISTS", key],
    SET: ["SET", key, "v".repeat(100)],
    INCR: ["INCR", "counter:__rand_int__"],
    HSET: ["HSET", "hash:__rand_int__", "field", "value"],
    PUBLISH: ["PUBLISH", "channel", "message"],
  };
  const cases = named(Object.keys(commands), [1, 16], ", three nodes");
  return redisCases(
    plan,
    nodes,
    cases.map((one) => ({ ...one, command: commands[one.test], keys })),
  );
}

/**
 * Deletes ten stored keys per call, on three nodes with default settings: with `deleteMany` of `sharedCache`, and with DEL.
 *
 * @type {typeof replicated}
 */
async function deletes(plan, nats, folders) {
  const countOf = (seconds) => Math.ceil(2_500 * seconds);
  const subjectOf = (processes, setBatches, deleteBatches) => ({
    ...{ processes, servers: processes },
    before: (seconds) => setBatches(countOf(seconds)),
    async run(seconds) {
      const [operations, fromMs] = [countOf(seconds), performance.now()];
      if ((await deleteBatches(operations)) !== 10 * operations)
        throw new Error("some keys were not deleted");
      return { operations, perSecond: (1_000 * operations) / (performance.now() - fromMs) };
    },
  });
  const fleets = await both(folders, (release) => startFleet("sharedCache", 3, "web-calls.mjs", { release }));
  const libraries = await both(fleets, ({ applications }) =>
    subjectOf(
      applications,
      (count) => applications[0].call("setBatches", count),
      (count) => applications[0].call("deleteBatches", count),
    ),
  );
  const results = await ratios("deleteMany of 10, three processes", libraries, plan);
  await both(fleets, (fleet) => fleet.stop());
  const servers = await both(folders, async (folder, name) => {
    const { port, processes } = await cluster(nats, folder, `deletes-${name}`, 3, []);
    const redis = new Redis(port, "127.0.0.1", { retryStrategy: null });
    return subjectOf(
      processes,
      (count) => inBatches(count, (keys) => redis.mset(keys.flatMap((key) => [key, "value"]))),
      (count) => inBatches(count, (keys) => redis.del(keys)),
    );
  });
  return [...results, ...(await ratios("DEL of 10, three nodes", servers, plan))];
}

async function http(plan, nats, folders) {
  const nodes = await both(folders, (folder, name) => cluster(nats, folder, `http-${name}`, 1, []));
  const load = startWorker("the load", "http-load.mjs");
  const subjects = await both(nodes, async ({ httpPort, processes }) => {
    const name = `port ${httpPort}`;
    const body = JSON.stringify({ key: "key", value: "v".repeat(100) });
    await fetch(`http://127.0.0.1:${httpPort}/set`, { method: "POST", body });
    await load.call("open", name, httpPort, ["/get?key=key"], 64);
    return { processes, servers: processes, run: (seconds) => load.call("run", name, seconds) };
  });
  return ratios("GET /get", subjects, plan);
}

async function routed(plan, nats, folders) {
  const pairs = await both(folders, async (folder, name) => {
    const file = join(folder, "bench", "workers", "cache-node.mjs");
    const [a, b] = [startWorker(`${name}-a`, file), startWorker(`${name}-b`, file)];
    const options = { platform: `routed-${name}` };
    await a.call("join", nats, "node-a", options);
    await b.call("join", nats, "node-b", options);
    for (const node of [a, b]) await node.call("settled", 2);
    await a.call("fill", "node-b", 1_000, 64);
    return [a, b];
  });
  const results = [];
  for (const inFlight of [64, 1]) {
    const subjects = await both(pairs, async (processes) => ({
      ...{ processes, servers: processes },
      run: (seconds) => processes[0].call("run", inFlight, seconds),
    }));
    results.push(...(await ratios(`routed get, ${inFlight} in flight`, subjects, plan)));
  }
  return results;
}

/**
 * Single kills vary by a factor of two, so each round has four per revision: of the coordinator and of another node, with
 * either revision going first.
 *
 * @type {typeof routed}
 */
async function failover({ rounds, seconds }, _nats, folders) {
  const load = startWorker("the load", "busy-load.mjs");
  const clusters = await both(folders, async (folder) => startCluster(await startNats(), load, folder));
  const measured = { subject: [], baseline: [] };
  for (let kill = 0; kill < 4 * rounds; kill++) {
    for (const side of kill % 4 < 2 ? ["subject", "baseline"] : ["baseline", "subject"])
      measured[side].push({ ms: await measureBusyFailover(clusters[side], kill % 2 === 0, 1_000 * seconds) });
  }
  const name = "from kill -9 until 128 keys are written";
  return [compare({ name, unit: "ms", field: "ms", ...measured, target: 1.05, atMost: true })];
}
