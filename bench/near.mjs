/**
 * The near cache's benefit to readers and its cost to writers. Reads are measured in one process, against
 * in-process caches. Writes use three nodes in separate processes, all of which read the key before each
 * write.
 */
import { BentoCache, bentostore } from "bentocache";
import { memoryDriver } from "bentocache/drivers/memory";
import { createCache as createManager } from "cache-manager";
import { LRUCache } from "lru-cache";
import { createCache, Embedded } from "../dist/index.js";
import { calls } from "./support/calls.mjs";
import { compare, measure } from "./support/compare.mjs";
import { startNats, startWorker } from "./support/processes.mjs";
import { step } from "./support/progress.mjs";

const keyCount = 1_000;
const value = { id: 17, name: "Alice", mail: "alice@example.org" };
const keys = Array.from({ length: keyCount }, (_, i) => `user:${i}`);
const peeksAtOnce = 1_024;
const writesPerRound = 200;
const killsPerKind = 3;
const stallMs = 200;
const stallEveryMs = 1_000;

const thisProcess = {
  async cpuMicros() {
    const { user, system } = process.cpuUsage();
    return user + system;
  },
};

/** Like `calls`, for a synchronous function. */
async function plainCalls(call, seconds) {
  const fromMs = performance.now();
  const untilMs = fromMs + seconds * 1_000;
  let operations = 0;
  let found = 0;
  while (performance.now() < untilMs) {
    for (let i = 0; i < peeksAtOnce; i++) if (call(keys[operations++ % keyCount]) !== undefined) found++;
    // Yield to the event loop, so that leases can be renewed.
    await new Promise(setImmediate);
  }
  if (found < operations / 2) throw new Error("more than half of the reads missed");
  return { operations, perSecond: (operations * 1_000) / (performance.now() - fromMs) };
}

async function reads(plan) {
  const cache = await createCache({
    coordination: new Embedded(),
    near: { maxMemory: "16mb", frozen: true },
  });
  const manager = createManager();
  const bento = new BentoCache({
    default: "memory",
    // Like the near cache, it returns a shared object instead of a copy.
    stores: { memory: bentostore().useL1Layer(memoryDriver({ serialize: false })) },
  });
  const lru = new LRUCache({ max: 2 * keyCount, fetchMethod: () => value });
  for (const key of keys) {
    await cache.set(key, value);
    await cache.get(key);
    await manager.set(key, value);
    await bento.set({ key, value });
    lru.set(key, value);
  }
  const subject = (run) => ({ run, servers: [], processes: [thisProcess] });
  const awaited = (call) => subject((seconds) => calls(call, keys, seconds));
  const measured = await measure(
    {
      peek: subject((seconds) => plainCalls((key) => cache.peek(key), seconds)),
      lru: subject((seconds) => plainCalls((key) => lru.get(key), seconds)),
      get: awaited((key) => cache.get(key)),
      fetch: awaited((key) => lru.fetch(key)),
      manager: awaited((key) => manager.get(key)),
      getOrSet: awaited((key) => cache.getOrSet(key, () => value)),
      bento: awaited((key) => bento.getOrSet({ key, factory: () => value })),
    },
    plan,
  );
  await cache.close();
  await bento.disconnectAll();
  const perCpuSecond = (rounds) => rounds.map(({ cpuMicros }) => ({ calls: 1_000_000 / cpuMicros }));
  const against = (name, of, baseline, target) =>
    compare({
      ...{ name, unit: "calls/CPU s", field: "calls", target },
      ...{ subject: perCpuSecond(of), baseline: perCpuSecond(baseline) },
    });
  return [
    against("peek, against get of lru-cache", measured.peek, measured.lru, 0.5),
    against("get with a near cache, against fetch of lru-cache", measured.get, measured.fetch, 0.5),
    against("get with a near cache, against get of cache-manager", measured.get, measured.manager, 2.5),
    against("getOrSet with a near cache, against bentocache", measured.getOrSet, measured.bento, 20),
  ];
}

function openNode(nats, name, near) {
  const node = startWorker(name, "near-node.mjs");
  return node.call("join", nats, name, near).then(() => node);
}

async function openThree(nats, near) {
  const nodes = await Promise.all(["a", "b", "c"].map((name) => openNode(nats.url, name, near)));
  await Promise.all(nodes.map((node) => node.call("ready", nodes.length)));
  return nodes;
}

/** Median latency of writing `key`, in milliseconds. Before each write, all nodes read the key `read`. */
async function writeMs(nodes, key, read = key) {
  const times = [];
  for (const each of [key, read]) await nodes[0].call("write", each);
  for (let i = 0; i < writesPerRound; i++) {
    await Promise.all(nodes.map((node) => node.call("read", read)));
    times.push(await nodes[0].call("write", key));
  }
  return times.sort((a, b) => a - b)[times.length >> 1];
}

async function writes(plan) {
  const nats = await startNats();
  const nodes = await openThree(nats, true);
  const rounds = { plain: [], read: [], stalled: [], others: [] };
  for (let round = 0; round < plan.rounds; round++) {
    step(round, plan.rounds, "rounds of writes");
    rounds.plain.push({ ms: await writeMs(nodes, "key", "other") });
    rounds.read.push({ ms: await writeMs(nodes, "key") });
    const stalls = nodes[2].call("stall", stallMs, stallEveryMs, 5);
    rounds.stalled.push({ ms: await writeMs(nodes, "key") });
    await stalls;
    const more = nodes[2].call("stall", stallMs, stallEveryMs, 5);
    rounds.others.push({ ms: await writeMs(nodes.slice(0, 2), "another") });
    await more;
  }
  const against = (name, subject, atMost) =>
    compare({ name, unit: "ms", field: "ms", subject, baseline: rounds.plain, target: atMost, atMost: true });
  return [
    against("write of a key near-cached on three nodes, against an uncached key", rounds.read, 1.3),
    against("that write while one reader stalls for 200 ms every second: median", rounds.stalled, 1.5),
    against("write of a key that the stalled reader hasn't cached", rounds.others, 1.3),
  ];
}

/** Time from `kill -9` of an owner until the other nodes can write to one of its keys. */
async function takeOverMs(nats, near) {
  const nodes = await openThree(nats, near);
  const [killed, ...others] = nodes;
  const keysThere = await killed.call("ownKeys", keys);
  if (near) await Promise.all(others.map((node) => node.call("readMany", keys)));
  const fromMs = performance.now();
  await killed.kill();
  await Promise.all(others.map((node) => node.call("write", keysThere[0])));
  const ms = performance.now() - fromMs;
  await Promise.all(others.map((node) => node.kill()));
  return { ms };
}

async function takeOvers() {
  const rounds = { near: [], without: [] };
  for (let i = 0; i < killsPerKind; i++) {
    step(i, killsPerKind, "kills");
    for (const kind of i % 2 === 0 ? ["near", "without"] : ["without", "near"]) {
      rounds[kind].push(await takeOverMs(await startNats(), kind === "near"));
    }
  }
  const name = "write failover time after kill -9, with near caches against without";
  return [
    compare({
      name,
      unit: "ms",
      field: "ms",
      subject: rounds.near,
      baseline: rounds.without,
      target: 1.2,
      atMost: true,
    }),
  ];
}

export async function run(plan) {
  return [...(await reads(plan)), ...(await writes(plan)), ...(await takeOvers())];
}
