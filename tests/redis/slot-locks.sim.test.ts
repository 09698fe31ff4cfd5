/** Tests in virtual time which operations wait for slot locks and reservations, and for how long. */
import { beforeEach, expect, test } from "vitest";
import { Code, ofKey, operation, setOf } from "../../src/engine/keyspace/operation.ts";
import { lockOf, sharedFlag, underLock } from "../../src/node/protocol/lock-wire.ts";
import { slotOf } from "../../src/ring/partition-map/slots.ts";
import { RedisClient } from "../simulation/clients/redis-client.ts";
import { Cluster, type ClusterNode, leaseMs, redisPort } from "../simulation/cluster.ts";
import { Simulation } from "../simulation/fakes/sim-runtime.ts";
import { type HeldLocks, holdLocks } from "../support/redis/held-locks.ts";

const memoryBytes = 1024 ** 2;
const soonMs = leaseMs / 4;

let sim: Simulation;
let cluster: Cluster;
let n1: ClusterNode;
let n2: ClusterNode;
let n3: ClusterNode;
/** A key of each node. */
let [k1, k2, k3] = ["", "", ""];

async function start(fsync?: "everysec"): Promise<void> {
  sim = new Simulation(1);
  const violation = (_kind: string, what: string): void => expect.fail(what);
  cluster = new Cluster(sim, {
    partitions: 6,
    backups: 1,
    zones: [],
    memoryBytes,
    eviction: "lru",
    fsync,
    violation,
  });
  [n1, n2, n3] = [cluster.start("n1"), cluster.start("n2"), cluster.start("n3")];
  await wait(2_000);
  [k1, k2, k3] = [keyOf(n1), keyOf(n2), keyOf(n3)];
}

beforeEach(() => start());

function keyOf({ cache }: ClusterNode): string {
  return [..."abcdefghijklmnopqrstuvwxyz"].find((key) => cache!.ring.serves(cache!.ring.partitionFor(key)))!;
}

const wait = (ms: number): Promise<void> => sim.run(sim.nowMs + ms);
const soon = <T>(promise: Promise<T>): Promise<T> => sim.settle(promise, soonMs);
const hold = (node: ClusterNode, ...keys: string[]): Promise<HeldLocks> =>
  soon(holdLocks(node.cache!, ...keys));
const read = (held: HeldLocks, key: string) => soon(held.execute(ofKey(Code.get, Buffer.from(key))));

/** Resolves with the text of the last reply. */
const send = (node: ClusterNode, ...commands: string[]) => sendEach(node, ...commands).at(-1)!;

/** Sends the commands on a new connection. */
function sendEach({ id }: ClusterNode, ...commands: string[]): Promise<string | undefined>[] {
  const client = new RedisClient(cluster.clientNetwork.transportOf(sim.node("client")), id, redisPort);
  return commands.map(
    (command) =>
      new Promise<string | undefined>((resolve) =>
        client.send(
          [command.split(" ")],
          [{ replied: ({ text }) => resolve(text), lost: () => resolve("lost") }],
        ),
      ),
  );
}

test("a locked key doesn't expire", async () => {
  await soon(send(n1, `SET ${k1} value PX 100`));
  const held = await hold(n2, k1);
  await wait(2_000);
  expect(await read(held, k1)).toBe("value");
  held.release();
  expect(await soon(send(n1, `EXISTS ${k1}`))).toBe("0");
});

test("a locked key is not evicted, and others are, even if it fills the largest partition", async () => {
  const value = "v".repeat(memoryBytes / 3);
  await soon(send(n1, `SET ${k1} ${value}`));
  const held = await hold(n2, k1);
  for (let i = 0; i < 600; i++)
    expect(await soon(send(n1, `SET filler:${i} ${"x".repeat(8_000)}`))).toBe("OK");
  const oldest = Array.from({ length: 100 }, (_, i) => `filler:${i}`);
  expect(await soon(send(n1, `EXISTS ${oldest.join(" ")}`))).toBe("0");
  expect(await read(held, k1)).toHaveLength(value.length);
});

