/**
 * The cost and benefit of replication:
 * - `set` with one replica against none: two clusters of three node processes on one nats-server. Sets use
 *   the same entry point as the HTTP server, with 64 in flight, for keys that the other two nodes own.
 * - Failover: `ringcache start` nodes with default settings, steady client load on the surviving nodes, and
 *   `kill -9` of the coordinator and of another node alternately. The gap is the longest time without an
 *   acknowledgement in any of the 64 partitions. Each partition has one client, with a mean think time of 20
 *   ms. The baseline is the same load without a kill.
 * - Rebuild: the time from killing a node until every partition has two copies again, against sending as many
 *   bytes over one TCP connection between two processes. Also reports request latency before and during the
 *   rebuild.
 */
import { compare, compareToBound, measure } from "./support/compare.mjs";
import { measureFailover, startCluster, thinkMs } from "./support/failover.mjs";
import { startNats, startWorker } from "./support/processes.mjs";
import { step } from "./support/progress.mjs";
import { getJson } from "./support/settle.mjs";

const inFlight = 64;
const valueBytes = 100;
const keyCount = 1_000;
const nodeCount = 3;
/** The design target with default settings. */
const gapMsMax = 500;
const killsPerRound = 4;
const largeBytes = 64 * 1024;

export async function run(plan) {
  const nats = await startNats();
  const sets = await measureSets(nats, plan);
  const load = startWorker("the clients", "steady-load.mjs");
  const cluster = await startCluster(nats, load);
  const failovers = await measureFailovers(cluster, plan);
  const rebuilds = await measureRebuilds(cluster, plan);
  const pair = { subject: sets.oneBackup, baseline: sets.noBackup };
  const gaps = { subject: failovers.killed, baseline: failovers.quiet, field: "longestGapMs" };
  const latency = { subject: rebuilds.during, baseline: rebuilds.before, unit: "ms" };
  const kills = failovers.killed.length;
  return [
    compare({
      name: "set with 1 replica against 0",
      unit: "sets/s",
      field: "perSecond",
      ...pair,
      target: 0.45,
    }),
    compare({ name: "its CPU time, all processes", unit: "µs/set", field: "cpuMicros", ...pair }),
    compare({ name: `failover gap over ${kills} kills, against no kill: median`, unit: "ms", ...gaps }),
    compareToBound({
      name: `failover gap over ${kills} kills, against the limit: worst`,
      unit: "ms",
      value: Math.max(...failovers.killed.map(({ longestGapMs }) => longestGapMs)),
      bound: gapMsMax,
    }),
    compare({
      name: "replica sync, against a bare TCP transfer",
      unit: "MB/s",
      field: "megabytesPerSecond",
      subject: rebuilds.during,
      baseline: rebuilds.bare,
    }),
    compare({ name: "latency during the sync, against before: median", field: "medianMs", ...latency }),
    compare({ name: "latency during the sync, against before: p99", field: "p99Ms", ...latency }),
  ];
}

async function measureSets(nats, plan) {
  const subjects = { noBackup: await setCluster(nats, 0), oneBackup: await setCluster(nats, 1) };
  // The work is spread over six processes instead of the usual one or two, so JIT warm-up takes longer.
  const measured = await measure(subjects, { ...plan, warmUpSeconds: plan.warmUpSeconds * 2.5 });
  for (const { processes } of Object.values(subjects)) {
    for (const node of processes) await node.kill();
  }
  return measured;
}

async function setCluster(nats, backups) {
  const nodes = [];
  for (let i = 1; i <= nodeCount; i++) {
    const node = startWorker(`node ${i} with ${backups} replicas`, "cache-node.mjs");
    await node.call("join", nats.url, `node-${i}`, { platform: `bench-${backups}`, backups });
    nodes.push(node);
  }
  for (const node of nodes) await node.call("settled", nodeCount);
  const [first] = nodes;
  await first.call("chooseRemote", keyCount);
  return {
    servers: nodes,
    processes: nodes,
    run: (seconds) => first.call("runSets", inFlight, seconds, valueBytes),
  };
}

async function measureFailovers(cluster, { rounds, seconds }) {
  const results = { killed: [], quiet: [] };
  for (let i = 0; i < rounds * killsPerRound; i++) {
    step(i, rounds * killsPerRound, "nodes killed and restarted");
    const { killed, quiet } = await measureFailover(cluster, i % 2 === 0, Math.min(seconds * 1000, 1000));
    results.killed.push(killed);
    results.quiet.push(quiet);
  }
  return results;
}

async function measureRebuilds(cluster, { rounds, seconds }) {
  const { load } = cluster;
  const entries = Math.ceil(2_048 * seconds);
  await load.call("fill", cluster.servers[0].port, entries, largeBytes);
  const results = { during: [], before: [], bare: [] };
  const [sender, receiver] = [
    startWorker("the sender", "bare-copy.mjs"),
    startWorker("the receiver", "bare-copy.mjs"),
  ];
  const receiving = await receiver.call("listen");
  for (let round = 0; round < rounds; round++) {
    step(round, rounds, "replica syncs");
    const victim = cluster.servers[round % nodeCount];
    const endpoints = cluster.servers.filter((server) => server !== victim).map(({ port }) => port);
    const { entries: owned, backup_entries: copied } = await getJson(victim.port, "/stats");
    const bytes = (owned + copied) * largeBytes;
    const bareSeconds = await sender.call("send", receiving, bytes);
    results.bare.push({ megabytesPerSecond: bytes / 1e6 / bareSeconds });

    await load.call("start", endpoints, thinkMs);
    await pause(seconds * 1000);
    results.before.push(await load.call("stop"));
    await load.call("start", endpoints, thinkMs);
    const killedAtMs = performance.now();
    await cluster.kill(victim);
    await cluster.whole();
    const megabytesPerSecond = bytes / 1e3 / (performance.now() - killedAtMs);
    results.during.push({ ...(await load.call("stop")), megabytesPerSecond });
    await cluster.restart(victim);
  }
  return results;
}

function pause(ms) {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
