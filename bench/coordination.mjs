/**
 * The folder and PostgreSQL against NATS, each under three nodes with default settings:
 * - `failover`: the longest gap of a partition after `kill -9`, as in `replication.mjs`. The clusters take turns.
 * - `idle`: CPU time of a node. The three clusters idle side by side, after as long a time for V8 to compile.
 * - `getOrSet`: three applications as in `cluster.mjs`, on a folder and on NATS, against Redis with a replica.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { compare, measure, median } from "./support/compare.mjs";
import { startApplications } from "./support/deployments.mjs";
import { measureFailover, startCluster } from "./support/failover.mjs";
import { startPostgres } from "./support/postgres.mjs";
import { startFolder, startNats, startWorker } from "./support/processes.mjs";
import { step } from "./support/progress.mjs";

/** @typedef {import("./cluster.mjs").Plan} Plan */

const stores = { NATS: startNats, folder: startFolder, PostgreSQL: startPostgres };
const killsPerRound = 2;
const quietMs = 500;
/** Per round. */
const idleSeconds = 10;
/** @type {import("./workers/zipf-application.mjs").Workload} */
const workload = {
  read: "getOrSet",
  writes: 0.01,
  inFlight: 32,
  valueBytes: 300,
  exponent: 0.99,
  ttl: 3_600,
};

/** @param {Plan} plan */
export async function run(plan) {
  return [...(await servers(plan)), ...(plan.only.test("getOrSet") ? await applications(plan) : [])];
}

/** @param {Plan} plan */
async function servers(plan) {
  const cases = [
    { name: "idle", unit: "% of a core", field: "percent", measureAll: measureIdle },
    { name: "failover", unit: "ms", field: "longestGapMs", measureAll: measureFailovers },
  ].filter(({ name }) => plan.only.test(name));
  if (cases.length === 0) return [];
  const load = startWorker("the clients", "steady-load.mjs");
  const clusters = [];
  const started = await Promise.all(Object.values(stores).map((start) => start()));
  for (const store of started) clusters.push(await startCluster(store, load));
  const results = [];
  for (const { name, measureAll, ...how } of cases) {
    const [baseline, ...others] = await measureAll(clusters, plan);
    for (const [i, subject] of others.entries()) {
      const title = `${name}: ${Object.keys(stores)[i + 1]}, against NATS`;
      results.push(compare({ ...how, name: title, subject, baseline, target: 1.5, atMost: true }));
    }
  }
  for (const { worker } of clusters.flatMap((cluster) => cluster.servers)) await worker.kill();
  for (const store of started) await store.stop();
  return results;
}

/** @type {(clusters: object[], plan: Plan) => Promise<object[][]>} */
async function measureIdle(clusters, { rounds }) {
  const used = () =>
    Promise.all(clusters.map(({ servers }) => Promise.all(servers.map(({ worker }) => worker.cpuMicros()))));
  const results = clusters.map(() => []);
  step(0, rounds + 1, "idle periods");
  await sleep(rounds * idleSeconds * 1_000);
  for (let round = 0; round < rounds; round++) {
    step(round + 1, rounds + 1, "idle periods");
    const before = await used();
    await sleep(idleSeconds * 1_000);
    for (const [i, nodes] of (await used()).entries()) {
      results[i].push({
        percent: median(nodes.map((micros, n) => micros - before[i][n])) / (idleSeconds * 10_000),
      });
    }
  }
  return results;
}

/** @type {(clusters: object[], plan: Plan) => Promise<object[][]>} */
async function measureFailovers(clusters, { rounds }) {
  const results = clusters.map(() => []);
  for (let kill = 0; kill < rounds * killsPerRound; kill++) {
    step(kill, rounds * killsPerRound, "kills in each cluster");
    for (const [i, cluster] of clusters.entries()) {
      results[i].push((await measureFailover(cluster, kill % 2 === 0, quietMs)).killed);
    }
  }
  return results;
}

/** @param {Plan} plan */
async function applications(plan) {
  const started = {
    folder: await startApplications({}, startFolder),
    NATS: await startApplications({}),
    Redis: await startApplications("Redis"),
  };
  const subjects = {};
  for (const [name, deployment] of Object.entries(started))
    subjects[name] = await deployment.prepare(workload);
  const measured = await measure(subjects, { ...plan, warmUpSeconds: 5 * plan.warmUpSeconds });
  for (const deployment of Object.values(started)) await deployment.stop();
  const how = { unit: "operations/CPU s", field: "perCpuSecond", baseline: measured.Redis };
  return [
    compare({ ...how, name: "getOrSet: folder, against Redis", subject: measured.folder, target: 2 }),
    compare({ ...how, name: "getOrSet: NATS, against Redis", subject: measured.NATS }),
  ];
}