test("a key under a shared lock is not evicted", async () => {
  const value = "v".repeat(memoryBytes / 3);
  await soon(send(n1, `SET ${k1} ${value}`));
  const lock = { partition: n1.cache!.ring.partitionFor(k1), name: Buffer.from("reader/1"), token: 0 };
  const slots = new Set([slotOf(Buffer.from(k1))]);
  // The holder is no member, so it has to renew more often.
  const renew = async (): Promise<void> => {
    lock.token ||= (await n1.cache!.transactions.send(lockOf(lock, slots, sharedFlag, leaseMs))) as number;
    expect(await n1.cache!.transactions.send(underLock(lock, []))).toBe(1);
  };
  for (let i = 0; i < 600; i++) {
    await soon(renew());
    expect(await soon(send(n1, `SET filler:${i} ${"x".repeat(8_000)}`))).toBe("OK");
  }
  expect(await soon(send(n1, `STRLEN ${k1}`))).toBe(`${value.length}`);
});

test.each<[string, (node: ClusterNode) => Promise<unknown>]>([
  ["GET", (node) => send(node, `GET ${k1}`)],
  ["MGET", (node) => send(node, `MGET ${k1} ${k2}`)],
  ["MSET", (node) => send(node, `MSET ${k1} new`)],
  ["DEL", (node) => send(node, `DEL ${k1} ${k2}`)],
  ["KEYS", (node) => send(node, "KEYS *")],
  ["FLUSHALL", (node) => send(node, "FLUSHALL")],
  ["the library's get", ({ library }) => library!.get(k1)],
  ["the library's getMany", ({ library }) => library!.getMany([k1, k2])],
  ["the library's getOrSet", ({ library }) => library!.getOrSet(k1, () => "new")],
  ["the library's set", ({ library }) => library!.set(k1, "new")],
  ["the library's clear", ({ library }) => library!.clear()],
  ["the library's invalidateTag", ({ library }) => library!.invalidateTag("tag")],
])("%s waits for a lock, on the owner and on another node", async (name, run) => {
  await soon(n1.library!.set(k1, "old", { tags: ["tag"] }));
  const held = await hold(n3, k1);
  // Until the first write, a replica may answer the library's reads, which then precede the transaction.
  if (name.startsWith("the library's get"))
    await soon(held.execute(setOf(Buffer.from(k1), Buffer.from("old"), 0)));
  const results: unknown[] = [];
  const running = [n1, n2].map(async (node) => results.push(await run(node)));
  await wait(soonMs);
  expect([results, await read(held, k1)]).toEqual([[], "old"]);
  held.release();
  await soon(Promise.all(running));
  expect(results.join()).not.toMatch(/ERR|TRYAGAIN/);
});

test("commands and transactions get a slot in arrival order", async () => {
  const { ring } = n1.cache!;
  // With the other lock held, a transaction would queue there instead.
  const [first, second] = [k1, k2].sort((a, b) => ring.partitionFor(a) - ring.partitionFor(b));
  const held = await hold(n3, first!);
  for (let i = 0; i < 10; i++) {
    const append = `APPEND ${first} ${i}`;
    void send(cluster.up[i % 3]!, ...(i % 2 === 0 ? [append] : ["MULTI", append, `INCR ${second}`, "EXEC"]));
    await wait(50);
  }
  held.release();
  expect(await soon(send(n1, `GET ${first}`))).toBe("0123456789");
});

test("a lock lasts while its holder makes progress, and ends a lease period after it stalls", async () => {
  const held = await hold(n3, k1, k2);
  let reply: string | undefined;
  void send(n1, `SET ${k1} x`).then((text) => {
    reply = text;
  });
  for (let i = 0; i < 8; i++) {
    await read(held, k2);
    await wait(leaseMs / 4);
  }
  expect(reply).toBeUndefined();
  await wait(1.5 * leaseMs);
  expect(reply).toBe("OK");
  await expect(read(held, k1)).rejects.toMatchObject({ code: "LINK_LOST" });
});

test("neither the locks of a dead node nor its queued requests last a lease period", async () => {
  await hold(n3, k1);
  for (let i = 0; i < 20; i++) void holdLocks(n3.cache!, k1);
  await wait(10);
  cluster.kill(n3);
  expect(await soon(send(n2, `MSET ${k1} x ${k2} x`))).toBe("OK");
});

test("a transaction that waits for an unavailable partition doesn't block its other keys", async () => {
  n3.process.pause();
  const blocked = send(n2, `MSET ${k1} late ${k3} late`);
  await wait(10);
  expect(await soon(send(n1, `MSET ${k1} early ${k2} early`))).toBe("OK");
  expect(await sim.settle(blocked, 3 * leaseMs)).toBe("OK");
  expect(await soon(send(n1, `GET ${k1}`))).toBe("late");
});

test("a stopping node with a disk waits for a lock that was granted during its announcement", async () => {
  await start("everysec");
  const left = cluster.leave(n1, false);
  const held = await hold(n2, k1);
  await wait(500);
  expect(await read(held, k1)).toBeNull();
  held.release();
  await soon(left);
});

