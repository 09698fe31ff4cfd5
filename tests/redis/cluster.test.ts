/** Tests the Redis Cluster port. The same expectations hold for a real Redis Cluster. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { Redis } from "ioredis";
import { createCluster } from "redis";
import { afterAll, beforeAll, expect, test } from "vitest";
import { slotOf } from "../../src/ring/partition-map/slots.ts";
import { type Argument, decode, encode, type Node, RespConnection } from "../support/redis/resp.ts";
import { type RedisSubject, startRedisSubject } from "../support/redis/subject.ts";

let subject: RedisSubject;
let connections: RespConnection[];

beforeAll(async () => {
  subject = await startRedisSubject();
  connections = await Promise.all(subject.clusterPorts.map((port) => RespConnection.connect(port)));
});
afterAll(async () => {
  for (const connection of connections ?? []) connection.close();
  await subject?.end();
});

const text = async (node: number, ...args: readonly Argument[]): Promise<string> =>
  String(await connections[node]!.command(...args));
const tree = async (node: number, ...args: readonly Argument[]): Promise<Node> =>
  decode(await connections[node]!.command(...args))!.node;
const slot = (key: string): number => slotOf(Buffer.from(key));

/** The index of the node that serves the key. Checks that all other nodes redirect to it. */
async function ownerOf(key: string): Promise<number> {
  const replies = await Promise.all(connections.map((_, i) => text(i, "GET", key)));
  const owner = replies.indexOf("$-1\r\n");
  const moved = `-MOVED ${slot(key)} 127.0.0.1:${subject.clusterPorts[owner]}\r\n`;
  expect(replies.filter((reply) => reply !== "$-1\r\n")).toEqual([moved, moved]);
  return owner;
}

test("a node that doesn't own a key replies with MOVED to its owner", async () => {
  const owners = new Set<number>();
  for (let i = 0; i < 40; i++) owners.add(await ownerOf(`absent:${i}`));
  expect([...owners].sort()).toEqual([0, 1, 2]);
});

test("a command with keys in different slots fails with CROSSSLOT", async () => {
  const owner = await ownerOf("{a}1");
  const crossing = "-CROSSSLOT Keys in request don't hash to the same slot\r\n";
  for (const args of [
    ["MGET", "{a}1", "{b}1"],
    ["MSET", "{a}1", "1", "{b}1", "2"],
    ["DEL", "{a}1", "{b}1"],
    ["RENAME", "{a}1", "{b}1"],
  ]) {
    expect(await text(owner, ...args)).toBe(crossing);
  }
  expect(await text(owner, "MSET", "{a}1", "1", "{a}2", "2")).toBe("+OK\r\n");
  expect(await text(owner, "MGET", "{a}1", "{a}2")).toBe("*2\r\n$1\r\n1\r\n$1\r\n2\r\n");
  expect(await text(owner, "CLUSTER", "COUNTKEYSINSLOT", String(slot("a")))).toBe(":2\r\n");
  const keys = await tree(owner, "CLUSTER", "GETKEYSINSLOT", String(slot("a")), "10");
  expect(keys.elements?.map((key) => key.text).sort()).toEqual(["{a}1", "{a}2"]);
  expect(await text(owner, "DEL", "{a}1", "{a}2")).toBe(":2\r\n");
});

test("a transaction is refused when one of its keys lives elsewhere", async () => {
  const elsewhere = ((await ownerOf("x")) + 1) % 3;
  expect(await text(elsewhere, "MULTI")).toBe("+OK\r\n");
  expect(await text(elsewhere, "SET", "x", "1")).toMatch(/^-MOVED /);
  expect(await text(elsewhere, "EXEC")).toMatch(/^-EXECABORT /);
});

