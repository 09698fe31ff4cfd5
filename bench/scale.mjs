/**
 * How costs grow with cluster size. Real nodes, many per process, run on a `nats-server` to measure the idle
 * cost and the cost of a join and of a crash. The coordinator and one other node have their own processes, so
 * that their CPU time can be measured. For clusters too large for one machine, it times planning, encoding
 * and decoding a partition map.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { median } from "./support/compare.mjs";
import { startNats, startWorker } from "./support/processes.mjs";
import { say, step } from "./support/progress.mjs";

/**
 * `slowness` is the factor by which the nodes' clocks are slowed. All rates and times are by those clocks.
 */
const clusters = [
  { nodes: 3, partitions: 64, slowness: 1 },
  { nodes: 10, partitions: 256, slowness: 2 },
  { nodes: 40, partitions: 1_024, slowness: 10, joinMegabytesMax: 3 },
];
const mapSizes = [
  { nodes: 200, partitions: 4_096 },
  { nodes: 1_000, partitions: 16_384, planMsMax: 100, applyMsMax: 1 },
];
/** The number of joins, and of crashes, under client load. */
const changesUnderLoad = 10;
/** NATS messages per second when idle, inbound plus outbound. */
const messagesPerNodeMax = 4;
const idleSeconds = 5;
/** Processes for the nodes that don't have one of their own. */
const hostProcesses = 2;
/** More would keep a small machine so busy that nodes seem dead. */
const startedAtOnce = 7;
/** The cluster counts as stable once the partition map has been unchanged for this long. */
const quietMs = 1_200;
const restMsMax = 600_000;

export async function run({ rounds }) {
  const results = [];
  const stepsMax = clusters.length * (rounds + 1 + changesUnderLoad) + mapSizes.length;
  let steps = 0;
  const next = (text) => step(steps++, stepsMax, text);
  for (const size of clusters) {
    const add = adder(results, size);
    next(`${size.nodes} nodes start`);
    const cluster = await Cluster.start(size);
    const idle = await cluster.rates();
    addIdle(add, size, idle);
    const costs = { join: [], death: [] };
    for (let round = 0; round < rounds; round++) {
      next(`${size.nodes} nodes, joins and crashes`);
      const id = `joiner-${round}`;
      costs.join.push(await cluster.costOf(() => cluster.add(id, [id]), idle));
      costs.death.push(await cluster.costOf(() => cluster.kill(id), idle));
    }
    addCosts(add, "join", costs.join, size.joinMegabytesMax);
    addCosts(add, "death", costs.death);
    await cluster.beginLoad();
    for (let i = 0; i < changesUnderLoad; i++) {
      next(`${size.nodes} nodes, joins and crashes under load`);
      await cluster.change(`loaded-${i}`);
    }
    addLoad(add, size, await cluster.endLoad());
    await cluster.stop();
  }
  for (const size of mapSizes) {
    next(`a partition map of ${size.nodes} nodes`);
    const add = adder(results, size);
    const worker = startWorker("maps", "large-maps.mjs");
    const took = await worker.call("measure", size.nodes, size.partitions, rounds);
    await worker.kill();
    add("planning a join", "ms", took.planMs, size.planMsMax);
    add("partition map: encode", "ms", took.encodeMs);
    add("partition map: decode", "ms", took.decodeMs);
    add("partition map: size", "kB", took.mapBytes / 1e3);
    add("map delta of a join: decode and apply", "ms", took.applyMs, size.applyMsMax);
    add("map delta of a join: size", "kB", took.changeBytes / 1e3);
  }
  return results;
}

/**
 * Returns a function that records a result. Its `bound` is the upper limit, or null if there is no target.
 */
function adder(results, { nodes, partitions }) {
  return (name, unit, value, bound = null) => {
    const reached = bound === null ? null : value <= bound;
    results.push({ nodes, partitions, case: name, unit, value, target: bound, reached });
  };
}

function addIdle(add, { nodes }, idle) {
  add("idle: messages", "1/s", idle.messages, messagesPerNodeMax * nodes);
  add("idle: out of NATS", "kB/s", idle.outBytes / 1e3);
  add("idle: CPU of the coordinator", "%", idle.coordinatorMicros / 1e4);
  add("idle: CPU of another node", "%", idle.otherMicros / 1e4);
  add("idle: CPU of NATS", "%", idle.natsMicros / 1e4);
}

function addCosts(add, what, costs, megabytesMax) {
  const of = (field) => median(costs.map((cost) => cost[field]));
  add(`${what}: partition maps`, "", of("maps"));
  add(`${what}: conflicts`, "", of("conflicts"));
  add(`${what}: into NATS`, "MB", of("inBytes") / 1e6);
  add(`${what}: out of NATS`, "MB", of("outBytes") / 1e6, megabytesMax);
  add(`${what}: time to converge`, "s", of("seconds"));
  add(`${what}: CPU of the coordinator`, "ms", of("coordinatorMicros") / 1e3);
  add(`${what}: CPU of another node`, "ms", of("otherMicros") / 1e3);
  add(`${what}: CPU of NATS`, "ms", of("natsMicros") / 1e3);
}

/** Records what clients observed during the joins and crashes. */
function addLoad(add, { slowness }, { operations, lost, errors, longestMs }) {
  for (const [code, count] of errors) say(`scale: ${count} operations failed with ${code}`);
  add("under load: operations", "", operations);
  add("under load: longest wait", "ms", longestMs / slowness);
  add(
    "under load: errors",
    "",
    errors.reduce((sum, [, count]) => sum + count, 0),
    0,
  );
  add("under load: acknowledged writes lost", "", lost, 0);
}

class Cluster {
  #nats;
  #size;
  #members = 0;
  /** By name, each with one or more nodes. */
  #workers = new Map();