test("a node that has withdrawn keeps its locks while it finishes its commands", async () => {
  await start("everysec");
  const held = await hold(n1, k2);
  await soon(n1.cache!.drain());
  await wait(soonMs);
  expect(await read(held, k2)).toBeNull();
});

test("a batched write doesn't wait for a locked key in the same batch, and each executes once, in order", async () => {
  const cache = n1.cache!;
  const free = Array.from({ length: 100 }, (_, i) => `free:${i}`).find(
    (key) => cache.ring.nodeFor(key) === "n2",
  )!;
  const held = await hold(n3, k2);
  const increment = (key: string) =>
    new Promise((resolve) =>
      cache.execute(operation(Code.add, [Buffer.from(key)], { delta: 1 }), (error, sum) =>
        resolve(error ?? sum),
      ),
    );
  const blocked = Promise.all([increment(k2), increment(k2)]);
  expect(await soon(increment(free))).toBe(1);
  await wait(50);
  held.release();
  expect(await soon(blocked)).toEqual([1, 2]);
  expect(await soon(increment(k2))).toBe(3);
});

const times = (count: number, ...commands: string[]): string[] => Array(count).fill(commands).flat();

async function msOf(promise: Promise<unknown>): Promise<number> {
  const fromMs = sim.nowMs;
  await sim.settle(promise, 60_000);
  return sim.nowMs - fromMs;
}

test("a pipeline across owners takes a few round trips, also with MGET and DEL", async () => {
  const oneMs = await msOf(send(n1, `SET ${k2} 1`));
  const commands = times(40, `INCR ${k2}`, `GET ${k3}`, `SET ${k1} x`, `MGET ${k2} ${k3}`, `DEL ${k1} ${k3}`);
  expect(await msOf(send(n1, ...commands))).toBeLessThan(10 * oneMs);
});

test("the commands of a pipeline don't each wait a deadline for the same slot", async () => {
  const held = await hold(n3, k2);
  let reply: string | undefined;
  void send(n1, ...times(10, `GET ${k2}`, `INCR ${k3}`)).then((text) => {
    reply = text;
  });
  for (const endMs = sim.nowMs + 1.5 * n1.cache!.requestDeadlineMs; sim.nowMs < endMs; await wait(soonMs))
    await read(held, k2);
  expect(reply).toBe("10");
});

/** Resolves when n1 has reserved a slot of n2. */
async function reserve(): Promise<void> {
  void send(n1, ...times(2, `INCR ${k2}`, `INCR ${k3}`));
  expect(await sim.runUntil(() => n2.cache!.transactions.isLocked(Buffer.from(k2)), soonMs)).toBe(true);
}

test("a value that came with a grant can't be changed by another connection of the same node", async () => {
  await soon(send(n1, `SET ${k1} old`, `SET ${k2} old`));
  n3.process.pause();
  const reads = sendEach(
    n1,
    `GET ${k1}`,
    `GET ${k2}`,
    `GET ${k3}`,
    `GET ${k2}`,
    `GET ${k3}`,
    `GET ${k1}`,
    `GET ${k2}`,
  );
  await wait(20);
  const written = send(n1, ...times(3, `SET ${k2} new`, `SET ${k1} new`));
  await wait(20);
  n3.process.resume();
  const [first, second] = (await soon(Promise.all(reads))).slice(-2);
  expect([first, second]).not.toEqual(["new", "old"]);
  expect(await soon(written)).toBe("OK");
});

test.each<[string, number, () => void]>([
  ["has died", soonMs, () => cluster.kill(n1)],
  ["has lost its link", soonMs, () => cluster.network.reset(n1.id, n2.id)],
  ["hangs", 1.2 * leaseMs, () => n1.process.pause()],
])("a reservation ends if its node %s", async (_, withinMs, fail) => {
  await reserve();
  fail();
  expect(await sim.settle(send(n2, `SET ${k2} 0`), withinMs)).toBe("OK");
});

test.each(["GET $2", "MGET $2 $3", "DEL $2 $3", "MSET $2 1 $3 1"])(
  "%s waits for another node's reservation",
  async (command) => {
    await reserve();
    n1.process.pause();
    let hasReply = false;
    const replied = send(n3, command.replace("$2", k2).replace("$3", k3)).then(() => {
      hasReply = true;
    });
    await wait(50);
    expect(hasReply).toBe(false);
    n1.process.resume();
    await soon(replied);
  },
);
