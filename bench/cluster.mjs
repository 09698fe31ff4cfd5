/**
 * The default deployment (three nodes, one replica) against Redis with a replica, and one node against one Redis.
 * Valkey is a second baseline where it is installed. The CPU time of all server processes counts, including NATS.
 */
import { benchmark, load } from "./redis.mjs";
import { compare, measure, median } from "./support/compare.mjs";
import {
  baselineNames,
  startApplications,
  startBaseline,
  startNodes,
  waitingBaseline,
} from "./support/deployments.mjs";
import { startWorker } from "./support/processes.mjs";

/**
 * @typedef {import("./support/deployments.mjs").Deployment} Deployment
 * @typedef {{ rounds: number, seconds: number, warmUpSeconds: number, only: RegExp }} Plan
 * @typedef {{ name: string, target?: number, command: string[], pipeline?: number, keys?: number, cluster?: boolean, fill?: string[] }} Case
 * @typedef {Record<string, number | undefined>} Targets By subject, against Redis.
 * @typedef {{ name: string, workload: import("./workers/zipf-application.mjs").Workload, targets: Targets }} ApplicationCase
 */

const key = "key:__rand_int__";
const value = "v".repeat(100);
const get = ["GET", key];
const plainSet = ["SET", "plain:__rand_int__", value];
const setEx = ["SET", key, value, "EX", "3600"];
/** redis-benchmark replaces the tag with one of the node that it is connected to. */
const taggedKey = "key:{tag}:__rand_int__";
const taggedSet = setEx.with(1, taggedKey);
const hash = "hash:__rand_int__";
const fillHash = ["HSET", hash, ...[1, 2, 3, 4, 5].flatMap((i) => [`field${i}`, "v".repeat(20)])];
const hset = ["HSET", hash, "field3", "w".repeat(20)];
const zadd = ["ZADD", "board", "__rand_int__", "member:__rand_int__"];
const latencyRate = 5_000;

/** @type {(name: string, command: string[], fill: string[], targets: [atPipeline1: number, at16: number]) => Case[]} */
function throughPlainPort(name, command, fill, targets) {
  return [1, 16].map((pipeline, i) => ({
    name: `three nodes: ${name}, pipeline ${pipeline}`,
    command,
    fill,
    pipeline,
    target: targets[i],
  }));
}

/** @type {Case[]} */
const clusterCases = [
  ...throughPlainPort("GET", get, setEx, [0.45, 0.55]),
  ...throughPlainPort("SET EX", setEx, setEx, [0.35, 0.7]),
  ...throughPlainPort("EXISTS", ["EXISTS", key], setEx, [0.38, 0.25]),
  ...throughPlainPort("TTL", ["TTL", key], setEx, [0.38, 0.25]),
  ...throughPlainPort("HGETALL", ["HGETALL", hash], fillHash, [0.4, 0.35]),
  ...throughPlainPort("HSET", hset, fillHash, [0.3, 0.4]),
  { name: "cluster client: SET EX, pipeline 16", command: taggedSet, cluster: true, fill: taggedSet },
  { name: "cluster client: GET, pipeline 16", command: ["GET", taggedKey], cluster: true, fill: taggedSet },
];

/** @type {Case[]} */
const singleCases = [
  { name: "one node: GET", command: get, target: 1 },
  { name: "one node: SET EX", command: setEx, target: 1 },
  { name: "one node: SET", command: plainSet, fill: plainSet, target: 1 },
  { name: "one node: INCR", command: ["INCR", "counter:__rand_int__"], target: 1 },
  { name: "one node: HSET", command: hset, fill: fillHash, target: 0.8 },
  { name: "one node: HGETALL", command: ["HGETALL", hash], fill: fillHash, target: 0.8 },
  { name: "one node: ZADD among 100,000", command: zadd, fill: zadd, keys: 100_000, target: 0.5 },
  {
    name: "one node: ZRANGE of 10",
    command: ["ZRANGE", "board", "0", "9"],
    fill: zadd,
    keys: 100_000,
    target: 0.5,
  },
];

/** Options of `createCache`, by the name of the subject. */
const libraries = {
  ringcache: {},
  "with near": { near: { maxMemory: "64mb", frozen: true } },
  "with two replicas": { backups: 2 },
};

