/** Redis clients get the right replies whichever release receives the request, owns the key or replicates it. */
import * as fc from "fast-check";
import { Redis } from "ioredis";
import { expect, onTestFinished, test } from "vitest";
import { play, type SendMode } from "../redis/commands/play.ts";
import { sequenceOfOne, sequenceOfTwo } from "../redis/commands/random-commands.ts";
import { Cluster, type NodeProcess, settled } from "../support/processes/node-process.ts";
import { expectReceived, PubSubClients } from "../support/redis/pubsub.ts";
import { redisPort } from "../support/redis/subject.ts";
import { testSeed } from "../support/seed.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { startRedisServer } from "../support/servers/redis.ts";
import { lastRelease, prebuild, programOf } from "./releases.ts";

prebuild(lastRelease.commit);

type Release = "old" | "new";

async function startCluster() {
  const nats = await startNatsServer();
  const cluster = new Cluster(nats.url, ["--redis", "127.0.0.1:0"]);
  onTestFinished(() => cluster.end().then(() => nats.stop()));
  const script = programOf(lastRelease.commit);
  return (id: string, release: Release, ...args: string[]): Promise<NodeProcess> =>
    cluster.spawn(id, release === "old" ? { script, args } : { args }).serving();
}

test("random commands get Redis's replies while nodes are upgraded and rolled back", async () => {
  const [start, redis] = await Promise.all([startCluster(), startRedisServer()]);
  onTestFinished(() => redis.stop());
  /** Restarts the nodes in `others` one at a time, each on the corresponding release. */
  const restartAs = async (stays: NodeProcess, others: NodeProcess[], releases: readonly Release[]) => {
    for (const [i, release] of releases.entries()) {
      const { id } = others[i]!;
      await others[i]!.terminate();
      others[i] = await start(id, release);
      await settled([stays, ...others]);
    }
  };
  const old = await start("old", "old");
  const others = [await start("other-0", "old"), await start("other-1", "old")];
  await settled([old, ...others]);
  await playThrough(redis.port, old, restartAs(old, others, ["new", "new"]));
  const [first, second] = others as [NodeProcess, NodeProcess];
  await playThrough(redis.port, first, restartAs(first, [second, old], ["old", "new"]));
});

async function playThrough(expected: number, node: NodeProcess, changes: Promise<void>): Promise<void> {
  let isOver = false;
  const changing = changes.finally(() => {
    isOver = true;
  });
  const sides = { expected, actual: redisPort(node) };
  const modes: readonly SendMode[] = ["steps", "whole"];
  try {
    for (let played = 0; !isOver; played++) {
      const mode = modes[played % modes.length]!;
      const sequence = mode === "steps" ? sequenceOfTwo : sequenceOfOne;
      // A failure during a restart may not reproduce, so report the first one without shrinking.
      await fc.assert(
        fc.property(sequence, (steps) => play(steps, sides, played % 4 < 2 ? 2 : 3, mode)),
        { seed: testSeed - 1 + played, numRuns: 5, endOnFailure: true },
      );
    }
  } finally {
    await changing;
  }
}

test("scripts run with the client and the keys at either release", async () => {
  const start = await startCluster();
  const keys = Array.from({ length: 8 }, (_, i) => `key${i}`);
  const manyArguments = Array.from({ length: 300 }, (_, i) => i);
  const old = await start("old", "old", "--script-timeout", "120s");
  const current = await start("new", "new", "--script-timeout", "120s");
  await settled([old, current]);
  const [atOld, atNew] = [old, current].map((node) => new Redis(redisPort(node))) as [Redis, Redis];
  onTestFinished(() => void [atOld.disconnect(), atNew.disconnect()]);

  for (const key of keys) {
    const increment = `redis.call("time") return redis.call("incr", KEYS[1])`;
    expect([await atOld.eval(increment, 1, key), await atNew.eval(increment, 1, key)]).toEqual([1, 2]);
    const across = `redis.call("incr", "all") return redis.call("incr", KEYS[1])`;
    expect([await atOld.eval(across, 1, key), await atNew.eval(across, 1, key, ...manyArguments)]).toEqual([
      3, 4,
    ]);
    // Too many steps for one operation.
    const busy = `for i = 1, 80 do redis.call("incr", KEYS[1]) end local x = 0 for i = 1, 3e5 do x = x + i end`;
    await atNew.eval(`${busy} --${key}`, 1, key);
    const greedy = `redis.call("incr", KEYS[1]) redis.call("incr", "all") string.rep("x", 2^29)`;
    for (const client of [atOld, atNew])
      await expect(client.eval(greedy, 1, key)).rejects.toThrow(/OPERATION_TOO_LARGE the script exceeded/);
  }
  expect(await atOld.mget("all", ...keys)).toEqual(["16", ...keys.map(() => "84")]);
});