  /** Resolves when the cluster is stable. The first node is the coordinator, because it starts alone. */
  static async start(size) {
    const cluster = new Cluster();
    cluster.#nats = await startNats();
    cluster.#size = size;
    await cluster.add("coordinator", ["node-1"]);
    await cluster.#rest();
    await cluster.add("other", ["node-2"]);
    for (let next = 3; next <= size.nodes; next += startedAtOnce) {
      const ids = Array.from(
        { length: Math.min(startedAtOnce, size.nodes + 1 - next) },
        (_, i) => `node-${next + i}`,
      );
      await cluster.add(`crowd-${next % hostProcesses}`, ids);
      await cluster.#rest();
    }
    return cluster;
  }

  async add(name, ids) {
    const known = this.#workers.get(name);
    const worker = known?.worker ?? startWorker(name, "ring-nodes.mjs");
    this.#workers.set(name, { worker, nodes: ids.length + (known?.nodes ?? 0) });
    this.#members += ids.length;
    const { partitions, slowness } = this.#size;
    await worker.call("start", this.#nats.url, partitions, slowness, ids);
  }

  async kill(name) {
    const { worker, nodes } = this.#workers.get(name);
    this.#workers.delete(name);
    this.#members -= nodes;
    await worker.kill();
  }

  /** One more node joins, gets its share, and dies. */
  async change(id) {
    await this.add(id, [id]);
    await this.#rest();
    await this.kill(id);
    await this.#rest();
  }

  beginLoad() {
    return this.#workers.get("other").worker.call("beginLoad");
  }

  endLoad() {
    return this.#workers.get("other").worker.call("endLoad");
  }

  async stop() {
    for (const name of [...this.#workers.keys()]) await this.kill(name);
    this.#nats.stop();
  }

  /** Resource usage per second of the idle cluster. */
  async rates() {
    const before = await this.#used();
    await sleep(idleSeconds * 1_000 * this.#size.slowness);
    const spent = difference(await this.#used(), before);
    return Object.fromEntries(Object.entries(spent).map(([name, value]) => [name, value / idleSeconds]));
  }

  /** Resource usage from `change` until the cluster is stable again, minus the idle usage. */
  async costOf(change, idle) {
    const before = await this.#used();
    const fromMs = performance.now();
    await change();
    const atMs = await this.#rest();
    const spent = difference(await this.#used(), before);
    const perSecond = 1e3 * this.#size.slowness;
    const seconds = (performance.now() - fromMs) / perSecond;
    const own = Object.entries(spent).map(([name, value]) => [
      name,
      Math.max(value - idle[name] * seconds, 0),
    ]);
    return { ...Object.fromEntries(own), seconds: (atMs - fromMs) / perSecond };
  }

  /** Waits until the cluster is stable and returns when it became so, on this process's clock. */
  async #rest() {
    const giveUpAtMs = performance.now() + restMsMax;
    for (;;) {
      const workers = [...this.#workers.values()];
      const rests = await Promise.all(workers.map(({ worker }) => worker.call("rest", this.#members)));
      const isSame = rests.every((rest) => rest !== null && rest.epoch === rests[0].epoch);
      const sinceMs = isSame ? Math.max(...rests.map((rest) => rest.sinceMs)) - performance.timeOrigin : 0;
      if (isSame && performance.now() - sinceMs >= quietMs * this.#size.slowness) return sinceMs;
      if (performance.now() > giveUpAtMs) throw new Error(`${this.#members} nodes did not converge`);
      await sleep(100);
    }
  }

  async #used() {
    const of = (name, method) => this.#workers.get(name).worker.call(method);
    const all = [...this.#workers.values()].map(({ worker }) => worker.call("published"));
    const published = await Promise.all(all);
    const sum = (field) => published.reduce((total, one) => total + one[field], 0);
    return {
      ...(await this.#nats.traffic()),
      natsMicros: this.#nats.cpuMicros(),
      coordinatorMicros: await of("coordinator", "cpuMicros"),
      otherMicros: await of("other", "cpuMicros"),
      maps: sum("maps"),
      conflicts: sum("conflicts"),
    };
  }
}

function difference(after, before) {
  return Object.fromEntries(Object.entries(after).map(([name, value]) => [name, value - before[name]]));
}

export function printJson(bench, results) {
  for (const { value, ...result } of results) {
    console.log(JSON.stringify({ bench, ...result, value: Number(value.toPrecision(4)) }));
  }
}

/** A column for each size, and a line for each case. */
export function printTable(results) {
  const sizes = [...new Set(results.map(sizeOf))];
  const names = [...new Set(results.map((result) => result.case))];
  const rows = names.map((name) => {
    const all = results.filter((result) => result.case === name);
    const cells = sizes.map((size) => cellOf(all.find((result) => sizeOf(result) === size)));
    return [name, ...cells, all[0].unit];
  });
  const table = [["nodes x partitions", ...sizes, ""], ...rows];
  const widths = table[0].map((_, column) => Math.max(...table.map((row) => row[column].length)));
  for (const row of table) {
    const cells = row.map((cell, i) => (i === 0 ? cell.padEnd(widths[i]) : cell.padStart(widths[i])));
    console.log(cells.join("  ").trimEnd());
  }
}

function sizeOf({ nodes, partitions }) {
  return `${nodes.toLocaleString("en-US")} x ${partitions.toLocaleString("en-US")}`;
}

function cellOf(result) {
  if (result === undefined) return "";
  const { value, target, reached } = result;
  const figure =
    value >= 1000 ? Math.round(value).toLocaleString("en-US") : String(Number(value.toPrecision(3)));
  return target === null ? figure : `${figure} (${reached ? "reached" : "MISSED"}: ${target})`;
}
