/** Whatever happens while a large result is stored, its key has the old value or the new one. */
import type { Redis } from "ioredis";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { MemoryCluster } from "../../../../../tests/support/redis/memory-cluster.ts";
import type { NodeConfig } from "../../../../config/config.ts";
import { Code } from "../../../../engine/keyspace/operation.ts";
import { partsOf } from "../../../../engine/operations/execute.ts";
import { imagesOf } from "../../../../node/backup/exported-partition.ts";
import type { CacheNode } from "../../../../node/node.ts";
import { Stores } from "../../../../node/partition/stores.ts";
import { readImage } from "../../../../storage/image.ts";

const pollOptions = { timeout: 20_000 };
const [oldCount, newCount] = [1_500, 3_000];
const oldMembers = namesOf("old", oldCount);
/** More than the 1 MiB that one write can store. */
const newMembers = namesOf("new".repeat(130), newCount);
type Type = "set" | "zset" | "hash" | "list";

async function start(config: Partial<NodeConfig> = {}): Promise<MemoryCluster> {
  const cluster = await MemoryCluster.start({ partitions: 8, requestDeadlineMs: 30_000, ...config }, 3, {});
  onTestFinished(() => cluster.close());
  return cluster;
}

function namesOf(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, i) => `${prefix}:${String(i).padStart(5, "0")}`);
}

async function fill(client: Redis, type: Type, key: string, names: readonly string[]): Promise<void> {
  if (type === "set") await client.sadd(key, ...names);
  else if (type === "list") await client.rpush(key, ...names);
  else if (type === "hash") await client.hset(key, ...names.flatMap((name) => [name, "v"]));
  else await client.zadd(key, ...names.flatMap((name, i) => [i, name]));
}

async function membersOf(client: Redis, key: string): Promise<string[]> {
  const type = await client.type(key);
  if (type === "list") return client.lrange(key, 0, -1);
  if (type === "zset") return client.zrange(key, 0, -1);
  return (await (type === "hash" ? client.hkeys(key) : client.smembers(key))).sort();
}

/** Keys in different partitions of the second node. */
async function prepare(cluster: MemoryCluster, type: Type): Promise<[from: string, to: string]> {
  const { ring } = cluster.nodes[1]!;
  const owned = namesOf("key", 100).filter((key) => ring.ownsKey(key));
  const to = owned[0]!;
  const from = owned.find((key) => ring.partitionFor(key) !== ring.partitionFor(to))!;
  const client = cluster.client(2);
  await fill(client, type, from, newMembers);
  await fill(client, "set", to, oldMembers);
  await client.multi().expire(from, 1_000).expire(to, 2_000).exec();
  return [from, to];
}

/** Holds back the node's first request that has the operation; resolves with the function that sends it. */
function pauseBefore(node: CacheNode, code: Code): Promise<() => void> {
  const execute = node.execute.bind(node);
  return new Promise((resolve) => {
    node.execute = (request, ...rest) => {
      const isMatch = partsOf(request).some((part) => part.code === code && part.numbers[0] !== 0);
      if (!isMatch) return execute(request, ...rest);
      node.execute = execute;
      resolve(() => execute(request, ...rest));
    };
  });
}

/** Once the keys are deleted, no owner or replica holds anything. */
async function expectNoLeftovers(client: Redis, nodes: readonly CacheNode[], keys: string[]): Promise<void> {
  await client.del(keys);
  const digests = (): number[] =>
    nodes.flatMap((node) => node.ring.map.assignments.flatMap((_, i) => node.copy(i)?.digest() ?? []));
  await vi.waitFor(() => expect(new Set(digests())).toEqual(new Set([0])), pollOptions);
}

type Command = (from: string, to: string, client: Redis) => Promise<(string | Buffer)[]> | string[];
const rename: Command = (from, to) => ["RENAME", from, to];
const commands: [name: string, type: Type, command: Command, ttl: boolean][] = [
  ["RENAME", "set", rename, true],
  ["RENAME", "list", rename, true],
  ["COPY", "hash", (from, to) => ["COPY", from, to, "REPLACE"], true],
  [
    "RESTORE",
    "zset",
    async (from, to, c) => ["RESTORE", to, "999000", await c.dumpBuffer(from), "REPLACE"],
    true,
  ],
  ["SUNIONSTORE", "set", (from, to) => ["SUNIONSTORE", to, from], false],
  ["ZINTERSTORE", "zset", (from, to) => ["ZINTERSTORE", to, "1", from], false],
  ["ZRANGESTORE", "zset", (from, to) => ["ZRANGESTORE", to, from, "0", "-1"], false],
];

describe.each(commands)("%s of a large %s", (_, type, command, keepsTtl) => {
  test("leaves the old value if the client's node dies, and stores the new one otherwise", async () => {
    const cluster = await start();
    const [from, to] = await prepare(cluster, type);
    const [dying, ...survivors] = cluster.nodes as [CacheNode, ...CacheNode[]];
    const client = cluster.client(2);
    const [name, ...args] = await command(from, to, client);
    const paused = pauseBefore(dying, Code.swap);
    const lost = cluster.client(0);
    lost.call(String(name), ...args).catch(() => {});
    await paused;
    lost.disconnect();
    await dying.close();
    expect(await membersOf(client, to)).toEqual(oldMembers);
    expect(await client.ttl(to)).toBeGreaterThan(1_000);

    await client.call(String(name), ...args);
    expect(await client.type(to)).toBe(type);
    expect(await membersOf(client, to)).toEqual(newMembers);
    expect(Math.ceil((await client.ttl(to)) / 1_000)).toBe(keepsTtl ? 1 : -0);
    await expectNoLeftovers(client, survivors, [from, to]);
  });
});

