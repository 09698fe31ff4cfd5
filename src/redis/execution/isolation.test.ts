import type { ChainableCommander, Redis } from "ioredis";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";

let cluster: MemoryCluster;
let clients: Redis[];
let one: Redis;
let two: Redis;

beforeAll(async () => {
  cluster = await MemoryCluster.start();
  clients = [0, 1, 2].map((i) => cluster.client(i));
  [one, two] = clients as [Redis, Redis];
});
beforeEach(async () => void (await one.flushall()));
afterAll(() => cluster.close());

/** Counts `key` down to 0 with optimistic locking, from all clients. Resolves with the number of commits. */
async function countDown(key: string, also: (multi: ChainableCommander) => ChainableCommander) {
  let commits = 0;
  const run = async (client: Redis) => {
    for (;;) {
      await client.watch(key);
      const left = Number(await client.get(key));
      if (left === 0) return await client.unwatch();
      if ((await also(client.multi().set(key, left - 1)).exec()) !== null) commits++;
    }
  };
  await Promise.all(clients.map(run));
  return commits;
}

test("PUBLISH in a transaction loses no update, and is sent once per commit", async () => {
  const subscriber = cluster.client(2);
  let messages = 0;
  subscriber.on("message", () => messages++);
  await subscriber.subscribe("c");
  await one.set("k", 300);
  expect(await countDown("k", (multi) => multi.publish("c", "x"))).toBe(300);
  await expect.poll(() => messages).toBe(300);
});

test("a transaction across slots doesn't oversell, even while a node joins and leaves", async () => {
  await one.set("stock", 300);
  const churn = cluster.join().then((node) => node.leave());
  expect(await countDown("stock", (multi) => multi.rpush("orders", "x"))).toBe(300);
  expect(await one.llen("orders")).toBe(300);
  await churn;
});

test("RENAME drains each pushed item once", async () => {
  const items = Array.from({ length: 500 }, (_, i) => String(i));
  const pushed = (async () => {
    for (const item of items) await one.rpush("buffer", item);
  })();
  const drained: string[] = [];
  while (drained.length < items.length) {
    if ((await two.exists("buffer")) === 0) continue;
    await two.rename("buffer", "batch");
    drained.push(...(await two.lrange("batch", 0, -1)));
    await two.del("batch");
  }
  await pushed;
  expect(drained).toEqual(items);
});

test("opposite SMOVEs leave each member in exactly one set", async () => {
  for (let i = 0; i < 200; i++) {
    await one.sadd("a", i);
    await Promise.all([one.smove("a", "b", i), two.smove("b", "a", i)]);
  }
  expect([(await one.sunion("a", "b")).length, await one.sinter("a", "b")]).toEqual([200, []]);
});

test("no key escapes FLUSHALL by being renamed", async () => {
  for (let i = 0; i < 20; i++) {
    await one.set(`from:${i}`, "x");
    await Promise.allSettled([one.rename(`from:${i}`, `to:${i}`), two.flushall()]);
    expect(await one.keys("*")).toEqual([]);
  }
});

test("a pipelined GET doesn't overtake an MSET that waits for locks", async () => {
  const run = async (client: Redis, id: number) => {
    for (let i = 0; i < 50; i++) {
      const key = `own:${id}:${i}`;
      const [, value] = await Promise.all([client.mset("a", i, "b", i, key, "set"), client.get(key)]);
      expect(value).toBe("set");
    }
  };
  await Promise.all(clients.map(run));
});

test("replies keep their order around commands that run after the commit", async () => {
  const replies = await one
    .multi()
    .set("a", 1)
    .echo("x")
    .rename("a", "b")
    .dbsize()
    .ping()
    .mget("a", "b")
    .exec();
  expect(replies!.map(([error, reply]) => error ?? reply)).toEqual(["OK", "x", "OK", 1, "PONG", [null, "1"]]);
});

test.each(["{k}:other", "elsewhere"])(
  "WATCH notices a missing key that was created and deleted: %s",
  async (other) => {
    await one.watch("k");
    await two.set("{k}:unrelated", "x");
    expect(await one.multi().set(other, 1).exec()).not.toBeNull();
    await one.watch("k");
    await two.set("k", "x");
    await two.del("k");
    expect(await one.multi().set(other, 2).exec()).toBeNull();
  },
);

test.each(["{h}:text", "elsewhere"])("exceeding a limit rolls the transaction back: %s", async (other) => {
  const fields = Object.fromEntries(Array.from({ length: 2_000 }, (_, i) => [`field:${i}`, `value:${i}`]));
  await one.hset("h", fields);
  await one.expire("h", 1_000);
  const multi = one
    .multi()
    .del("h")
    .hset("h", "f", "new")
    .set(other, "x")
    .setrange(other, 2 ** 24, "x");
  await expect(multi.exec()).rejects.toThrow("OPERATION_TOO_LARGE");
  expect([await two.hgetall("h"), await two.keys("*")]).toEqual([fields, ["h"]]);
  expect(await two.ttl("h")).toBeGreaterThan(0);
  const partition = cluster.nodes[0]!.ring.partitionFor("h");
  const [owner, replica] = cluster.nodes.flatMap((node) => node.copy(partition) ?? []);
  expect(replica!.digest()).toBe(owner!.digest());
});

test("5,000 commands on one key are atomic", async () => {
  const multi = one.multi();
  for (let i = 0; i < 5_000; i++) multi.hset("h", `field:${i}`, i);
  const executed = multi.exec();
  let length = 0;
  while (length === 0) length = await two.hlen("h");
  expect([length, (await executed)!.length]).toEqual([5_000, 5_000]);
});
