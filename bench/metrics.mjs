/**
 * The overhead of metrics on the request path: a node with metrics against one without counters, timers or
 * process metrics. The target is at most 1.03 times the CPU time per operation. The nodes alternate in
 * sub-second slices, and the result is the median ratio over all slices.
 * - `GET /get` over HTTP: 64 keep-alive connections with one request in flight each.
 * - GET and SET, the cheapest operations, with `redis-benchmark`: 50 connections, pipelines of 16.
 *
 * Both nodes restart every round, because two processes of the same program differ by 1-2% throughout their
 * lives. On a busy machine the noise exceeds the overhead, so this also measures two nodes in one process
 * without sockets, and counting and timing in isolation. The last figure is the cost of a scrape.
 */

import { benchmark } from "./redis.mjs";
import { compare, compareToBound, median } from "./support/compare.mjs";
import { startWorker } from "./support/processes.mjs";
import { step } from "./support/progress.mjs";

const bound = 1.03;
const connections = 64;
const keyCount = 1_000;
const scrapes = 50;
/** Time slices of a few milliseconds each. */
const callPasses = 200;
/** Time slices per node, round and case. */
const passes = 10;
const kinds = ["with", "without"];
const names = ["GET /get", "GET", "SET"];

export async function run(plan) {
  const load = startWorker("the load", "http-load.mjs");
  const cases = new Map();
  const scrapeMicros = [];
  for (let round = 0; round < plan.rounds; round++) {
    // Reverse the order every other round, so that neither node always runs first.
    const order = round % 2 === 0 ? kinds : kinds.toReversed();
    const nodes = new Map();
    for (const kind of order) nodes.set(kind, await startNode(kind, load, `${kind} ${round}`));
    for (const [i, name] of names.entries()) {
      step(round * names.length + i, plan.rounds * names.length, `measurements, now ${name}`);
      for (const kind of order) await nodes.get(kind).run[name](plan.warmUpSeconds);
      const lists = cases.get(name) ?? { with: [], without: [] };
      cases.set(name, lists);
      await measureBoth(nodes, order, name, plan.seconds, lists);
    }
    scrapeMicros.push(await scrapeCost(nodes.get("with").worker));
    for (const { worker } of nodes.values()) await worker.kill();
  }
  return [
    ...[...cases].map(([name, lists]) => against(name, lists)),
    ...(await withoutSockets(cases.get("GET").without)),
    compareToBound({
      name: "one scrape, against 1 % of a 15 s scrape interval",
      ...{ unit: "µs", value: median(scrapeMicros), bound: 150_000 },
    }),
  ];
}

function against(name, lists) {
  const what = name.includes("/") ? `${name} over HTTP` : `${name} over Redis's protocol, pipeline 16`;
  const compared = compare({
    ...{ name: `${what}, with metrics against without`, unit: "µs/operation", field: "serverCpuMicros" },
    ...{ subject: lists.with, baseline: lists.without },
  });
  return { ...compared, target: bound, atMost: true, reached: compared.ratio <= bound };
}

/** Measures the node without network overhead, then the counting alone against 3% of a full GET. */
async function withoutSockets(gets) {
  const worker = startWorker("two nodes", "counted-node.mjs");
  await worker.call("start");
  const compared = [];
  for (const name of ["get", "set"]) {
    await worker.call("passes", name, callPasses);
    const lists = await worker.call("passes", name, callPasses);
    const what = `a ${name} executed directly, without a server`;
    compared.push(
      compare({ name: what, unit: "ns", field: "nanos", subject: lists.with, baseline: lists.without }),
    );
  }
  await worker.call("counting", callPasses);
  const counting = await worker.call("counting", callPasses);
  await worker.kill();
  const getNanos = 1_000 * median(gets.map(({ serverCpuMicros }) => serverCpuMicros));
  const name = "recording one operation's metrics, against 3 % of a direct GET";
  return [
    ...compared,
    compareToBound({ name, unit: "ns", value: median(counting), bound: (bound - 1) * getNanos }),
  ];
}

async function startNode(kind, load, name) {
  const worker = startWorker(`the node ${kind} metrics`, "server-node.mjs");
  const ports = await worker.call("start", kind === "with");
  const key = (i) => `key:${String(i).padStart(12, "0")}`;
  for (let i = 0; i < keyCount; i++) {
    const body = JSON.stringify({ key: key(i), value: "v".repeat(100) });
    await fetch(`http://127.0.0.1:${ports.http}/set`, { method: "POST", body });
  }
  const paths = Array.from({ length: keyCount }, (_, i) => `/get?key=${key(i)}`);
  await load.call("open", name, ports.http, paths, connections);
  let perSecond = 100_000;
  const redis = (test) => async (seconds) => {
    // redis-benchmark may hang if it has fewer requests than clients.
    const requests = Math.max(1_000, Math.round(perSecond * seconds));
    const result = await benchmark({ port: ports.redis }, { test, pipeline: 16, requests });
    perSecond = result.perSecond;
    return result;
  };
  const http = (seconds) => load.call("run", name, seconds);
  return { worker, run: { "GET /get": http, GET: redis("GET"), SET: redis("SET") } };
}

/**
 * Alternates in short slices (`a b b a`), so that background noise affects both nodes. Appends the results to
 * `lists`.
 */
async function measureBoth(nodes, order, name, seconds, lists) {
  for (let pass = 0; pass < passes; pass++) {
    for (const kind of pass % 2 === 0 ? order : order.toReversed()) {
      const { worker, run } = nodes.get(kind);
      const before = await worker.cpuMicros();
      const { operations } = await run[name](seconds / passes);
      lists[kind].push({ serverCpuMicros: ((await worker.cpuMicros()) - before) / operations });
    }
  }
}

async function scrapeCost(worker) {
  await worker.call("scrape", scrapes);
  const before = await worker.cpuMicros();
  await worker.call("scrape", scrapes);
  return ((await worker.cpuMicros()) - before) / scrapes;
}