test("SCAN, KEYS, DBSIZE and FLUSHALL cover only a node's own keys, so all nodes together list each key once", async () => {
  const client = new Redis.Cluster([{ host: "127.0.0.1", port: subject.clusterPorts[0] }]);
  const all = Array.from({ length: 300 }, (_, i) => `own:${i}`);
  await Promise.all(all.map((key) => client.set(key, key)));
  client.disconnect();
  const byScan: string[][] = [];
  for (const node of [0, 1, 2]) {
    const found: string[] = [];
    for (let cursor = "0"; ;) {
      const [next, keys] = (await tree(node, "SCAN", cursor, "COUNT", "7")).elements!;
      found.push(...keys!.elements!.map((key) => key.text!));
      cursor = next!.text!;
      if (cursor === "0") break;
    }
    byScan.push(found.sort());
    expect((await tree(node, "KEYS", "*")).elements!.map((key) => key.text!).sort()).toEqual(found);
    expect(await text(node, "DBSIZE")).toBe(`:${found.length}\r\n`);
    for (let i = 0; i < 5; i++) expect(found).toContain((await tree(node, "RANDOMKEY")).text);
  }
  expect(byScan.flat().sort()).toEqual(all.sort());
  expect(await text(1, "FLUSHALL")).toBe("+OK\r\n");
  const sizes = await Promise.all([0, 1, 2].map((node) => text(node, "DBSIZE")));
  expect(sizes).toEqual([`:${byScan[0]!.length}\r\n`, ":0\r\n", `:${byScan[2]!.length}\r\n`]);
  expect(await text(0, "FLUSHDB")).toBe("+OK\r\n");
  expect(await text(2, "FLUSHDB")).toBe("+OK\r\n");
});

test("pipelined commands get the same replies and redirects as single ones", async () => {
  const owners = new Map<number, string[]>();
  for (let i = 0; i < 40; i++) {
    const owner = await ownerOf(`mixed:${i}`);
    owners.set(owner, [...(owners.get(owner) ?? []), `mixed:${i}`]);
  }
  const [one, two] = owners.get(0)!;
  const [other] = owners.get(1)!;
  const moved = `-MOVED ${slot(other!)} 127.0.0.1:${subject.clusterPorts[1]}\r\n`;
  const crossing = "-CROSSSLOT Keys in request don't hash to the same slot\r\n";
  const requests: [string[], string][] = [
    [["SET", one!, "1"], "+OK\r\n"],
    [["GET", other!], moved],
    // This node owns both keys.
    [["MGET", one!, two!], crossing],
    [["MSET", one!, "2", two!, "2"], crossing],
    [["INCR", one!], ":2\r\n"],
    [["INCR", other!], moved],
    [["SET", other!, "1"], moved],
    [["MULTI"], "+OK\r\n"],
    [["GET", one!], "+QUEUED\r\n"],
    [["GET", two!], "+QUEUED\r\n"],
    [["EXEC"], crossing],
    [["MULTI"], "+OK\r\n"],
    [["GET", one!], "+QUEUED\r\n"],
    [["EXEC"], "*1\r\n$1\r\n2\r\n"],
    [["DEL", one!], ":1\r\n"],
  ];
  for (let round = 0; round < 5; round++) {
    await connections[0]!.send(Buffer.concat(requests.map(([args]) => encode(args))));
    for (const [args, reply] of requests) {
      expect(String(await connections[0]!.reply()), args.join(" ")).toBe(reply);
    }
  }
});