/** @type {(writes: number, inFlight: number, getTarget: number, targets: Targets) => ApplicationCase[]} */
function smallObjects(writes, inFlight, getTarget, targets) {
  const workload = { writes, inFlight, valueBytes: 300, exponent: 0.99, ttl: 3_600 };
  const load = `${100 * writes}% writes, ${inFlight} in flight`;
  return [
    { name: `get, ${load}`, workload: { ...workload, read: "get" }, targets: { ringcache: getTarget } },
    { name: `getOrSet, ${load}`, workload: { ...workload, read: "getOrSet" }, targets },
  ];
}

/**
 * By rising share of writes: a near cache that has stopped admitting values takes some seconds to start again.
 *
 * @type {ApplicationCase[]}
 */
const applicationCases = [
  ...smallObjects(0.01, 32, 1.6, { ringcache: 1.5, "with near": 2, "with two replicas": 2.5 }),
  ...smallObjects(0.01, 1, 1.6, { ringcache: 1.5, "with near": 3 }),
  ...smallObjects(0.1, 32, 1, { ringcache: 0.9, "with near": 0.9 }),
  ...smallObjects(0.1, 1, 1.5, { ringcache: 1.4, "with near": 1.4 }),
  // Modelled on a cluster in Twitter's published cache statistics (Yang, Yue and Rashmi, OSDI 2020).
  {
    name: "getOrSet, 7% writes, 2.4 KB values",
    workload: { read: "getOrSet", writes: 0.07, inFlight: 32, valueBytes: 2_400, exponent: 1.1, ttl: 60 },
    targets: { ringcache: undefined, "with near": undefined },
  },
];

/** @param {Plan} plan */
export async function run(plan) {
  return [
    ...(await servers(plan, 3, clusterCases)),
    ...(await mixed(plan)),
    ...(await latencies(plan)),
    ...(await applications(plan)),
    ...(await servers(plan, 1, singleCases)),
  ];
}

/**
 * @param {number} nodes
 * @returns {Promise<Record<string, Deployment>>}
 */
async function deploy(nodes) {
  /** @type {Record<string, Deployment>} */
  const all = { ringcache: await startNodes(nodes) };
  for (const name of baselineNames) all[name] = await startBaseline(name, nodes > 1);
  return all;
}

/**
 * @param {Plan} plan
 * @param {number} nodes
 * @param {Case[]} cases
 */
async function servers(plan, nodes, cases) {
  const chosen = cases.filter(({ name }) => plan.only.test(name));
  if (chosen.length === 0) return [];
  const all = await deploy(nodes);
  const results = [];
  let filled;
  for (const { name, target, command, pipeline = 16, keys = 1_000_000, cluster, fill = setEx } of chosen) {
    /** @type {Record<string, object>} */
    const subjects = {};
    for (const [which, { port, processes, countMessages }] of Object.entries(all)) {
      const server = { port, cluster: cluster && which === "ringcache" };
      if (filled !== fill)
        await benchmark(server, { command: fill, pipeline: 16, keys, requests: Math.max(keys, 500_000) });
      const run = (/** @type {number} */ seconds) => load(server, { command, pipeline, keys, seconds });
      // A run's length is estimated from the one before, so the first ones are too short for V8 to finish compiling.
      for (let i = 0; i < 2; i++) await run(plan.warmUpSeconds);
      subjects[which] = { servers: processes, processes, countMessages, run };
    }
    filled = fill;
    results.push(...(await costs(name, subjects, plan, { ringcache: target })));
  }
  for (const deployment of Object.values(all)) await deployment.stop();
  return results;
}

/** @param {Plan} plan */
async function mixed(plan) {
  const name = "three nodes: sessions, counters and locks in database 1";
  if (!plan.only.test(name)) return [];
  const all = await deploy(3);
  const client = startWorker("the clients", "mixed-load.mjs");
  /** @type {Record<string, object>} */
  const subjects = {};
  for (const [which, deployment] of Object.entries({ ...all, [waitingBaseline]: all.Redis })) {
    const run = async (/** @type {number} */ seconds) => {
      const operations = await client.call("run", deployment.port, which === waitingBaseline, seconds);
      return { operations, perSecond: operations / seconds };
    };
    subjects[which] = { ...deployment, servers: deployment.processes, run };
  }
  const results = await costs(
    name,
    subjects,
    { ...plan, warmUpSeconds: 10 * plan.warmUpSeconds },
    { ringcache: undefined },
  );
  for (const deployment of Object.values(all)) await deployment.stop();
  return results;
}

