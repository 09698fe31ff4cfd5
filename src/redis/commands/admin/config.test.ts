import type { Redis } from "ioredis";
import { expect, onTestFinished, test, vi } from "vitest";
import { MemoryCluster } from "../../../../tests/support/redis/memory-cluster.ts";
import { aboutOf } from "../../../ring/partition-map/partition-map.ts";

const pollOptions = { timeout: 20_000 };
const mib = 1024 * 1024;

async function start(size = 3): Promise<MemoryCluster> {
  const cluster = await MemoryCluster.start({ partitions: 8, maxMemoryBytes: 64 * mib }, size);
  onTestFinished(() => cluster.close());
  return cluster;
}

async function get(client: Redis, name: string): Promise<string> {
  return ((await client.config("GET", name)) as string[])[1]!;
}

function set(client: Redis, ...pairs: string[]): Promise<unknown> {
  return client.call("CONFIG", "SET", ...pairs).catch(({ message }: Error) => message);
}

async function subscribe(client: Redis): Promise<string[]> {
  const events: string[] = [];
  client.on("pmessage", (_, channel, key) => events.push(`${channel.split(":")[1]} ${key}`));
  await client.psubscribe("__keyevent@0__:*");
  return events;
}

test("CONFIG SET applies to all nodes, including one that joins later, until the settings are reset", async () => {
  const cluster = await start();
  const values = {
    "notify-keyspace-events": ["", "Exg", "gxE"],
    loglevel: ["notice", "VERBOSE", "verbose"],
    "slowlog-log-slower-than": ["10000", "1001", "1001"],
    "slowlog-max-len": ["128", "5", "5"],
  };
  const entries = Object.entries(values);
  const expectAll = async (column: number): Promise<void> => {
    for (const i of cluster.nodes.keys()) {
      const client = cluster.client(i);
      for (const [name, row] of entries) expect(await get(client, name), name).toBe(row[column]);
    }
  };
  await expectAll(0);
  expect(await set(cluster.client(1), ...entries.flatMap(([name, row]) => [name, row[1]!]))).toBe("OK");
  await expectAll(2);
  await cluster.join();
  await expectAll(2);
  expect(await set(cluster.client(3), ...entries.flatMap(([name]) => [name, "default"]))).toBe("OK");
  await expectAll(0);
});

test("concurrent changes of different settings are all kept", async () => {
  const cluster = await start();
  const [a, b] = [cluster.client(0), cluster.client(1)];
  await Promise.all([set(a, "loglevel", "debug"), set(b, "slowlog-max-len", "7")]);
  expect([await get(b, "loglevel"), await get(a, "slowlog-max-len")]).toEqual(["debug", "7"]);
});

test("subscribers on all nodes get keyspace events for writes pipelined right after CONFIG SET, as Spring Session needs", async () => {
  const cluster = await start();
  const heard = await Promise.all([0, 1, 2].map((i) => subscribe(cluster.client(i))));
  const client = cluster.client(0);
  const keys = [..."abcdefgh"];
  for (const round of [1, 2]) {
    await Promise.all([
      set(client, "notify-keyspace-events", "Egx"),
      ...keys.map((key) => client.pipeline().set(key, "").pexpire(key, 50).exec()),
    ]);
    const expected = keys.flatMap((key) => [`expire ${key}`, `expired ${key}`]).sort();
    for (const events of heard) {
      await vi.waitFor(() => expect([...events].sort(), `round ${round}`).toEqual(expected), pollOptions);
      events.length = 0;
    }
    await set(client, "notify-keyspace-events", "");
    await client.multi().set("unreported", "").del("unreported").exec();
  }
});

test("slow log settings made on one node apply to another node", async () => {
  const cluster = await start(2);
  const [admin, other] = [cluster.client(0), cluster.client(1)];
  await set(admin, "slowlog-log-slower-than", "0", "slowlog-max-len", "200");
  for (let i = 0; i < 210; i++) await other.ping();
  expect(await other.slowlog("LEN")).toBe(200);
  await set(admin, "slowlog-log-slower-than", "-1", "slowlog-max-len", "3");
  expect(await other.slowlog("LEN")).toBe(3);
  await other.slowlog("RESET");
  await other.mset("a", "1", "b", "1");
  expect(await other.slowlog("LEN")).toBe(0);
  expect((await cluster.nodes[1]!.slowOperations()).threshold_seconds).toBe(-1);
});