test("CLUSTER SLOTS, SHARDS and NODES list every slot once, and every node", async () => {
  for (const node of [0, 1, 2]) {
    const ranges = (await tree(node, "CLUSTER", "SLOTS")).elements!.map(({ elements }) => ({
      from: Number(elements![0]!.text),
      to: Number(elements![1]!.text),
      host: elements![2]!.elements![0]!.text,
      port: Number(elements![2]!.elements![1]!.text),
    }));
    ranges.sort((a, b) => a.from - b.from);
    expect(ranges[0]!.from).toBe(0);
    expect(ranges.at(-1)!.to).toBe(16_383);
    for (let i = 1; i < ranges.length; i++) expect(ranges[i]!.from).toBe(ranges[i - 1]!.to + 1);
    expect(new Set(ranges.map(({ host }) => host))).toEqual(new Set(["127.0.0.1"]));
    expect(new Set(ranges.map(({ port }) => port))).toEqual(new Set(subject.clusterPorts));
    const shards = (await tree(node, "CLUSTER", "SHARDS")).elements!;
    expect(shards).toHaveLength(3);
    const lines = (await tree(node, "CLUSTER", "NODES")).text!.trim().split("\n");
    expect(lines).toHaveLength(3);
    const own = (await tree(node, "CLUSTER", "MYID")).text!;
    expect(own).toMatch(/^[0-9a-f]{40}$/);
    expect(lines.find((line) => line.includes("myself"))).toMatch(new RegExp(`^${own} 127.0.0.1:\\d+@`));
  }
  for (const key of ["a", "{user}:1", "foo{}{bar}", "{}", "", "foo{bar"]) {
    expect(await text(0, "CLUSTER", "KEYSLOT", key)).toBe(`:${slot(key)}\r\n`);
  }
  expect(await text(1, "READONLY")).toBe("+OK\r\n");
  expect(await text(1, "READWRITE")).toBe("+OK\r\n");
  expect(await text(1, "ASKING")).toBe("+OK\r\n");
  expect(await text(0, "CLUSTER", "NOPE")).toBe("-ERR unknown subcommand 'NOPE'. Try CLUSTER HELP.\r\n");
});

test("SSUBSCRIBE and SPUBLISH redirect to the owner of the channel's slot", async () => {
  const channel = "{x}news";
  const owner = await ownerOf("x");
  const elsewhere = (owner + 1) % 3;
  const moved = `-MOVED ${slot("x")} 127.0.0.1:${subject.clusterPorts[owner]}\r\n`;
  expect(await text(elsewhere, "SSUBSCRIBE", channel)).toBe(moved);
  expect(await text(elsewhere, "SPUBLISH", channel, "lost")).toBe(moved);
  const [listener, speaker] = [0, 1].map((i) =>
    createCluster({ rootNodes: [{ url: `redis://127.0.0.1:${subject.clusterPorts[i]}` }] }),
  ) as [ReturnType<typeof createCluster>, ReturnType<typeof createCluster>];
  await Promise.all([listener.connect(), speaker.connect()]);
  try {
    const heard = new Promise(
      (resolve) =>
        void listener.sSubscribe(channel, resolve).then(() => speaker.sPublish(channel, "it works")),
    );
    expect(await heard).toBe("it works");
    expect(await text(owner, "PUBSUB", "SHARDNUMSUB", channel)).toBe(
      `*2\r\n$${channel.length}\r\n${channel}\r\n:1\r\n`,
    );
  } finally {
    listener.destroy();
    speaker.destroy();
  }
});

test("cluster clients and redis-cli -c follow redirects", async () => {
  const [one, two] = subject.clusterPorts;
  const ioredis = new Redis.Cluster([{ host: "127.0.0.1", port: one }]);
  const nodeRedis = createCluster({ rootNodes: [{ url: `redis://127.0.0.1:${two}` }] });
  await nodeRedis.connect();
  try {
    for (let i = 0; i < 60; i++) await ioredis.set(`follow:${i}`, `${i}`);
    for (let i = 0; i < 60; i++) expect(await nodeRedis.get(`follow:${i}`)).toBe(`${i}`);
    for (let i = 0; i < 5; i++) {
      const { stdout } = await promisify(execFile)("redis-cli", [
        "-c",
        "-p",
        String(one),
        "GET",
        `follow:${i}`,
      ]);
      expect(stdout).toBe(`${i}\n`);
    }
  } finally {
    ioredis.disconnect();
    nodeRedis.destroy();
  }
});

test("WATCH loses no update when the transaction also publishes", async () => {
  const port = subject.clusterPorts[await ownerOf("watched")]!;
  const increment = async (): Promise<number> => {
    const client = new Redis(port, "127.0.0.1");
    let value = 0;
    for (let commits = 0; commits < 50;) {
      await client.watch("watched");
      value = Number(await client.get("watched")) + 1;
      if ((await client.multi().publish("channel", "x").set("watched", value).exec()) !== null) commits++;
    }
    client.disconnect();
    return value;
  };
  expect(Math.max(...(await Promise.all([increment(), increment(), increment()])))).toBe(150);
});