test("an abandoned result is invisible, and is removed from owner and replica", async () => {
  const created = vi.spyOn(Stores.prototype, "create");
  onTestFinished(() => created.mockRestore());
  const cluster = await start();
  const [from, to] = await prepare(cluster, "zset");
  const [dying, ...survivors] = cluster.nodes as [CacheNode, CacheNode, CacheNode];
  const events: string[] = [];
  const watcher = survivors[1].watchKeys({ prefix: "" });
  void (async () => {
    for (let change = await watcher.next(); change !== undefined; change = await watcher.next())
      if (change.name !== "") events.push(change.name);
  })();
  const client = cluster.client(2);
  const paused = pauseBefore(dying, Code.swap);
  const lost = cluster.client(0);
  lost.rename(from, to).catch(() => {});
  await paused;
  const exported = new Set<string>();
  for (const { value: store } of created.mock.results)
    for (const image of imagesOf(store)) readImage(image, (key) => exported.add(key.toString()));
  expect(exported).toEqual(new Set([from, to]));
  expect(survivors[0].storageState().databases[0]).toEqual({ keys: 2, withTtl: 2 });
  lost.disconnect();
  await dying.close();
  expect((await client.keys("*")).sort()).toEqual([from, to].sort());
  expect(await client.dbsize()).toBe(2);
  expect([from, to]).toContain(await client.randomkey());
  await expectNoLeftovers(client, survivors, [from, to]);
  await vi.waitFor(() => expect(events.sort()).toEqual([from, to].sort()), pollOptions);
});

test.each([
  ["a page", Code.stage],
  ["the swap", Code.swap],
])("the old value survives the death of its owner before %s", async (_, code) => {
  const cluster = await start();
  const [from, to] = await prepare(cluster, "set");
  const [first, owner, third] = cluster.nodes as [CacheNode, CacheNode, CacheNode];
  const paused = pauseBefore(first, code);
  const client = cluster.client(0);
  const reply = client.rename(from, to).catch(() => "failed");
  const resume = await paused;
  await owner.close();
  resume();
  const expected = (await reply) === "OK" ? newMembers : oldMembers;
  expect(await membersOf(client, to)).toEqual(expected);
  await expectNoLeftovers(client, [first, third], [from, to]);
});

test("the new value survives a handover that begins in the middle, and its replica has it", async () => {
  const cluster = await start();
  const [from, to] = await prepare(cluster, "zset");
  const [first, owner, third] = cluster.nodes as [CacheNode, CacheNode, CacheNode];
  const paused = pauseBefore(first, Code.stage);
  const client = cluster.client(0);
  const reply = client.rename(from, to);
  const resume = await paused;
  const left = owner.leave();
  await vi.waitFor(
    () => expect(first.ring.map.assignments.some((assignment) => assignment.incoming !== "")).toBe(true),
    pollOptions,
  );
  resume();
  expect(await reply).toBe("OK");
  await left;
  expect(await membersOf(client, to)).toEqual(newMembers);
  await expectNoLeftovers(client, [first, third], [from, to]);
});

test("no part of a half-built result is evicted", async () => {
  const cluster = await start({ maxMemoryBytes: 8 * 1024 * 1024 });
  const [from, to] = await prepare(cluster, "set");
  const paused = pauseBefore(cluster.nodes[0]!, Code.swap);
  const transaction = cluster.client(0).multi().rename(from, to).scard(to).exec();
  const resume = await paused;
  const filler = cluster.client(1).pipeline();
  for (let i = 0; i < 400; i++) filler.set(`filler:${i}`, Buffer.alloc(50_000));
  await filler.exec();
  expect(cluster.nodes[1]!.stats().total_evicted).toBeGreaterThan(0);
  resume();
  expect((await transaction)!.map(([, reply]) => reply)).toEqual(["OK", newCount]);
});

test("a rollback after the swap restores both keys", async () => {
  const cluster = await start();
  const [from, to] = await prepare(cluster, "hash");
  const client = cluster.client(0);
  const tooLarge = client.multi().rename(from, to).srandmember(from, 1).hrandfield(to, -300_000).exec();
  await expect(tooLarge).rejects.toThrow("OPERATION_TOO_LARGE");
  expect(await membersOf(client, to)).toEqual(oldMembers);
  expect(await membersOf(client, from)).toEqual(newMembers);
  await expectNoLeftovers(client, cluster.nodes, [from, to]);
});

test("a script sees each result that it stores, and an expiry in the past deletes the key", async () => {
  const cluster = await start();
  const [from, to] = await prepare(cluster, "set");
  const client = cluster.client(0);
  const script = `
    redis.call('SUNIONSTORE', KEYS[2], KEYS[1], KEYS[2])
    local both = redis.call('SCARD', KEYS[2])
    redis.call('COPY', KEYS[1], KEYS[2], 'REPLACE')
    return {both, redis.call('SCARD', KEYS[2])}`;
  expect(await client.eval(script, 2, from, to)).toEqual([oldCount + newCount, newCount]);
  await client.restore(to, 1, await client.dumpBuffer(from), "REPLACE", "ABSTTL");
  expect(await client.exists(to)).toBe(0);
  await expectNoLeftovers(client, cluster.nodes, [from]);
});

test("a result that exceeds the memory limit for eviction-exempt keys is refused", async () => {
  const cluster = await start({ maxMemoryBytes: 8 * 1024 * 1024, noEvict: ["kept*"] });
  const client = cluster.client(0);
  await client.sadd("source", ...namesOf("x".repeat(500), 3_000));
  const replies: string[] = [];
  for (const key of namesOf("kept{a}", 4))
    replies.push(await client.copy("source", key).then(String, ({ message }: Error) => message));
  expect([replies[0], replies[3]]).toEqual(["1", expect.stringMatching(/^OOM .*exempt/)]);
});
