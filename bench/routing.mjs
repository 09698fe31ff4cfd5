/**
 * A node's CPU time per routed key, in clusters of 3 and 30 nodes. The measured node has its own process, and
 * the others share two. With more nodes, fewer of a tick's keys go to each owner, and a message costs more
 * than the keys that it carries.
 *
 * `600 in flight` counts keys, however many calls carry them. `one` means sequential calls.
 */
import { compare, compareToBound, measure } from "./support/compare.mjs";
import { runMget } from "./support/mget.mjs";
import { startNats, startWorker } from "./support/processes.mjs";

const [few, many] = [3, 30];
const keyCount = 1_000;
const valueBytes = 64;
const keysAtOnce = 100;
const inFlightMany = 600;
/** CPU target for a get among {@link many} nodes, with {@link inFlightMany} in flight. */
const getMicrosMax = 12;
/** The first ten thousand gets cost up to ten times as much, until V8 has compiled their code. */
const warmUpGets = 100_000;
/** Nodes that join at a time. */
const joinersAtOnce = 4;

/** For each case: the keys per call, and a function that keeps `calls` calls in flight for `seconds`. */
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
  const name = `get, ${inFlightMany} in flight, ${many} nodes: against the limit`;
  const { value } = results.find((result) => result.case === `get, ${inFlightMany} in flight`);
  return [...results, compareToBound({ name, unit: "µs/key", value, bound: getMicrosMax })];
}

/** Starts a cluster of `size` nodes, one of which receives all requests. */
async function open(nats, size) {
  // A replica would answer the library's reads without a message.
  const options = { platform: `of-${size}`, maxMemory: "64mb", backups: 0 };
  const asked = startWorker(`the entry node of ${size} nodes`, "cache-node.mjs");
  const others = [1, 2].map((i) => startWorker(`peer group ${i} of ${size} nodes`, "cache-node.mjs"));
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
  for (let gets = 0; gets < warmUpGets;) gets += (await asked.call("run", inFlightMany, 1)).operations;
  return { asked, port: await asked.call("openRedis"), keys: await asked.call("keys") };
}