test("published messages cross between the releases, and none is lost, repeated or reordered", async () => {
  const start = await startCluster();
  const members = [await start("old", "old"), await start("new", "new")];
  await settled(members);
  const sidecars = (["old", "new"] as const).map((release) =>
    start(`${release}-sidecar`, release, "--role", "client"),
  );
  const ports = [...members, ...(await Promise.all(sidecars))].map((node) => redisPort(node));
  const clients = new PubSubClients();
  onTestFinished(() => clients.close());
  const subscribers = await Promise.all(ports.map((port) => clients.subscribe(port, "news")));
  const streams = ports.map((port) => clients.stream(port, "news", `from-${port}`));
  await Promise.all(streams.map((stream) => stream.advance(100)));
  await expectReceived(subscribers, ...(await Promise.all(streams.map(({ stop }) => stop()))));
  for (const port of ports) expect(await clients.connect(port).pubsub("NUMSUB", "news")).toEqual(["news", 4]);
  expect(members.flatMap(({ log }) => log.filter(({ level }) => level === "error"))).toEqual([]);
});

const ttlSeconds = 3_600;
const isFresh = (seconds: number): boolean => seconds > ttlSeconds / 2 && seconds <= ttlSeconds + 1;

type Write = (redis: Redis, key: string, value: string) => Promise<unknown>;
/** Each sends its TTL to the owner in another form. */
const writes: readonly Write[] = [
  (redis, key, value) => redis.set(key, value, "EX", ttlSeconds),
  (redis, key, value) => redis.set(key, value, "EX", ttlSeconds, "NX"),
  (redis, key, value) => redis.multi().set(key, value).expire(key, ttlSeconds).exec(),
  (redis, key, value) => redis.pipeline().set(key, value).getex(key, "EX", ttlSeconds).exec(),
];

test("replacing all nodes of the last release keeps every value and TTL", async () => {
  const start = await startCluster();
  const old = await Promise.all(["old-1", "old-2"].map((id) => start(id, "old")));
  await settled(old);
  const entries = new Map<string, string>();
  await store(old[0]!, 200, entries);

  let nodes = [...old];
  for (const [i, leaver] of old.entries()) {
    const added = await start(`new-${i + 1}`, "new");
    nodes.push(added);
    await settled(nodes);
    for (const node of [leaver, added]) await store(node, 40, entries);
    for (const node of [leaver, added]) await verify(node, entries, nodes.length);
    await verifyOverHttp(added, entries);
    await leaver.terminate();
    nodes = nodes.filter((node) => node !== leaver);
  }
  await settled(nodes);
  await verify(nodes[0]!, entries, nodes.length);
  // A node closes the link on a frame that it can't read.
  expect([...old, ...nodes].flatMap((node) => node.events("link-closed"))).toEqual([]);
});

test("a release that is missing from the clone is an error", () => {
  expect(() => programOf("0".repeat(40))).toThrow(/there is no revision/);
});

async function store(node: NodeProcess, count: number, entries: Map<string, string>): Promise<void> {
  const redis = new Redis(redisPort(node), "127.0.0.1", { retryStrategy: () => null });
  const written = Array.from({ length: count }, (_, i) => {
    const key = `key-${entries.size}`;
    // Payloads above 128 KiB are split into several frames.
    const value = key.padEnd(i < 8 ? 300_000 : 20, ".");
    entries.set(key, value);
    return writes[i % writes.length]!(redis, key, value);
  });
  await Promise.all(written);
  await redis.quit();
}

async function verify(node: NodeProcess, entries: Map<string, string>, members: number): Promise<void> {
  const redis = new Redis(redisPort(node), "127.0.0.1", { retryStrategy: () => null });
  const keys = [...entries.keys()];
  const values = await redis.mget(keys);
  expect(
    keys.filter((key, i) => values[i] !== entries.get(key)),
    `wrong values at ${node.id}`,
  ).toEqual([]);
  const ttls = await Promise.all(keys.map((key) => redis.ttl(key)));
  expect(
    ttls.filter((ttl) => !isFresh(ttl)),
    `wrong TTLs at ${node.id}`,
  ).toEqual([]);
  const masters = new Set((await redis.cluster("SLOTS")).map(([, , master]) => master![1]));
  expect(masters.size, `masters in the slot map of ${node.id}`).toBe(members);
  await redis.quit();
}

async function verifyOverHttp(node: NodeProcess, entries: Map<string, string>): Promise<void> {
  for (const [key, value] of [...entries].slice(-20)) {
    const response = await fetch(`http://127.0.0.1:${node.httpPort}/entries/${key}`);
    expect(await response.text()).toBe(value);
    expect(Number(response.headers.get("ringcache-ttl"))).toSatisfy(isFresh);
  }
}
