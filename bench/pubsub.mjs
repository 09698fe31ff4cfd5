/**
 * Pub/sub on three nodes with default settings, against one redis-server. Publishers connect to the first node, and each
 * node has one subscriber. A measurement ends when every subscriber has received every message.
 * Three processes handle each message and two match each pattern, against one for Redis.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { startRedisServer } from "./redis.mjs";
import { compare, measure } from "./support/compare.mjs";
import { startNats, startServer } from "./support/processes.mjs";
import { settled } from "./support/settle.mjs";

const value = "v".repeat(100);
const deliveryMsMax = 30_000;
const publish = ["publish", "news", value];
/** @type {<T>(length: number, make: (i: number) => T) => T[]} */
const times = (length, make) => Array.from({ length }, (_, i) => make(i));
const sets = times(1_000, (i) => ["set", `key:${i}`, value]);
const sixteen = times(16, () => publish);

/** Each connection repeats its pipeline. `patterns` are further subscriptions, which don't match. */
const cases = [
  { name: "PUBLISH, pipeline 1", connections: 50, pipeline: [publish] },
  { name: "PUBLISH, pipeline 16", connections: 50, pipeline: sixteen },
  { name: "1,000 SETs, then 1,000 PUBLISH", connections: 1, pipeline: [...sets, ...sets.map(() => publish)] },
  {
    name: "1,000 SETs alternating with PUBLISH",
    connections: 1,
    pipeline: sets.flatMap((set) => [set, publish]),
  },
  { name: "PUBLISH beside 1,000 patterns", connections: 1, pipeline: sixteen, patterns: 1_000 },
  { name: "PUBLISH beside 10,000 patterns", connections: 1, pipeline: sixteen, patterns: 10_000 },
];

/** @param {Parameters<typeof measure>[1] & { only: RegExp }} plan */
export async function run(plan) {
  const nats = await startNats();
  const nodes = [];
  for (const name of ["node-1", "node-2", "node-3"])
    nodes.push(await startServer(nats.url, name, ["--platform", "pubsub", "--redis", "127.0.0.1:0"]));
  for (const { port } of nodes) await settled(port, nodes.length);
  const redis = await startRedisServer();
  const results = [];
  for (const { name, ...load } of cases.filter((one) => plan.only.test(one.name))) {
    const subject = await open(
      nodes.map((node) => node.redisPort),
      nodes.map((node) => node.worker),
      load,
    );
    const baseline = await open(
      nodes.map(() => redis.port),
      [redis],
      load,
    );
    const measured = await measure({ subject, baseline }, plan);
    await Promise.all([subject.close(), baseline.close()]);
    results.push(
      compare({ name: `${name}: throughput`, unit: "messages/s", field: "perSecond", ...measured }),
      compare({ name: `${name}: per CPU second`, unit: "messages/s", field: "perCpuSecond", ...measured }),
    );
  }
  return results;
}

/**
 * @param {number[]} ports One for each subscriber.
 * @param {object[]} servers
 * @param {{ connections: number, pipeline: string[][], patterns?: number }} load
 */
async function open(ports, servers, { connections, pipeline, patterns = 0 }) {
  const publishers = times(connections, () => new Redis(ports[0], "127.0.0.1"));
  const subscribers = ports.map((port) => new Redis(port, "127.0.0.1"));
  const messagesEach = pipeline.filter((command) => command === publish).length;
  let received = 0;
  for (const subscriber of subscribers)
    await subscriber.on("messageBuffer", () => received++).subscribe("news");
  if (patterns > 0) await subscribers[1].psubscribe(...times(patterns, (i) => `*:room:${i}:*`));
  /** @param {number} seconds */
  const run = async (seconds) => {
    const startMs = performance.now();
    const endMs = startMs + 1_000 * seconds;
    let operations = 0;
    received = 0;
    const publishing = publishers.map(async (publisher) => {
      for (; performance.now() < endMs; operations += messagesEach)
        for (const [error] of await publisher.pipeline(pipeline).exec()) if (error) throw error;
    });
    await Promise.all(publishing);
    for (; received < operations * subscribers.length; await sleep(1))
      if (performance.now() > endMs + deliveryMsMax) throw new Error("a subscriber has missed messages");
    return { operations, perSecond: (1_000 * operations) / (performance.now() - startMs) };
  };
  const close = () => Promise.all([...publishers, ...subscribers].map((client) => client.quit()));
  return { servers, processes: servers, run, close };
}
