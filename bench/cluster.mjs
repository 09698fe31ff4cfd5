/**
 * The default deployment (three nodes, one replica) against Redis with a replica, and one node against one Redis.
 * Valkey is a second baseline where it is installed. The CPU time of all server processes counts, including NATS.
 */
import { benchmark, load } from "./redis.mjs";
import { compare, measure, median } from "./support/compare.mjs";
import { baselineNames, startApplications, startBaseline, startNodes } from "./support/deployments.mjs";
import { startWorker } from "./support/processes.mjs";

/**
 * @typedef {import("./support/deployments.mjs").Deployment} Deployment
 * @typedef {{ rounds: number, seconds: number, warmUpSeconds: number, only: RegExp }} Plan
 * @typedef {{ name: string, target?: number, command: string[], pipeline?: number, keys?: number, cluster?: boolean, fill?: string[] }} Case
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
const zadd = ["ZADD", "board", "__rand_int__", "member:__rand_int__"];
const latencyRate = 5_000;

/** @type {Case[]} */
const clusterCases = [
  { name: "three nodes: SET EX, pipeline 16", command: setEx, target: 0.55 },
  { name: "three nodes: SET EX, pipeline 1", command: setEx, pipeline: 1, target: 0.35 },
  { name: "three nodes: GET, pipeline 16", command: get, target: 0.55 },
  { name: "three nodes: GET, pipeline 1", command: get, pipeline: 1, target: 0.4 },
  { name: "cluster client: SET EX, pipeline 16", command: taggedSet, cluster: true, fill: taggedSet },
  { name: "cluster client: GET, pipeline 16", command: ["GET", taggedKey], cluster: true, fill: taggedSet },
];

/** @type {Case[]} */
const singleCases = [
  { name: "one node: GET", command: get, target: 1 },
  { name: "one node: SET EX", command: setEx, target: 1 },
  { name: "one node: SET", command: plainSet, fill: plainSet, target: 1 },
  { name: "one node: INCR", command: ["INCR", "counter:__rand_int__"], target: 1 },
  { name: "one node: HSET", command: ["HSET", hash, "field3", "w".repeat(20)], fill: fillHash, target: 0.8 },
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

/** @param {Plan} plan */
export async function run(plan) {
  return [
    ...(await servers(plan, 3, clusterCases)),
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
    for (const [which, { port, processes }] of Object.entries(all)) {
      const server = { port, cluster: cluster && which === "ringcache" };
      if (filled !== fill)
        await benchmark(server, { command: fill, pipeline: 16, keys, requests: Math.max(keys, 500_000) });
      const run = (/** @type {number} */ seconds) => load(server, { command, pipeline, keys, seconds });
      subjects[which] = { servers: processes, processes, run };
    }
    filled = fill;
    results.push(...(await costs(name, subjects, plan, { ringcache: target })));
  }
  for (const deployment of Object.values(all)) await deployment.stop();
  return results;
}

/** @param {Plan} plan */
async function applications(plan) {
  const name = "three applications";
  if (!plan.only.test(name)) return [];
  /** @type {Record<string, Awaited<ReturnType<typeof startApplications>>>} */
  const subjects = {};
  for (const kind of ["ringcache", "near", ...baselineNames]) subjects[kind] = await startApplications(kind);
  // Three processes have much code to compile.
  const results = await costs(
    name,
    subjects,
    { ...plan, warmUpSeconds: 10 * plan.warmUpSeconds },
    { ringcache: 1.2, near: 1.2 },
  );
  for (const subject of Object.values(subjects)) await subject.stop();
  return results;
}

/**
 * @param {string} name
 * @param {Record<string, object>} subjects
 * @param {Plan} plan
 * @param {Record<string, number | undefined>} targets By subject, against Redis.
 */
async function costs(name, subjects, plan, targets) {
  const measured = await measure(subjects, { ...plan, countsAllocations: true });
  return Object.entries(targets).flatMap(([which, target]) =>
    baselineNames.map((baseline) => ({
      ...compare({
        name: `${name}${which === "near" ? " with near" : ""}, against ${baseline}`,
        unit: "operations/CPU s",
        field: "perCpuSecond",
        subject: measured[which],
        baseline: measured[baseline],
        target: baseline === "Redis" ? target : undefined,
      }),
      allocatedBytes: median(
        measured[which].map((/** @type {{ allocatedBytes: number }} */ round) => round.allocatedBytes),
      ),
    })),
  );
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
  for (const { name, method, args, fields } of [
    {
      name: `SET EX at ${latencyRate}/s`,
      method: "run",
      args: [setEx, latencyRate, seconds],
      fields: ["p50", "p99"],
    },
    {
      name: `GET at ${latencyRate}/s`,
      method: "run",
      args: [get, latencyRate, seconds],
      fields: ["p50", "p99"],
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
        results.push(
          compare({ name: `latency: ${name}, ${field}, against ${which}`, unit: "ms", field, ...sides }),
        );
      }
    }
  }
  for (const deployment of Object.values(all)) await deployment.stop();
  return results;
}