/** @param {Plan} plan */
async function applications(plan) {
  /** @type {Record<string, Awaited<ReturnType<typeof startApplications>>>} */
  const started = {};
  const results = [];
  for (const { workload, targets, ...rest } of applicationCases) {
    const name = `three applications: ${rest.name}`;
    if (!plan.only.test(name)) continue;
    /** @type {Record<string, object>} */
    const subjects = {};
    for (const which of [...Object.keys(targets), ...baselineNames, waitingBaseline]) {
      const isNew = started[which] === undefined;
      started[which] ??= await startApplications(libraries[which] ?? which);
      subjects[which] = await started[which].prepare(workload);
      // Three processes have much code to compile.
      if (isNew) await subjects[which].run(4 * plan.warmUpSeconds);
    }
    results.push(...(await costs(name, subjects, plan, targets)));
  }
  for (const deployment of Object.values(started)) await deployment.stop();
  return results;
}

/**
 * Compares each subject that has an entry in `targets` with each that has none.
 *
 * @param {string} name
 * @param {Record<string, object>} subjects
 * @param {Plan} plan
 * @param {Targets} targets
 */
async function costs(name, subjects, plan, targets) {
  const measured = await measure(subjects, { ...plan, countsAllocations: true });
  const baselines = Object.keys(subjects).filter((which) => !Object.hasOwn(targets, which));
  return Object.entries(targets).flatMap(([which, target]) => {
    const medianOf = (/** @type {string} */ field) => median(measured[which].map((round) => round[field]));
    return baselines.map((baseline) => ({
      ...compare({
        name: `${name}${which === "ringcache" ? "" : `, ${which}`}, against ${baseline}`,
        unit: "operations/CPU s",
        field: "perCpuSecond",
        subject: measured[which],
        baseline: measured[baseline],
        target: baseline === "Redis" ? target : undefined,
      }),
      allocatedBytes: medianOf("allocatedBytes"),
      messages: medianOf("messages"),
    }));
  });
}

/** @param {Plan} plan */
async function latencies({ only, rounds, seconds }) {
  if (!only.test("latency")) return [];
  const all = await deploy(3);
  const client = startWorker("the clients", "fixed-rate-load.mjs");
  for (const { port } of Object.values(all)) {
    for (const command of [setEx, get])
      await benchmark({ port }, { command, pipeline: 1, keys: 10_000, requests: 50_000 });
  }
  const results = [];
  for (const { name, method, args, fields, p50Target } of [
    {
      name: `SET EX at ${latencyRate}/s`,
      method: "run",
      args: [setEx, latencyRate, seconds],
      fields: ["p50", "p99"],
      p50Target: 3,
    },
    {
      name: `GET at ${latencyRate}/s`,
      method: "run",
      args: [get, latencyRate, seconds],
      fields: ["p50", "p99"],
      p50Target: 2,
    },
    {
      name: "GET beside MSET, DEL and EXISTS of 75,000",
      method: "besideBulk",
      args: [get, 75_000],
      fields: ["max"],
    },
  ]) {
    /** @type {Record<string, object[]>} */
    const measured = Object.fromEntries(Object.keys(all).map((which) => [which, []]));
    for (let round = -1; round < rounds; round++) {
      for (const [which, { port }] of Object.entries(all)) {
        const result = await client.call(method, port, ...args);
        if (round >= 0) measured[which].push(result);
      }
    }
    for (const field of fields) {
      for (const which of baselineNames) {
        const sides = { subject: measured.ringcache, baseline: measured[which] };
        const bound = field === "p50" && which === "Redis" ? { target: p50Target, atMost: true } : {};
        results.push(
          compare({
            name: `latency: ${name}, ${field}, against ${which}`,
            unit: "ms",
            field,
            ...sides,
            ...bound,
          }),
        );
      }
    }
  }
  for (const deployment of Object.values(all)) await deployment.stop();
  return results;
}