test("maxmemory applies to one node, which evicts down to it and announces it", async () => {
  const cluster = await start(2);
  const [client, other] = [cluster.client(0), cluster.client(1)];
  const units = {
    "5000000": 5e6,
    "6000k": 6e6,
    "6000KB": 6_144_000,
    "7m": 7e6,
    "1gb": 2 ** 30,
    "0": 64 * mib,
  };
  for (const [text, bytes] of Object.entries(units)) {
    await set(client, "maxmemory", text);
    expect(await get(client, "maxmemory"), text).toBe(String(bytes));
  }
  await set(client, "maxmemory", "default");
  for (let i = 0; i < 200; i++) await client.set(`key:${i}`, Buffer.alloc(100_000));
  await set(client, "maxmemory", "8mb");
  expect(await get(other, "maxmemory")).toBe(String(64 * mib));
  await vi.waitFor(() => {
    expect(cluster.nodes[0]!.stats().memory_bytes).toBeLessThan(8 * mib);
    expect(aboutOf(cluster.nodes[1]!.ring.map.members[0]!).memory).toBe(8 * mib);
  }, pollOptions);
});

test("CONFIG SET with one invalid pair changes nothing, and the error says why", async () => {
  const client = (await start(1)).client();
  const before = await client.config("GET", "*");
  const errors: [pair: string[], error: string][] = [
    [["maxmemory-policy", "allkeys-lru"], "can't set immutable config: start the nodes with --eviction"],
    [["appendonly", "yes"], "start the nodes with --data"],
    [["databases", "4"], "(possibly related to argument 'databases') - can't set immutable config"],
    [["constructor", "1"], "ERR Unknown option or number of arguments for CONFIG SET - 'constructor'"],
    [["LOGLEVEL", "debug"], "duplicate parameter"],
    [["slowlog-max-len"], "ERR syntax error"],
    [["slowlog-max-len", "1e3"], "argument couldn't be parsed into an integer"],
    [["slowlog-max-len", "10001"], "argument must be between 0 and 10000 inclusive"],
    [["slowlog-log-slower-than", "-2"], "argument must be between -1 and"],
    [["notify-keyspace-events", "KEq"], "Invalid event class character"],
    [["notify-keyspace-events", "KEn"], "not supported"],
  ];
  for (const [pair, error] of errors)
    expect(await set(client, "maxmemory", "9mb", "loglevel", "debug", ...pair)).toContain(error);
  expect(await set(client, "maxmemory", "1.5gb")).toContain("argument must be a memory value");
  expect(await set(client, "maxmemory", "1mb")).toContain("argument must be between 4194304 and");
  expect(await set(client, "loglevel", "info")).toContain("debug, verbose, notice, warning, nothing");
  expect(await client.config("GET", "*")).toEqual(before);
});

test("an immutable setting can be set to its current value", async () => {
  const client = (await start(1)).client();
  expect(await set(client, "maxmemory-policy", "ALLKEYS-LFU", "loglevel", "debug")).toBe("OK");
  expect(await get(client, "loglevel")).toBe("debug");
  expect(await set(client, "save", "")).toBe("OK");
  expect(await set(client, "requirepass", "")).toContain("--redis-password");
});

test("CONFIG SET works in a transaction and is refused in a script", async () => {
  const client = (await start()).client();
  const replies = await client.multi().set("a", 1).config("SET", "loglevel", "debug").set("b", 1).exec();
  expect(replies!.map(([, reply]) => reply)).toEqual(["OK", "OK", "OK"]);
  const script = "return redis.call('CONFIG', 'SET', 'loglevel', 'warning')";
  await expect(client.eval(script, 0)).rejects.toThrow("not allowed from script");
  expect(await get(client, "loglevel")).toBe("debug");
});
