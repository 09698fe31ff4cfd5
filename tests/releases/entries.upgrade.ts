/** Values and expiries survive an upgrade, whichever release writes, owns or reads them. */
import { Redis } from "ioredis";
import { expect, onTestFinished, test } from "vitest";
import { Cluster, type NodeProcess, Program, settled } from "../support/processes/node-process.ts";
import { redisPort } from "../support/redis/subject.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { startDev } from "./compatibility/dev-cluster.ts";
import { folderOf, programOf, releases } from "./releases.ts";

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

test.each(releases)("replacing all $version nodes keeps every value and TTL", async ({ commit }) => {
  const script = programOf(commit);
  const nats = await startNatsServer();
  const cluster = new Cluster(nats.url, ["--redis", "127.0.0.1:0"]);
  onTestFinished(async () => {
    await cluster.end();
    await nats.stop();
  });
  const old = await Promise.all(["old-1", "old-2"].map((id) => cluster.spawn(id, { script }).serving()));
  await settled(old);
  const entries = new Map<string, string>();
  await store(old[0]!, 200, entries);

  let nodes = [...old];
  for (const [i, leaver] of old.entries()) {
    const added = await cluster.start(`new-${i + 1}`);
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

test("ringcache get doesn't mistake the missing route of a 0.1.0 node for a cache miss", async () => {
  const { url } = await startDev(folderOf(releases[0].commit));
  const get = new Program(["get", "k", "--url", url]);
  expect((await get.exited).code).toBe(1);
  expect(get.stderr).toContain("no /entries route");
});

test("a release that is missing from the clone is an error", () => {
  expect(() => programOf("0".repeat(40))).toThrow(/there is no revision/);
});

async function store(node: NodeProcess, count: number, entries: Map<string, string>): Promise<void> {
  const redis = new Redis(redisPort(node), "127.0.0.1", { retryStrategy: () => null });
  const written = Array.from({ length: count }, (_, i) => {
    const key = `key-${entries.size}`;
    // Since 0.2.0, payloads above 128 KiB are split into several frames.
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
