/**
 * What a node pays for keys that other nodes own, of 3 nodes and of 30: its own CPU time for each key. It is a process of its own, and the others share two. The more nodes there are,
 * the fewer keys of a turn go to one of them, and messages cost more than what is in them.
 *
 * `600 in flight`: that many keys at a time, in as many calls as that takes. `one`: one call after the other.
 */
import { compare, compareToBound, measure } from "./support/compare.mjs";
import { runMget } from "./support/mget.mjs";
import { startNats, startWorker } from "./support/processes.mjs";

const [few, many] = [3, 30];
const keyCount = 1_000;
const valueBytes = 64;
const keysAtOnce = 100;
const inFlightMany = 600;
/** Of a get among {@link many} nodes, with {@link inFlightMany} under way. */
const getMicrosMax = 12;
/** Before anything is measured: the first ten thousand cost up to ten times as much, until V8 has compiled what they use. */
const warmUpGets = 100_000;
/** Nodes that join at a time. */
const joinersAtOnce = 4;

/** By name: how many keys a call has, and how so many calls at a time are made for so long. */
const cases = {
  get: [1, ({ asked }, calls, seconds) => asked.call("run", calls, seconds)],
  set: [1, ({ asked }, calls, seconds) => asked.call("runSets", calls, seconds, valueBytes)],
  "cache.get()": [1, ({ asked }, calls, seconds) => asked.call("runLibrary", calls, seconds)],
  [`cache.getMany() of ${keysAtOnce} keys`]: [
    keysAtOnce,
    ({ asked }, calls, seconds) => asked.call("runGetMany", calls, seconds, keysAtOnce),
  ],
  [`MGET of ${keysAtOnce} keys`]: [
    keysAtOnce,
    ({ port, keys }, inFlight, seconds) => runMget(port, keys, { keysAtOnce, valueBytes, inFlight, seconds }),
  ],
};

export async function run(plan) {
  const nats = await startNats();
  const clusters = { baseline: await open(nats, few), subject: await open(nats, many) };
  const results = [];
  for (const [name, [keysEach, call]] of Object.entries(cases)) {
    for (const calls of [inFlightMany / keysEach, 1]) {
      const subjects = Object.entries(clusters).map(([which, cluster]) => {
        const run = async (seconds) => {
          const { operations, perSecond } = await call(cluster, calls, seconds);
          return { operations: operations * keysEach, perSecond: perSecond * keysEach };
        };
        return [which, { run, servers: [], processes: [cluster.asked] }];
      });
      const measured = await measure(Object.fromEntries(subjects), plan);
      const what = `${name}, ${calls === 1 ? "one" : inFlightMany} in flight`;
      results.push(compare({ name: what, unit: "µs/key", field: "cpuMicros", ...measured }));
    }
  }
  const name = `get, ${inFlightMany} in flight, among ${many} nodes: against its bound`;
  const { value } = results.find((result) => result.case === `get, ${inFlightMany} in flight`);
  return [...results, compareToBound({ name, unit: "µs/key", value, bound: getMicrosMax })];
}

/** A cluster of that size, in which one is asked. */
async function open(nats, size) {
  // A replica would answer the library's reads without a message.
  const options = { platform: `of-${size}`, maxMemory: "64mb", backups: 0 };
  const asked = startWorker(`the node of ${size} that is asked`, "cache-node.mjs");
  const others = [1, 2].map((i) => startWorker(`others of ${size}, ${i}`, "cache-node.mjs"));
  await asked.call("join", nats.url, "asked", options);
  const names = Array.from({ length: size - 1 }, (_, i) => `node-${i + 1}`);
  while (names.length > 0) {
    const joiners = names.splice(0, joinersAtOnce);
    const half = Math.ceil(joiners.length / 2);
    const halves = [joiners.slice(0, half), joiners.slice(half)];
    await Promise.all(others.map((host, i) => host.call("host", nats.url, halves[i], options)));
  }
  await asked.call("settled", size);
  await asked.call("fill", null, keyCount, valueBytes);
  for (let gets = 0; gets < warmUpGets; ) gets += (await asked.call("run", inFlightMany, 1)).operations;
  return { asked, port: await asked.call("openRedis"), keys: await asked.call("keys") };
}
