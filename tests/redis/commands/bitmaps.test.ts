/** Bitmaps and HyperLogLogs of realistic sizes, at three nodes, against a real redis-server. */
import { createHash } from "node:crypto";
import { Redis } from "ioredis";
import { afterAll, beforeEach, expect, test } from "vitest";
import { MemoryCluster } from "../../support/redis/memory-cluster.ts";
import { beforeAllWith } from "../../support/requirements.ts";
import { type RedisServer, startRedisServer } from "../../support/servers/redis.ts";

type Request = [name: string, ...args: (string | number | Buffer)[]];

const mib = 1024 * 1024;
let server: RedisServer;
let redis: Redis;
let cluster: MemoryCluster;
let clients: Redis[];
let tick = 0;

beforeAllWith(["redis-server"], async () => {
  server = await startRedisServer();
  redis = new Redis(server.port);
  cluster = await MemoryCluster.start({ partitions: 8, leaseMs: 600_000, requestDeadlineMs: 60_000 });
  clients = [0, 1, 2].map((i) => cluster.client(i));
});
beforeEach(async () => {
  await Promise.all([redis, ...clients].map((client) => client.select(3)));
  await Promise.all([redis.flushall(), clients[0]!.flushall()]);
});
afterAll(async () => {
  redis?.disconnect();
  await Promise.all([server?.stop(), cluster?.close()]);
});

const range = (length: number): number[] => Array.from({ length }, (_, i) => i);
const noise = (seed: string, outputLength: number): Buffer =>
  createHash("shake128", { outputLength }).update(seed).digest();

function comparable(reply: unknown): unknown {
  if (reply instanceof Error) return reply.message.replace(/ script: .*/, "");
  if (Array.isArray(reply)) return reply.map(comparable);
  return Buffer.isBuffer(reply) ? createHash("sha1").update(reply).digest("hex") : reply;
}

const modes = {
  alone: (client: Redis, request: Request) => client.callBuffer(...request),
  "in a transaction": (client: Redis, request: Request) =>
    client
      .multi()
      .callBuffer(...request)
      .exec(),
  "in a script": (client: Redis, [name, ...args]: Request) => {
    // BITOP's first key is its second argument.
    const [before, rest] = name === "BITOP" ? [`'${args[0]}', `, args.slice(1)] : ["", args];
    const script = `return redis.call('${name}', ${before}KEYS[1], unpack(ARGV))`;
    return client.callBuffer("EVAL", script, 1, ...rest);
  },
};
const eachMode = Object.keys(modes) as (keyof typeof modes)[];

/** Sends each request to Redis and to the next node. */
async function expectSame(requests: readonly Request[], mode: keyof typeof modes = "alone"): Promise<void> {
  for (const request of requests) {
    const [expected, actual] = await Promise.all(
      [redis, clients[tick++ % 3]!].map((client) =>
        modes[mode](client, request).then(comparable, comparable),
      ),
    );
    expect(
      actual,
      request
        .slice(0, 6)
        .map((arg) => String(arg).slice(0, 20))
        .join(" "),
    ).toEqual(expected);
  }
}

test.for(eachMode)("bitmaps of several megabytes are counted, searched and combined %s", async (mode) => {
  await expectSame([
    ["SET", "{a}noise", noise("a", 2.5 * mib + 3)],
    ["SET", "other", noise("b", 1.5 * mib), "EX", 1_000],
    ["SET", "{a}ones", Buffer.alloc(2 * mib + 1, 0xff)],
    ["SADD", "set", "x"],
  ]);
  await expectSame(
    [
      ["SETBIT", "sparse", 20_000_003, 1],
      ["SETBIT", "other", 13_000_000, 1],
      ["BITCOUNT", "{a}noise"],
      ["BITCOUNT", "{a}noise", 3, -6, "BIT"],
      ["BITPOS", "sparse", 1],
      ["BITPOS", "sparse", 1, 3, 20_000_002, "BIT"],
      ["BITPOS", "{a}ones", 0],
      ["BITPOS", "{a}ones", 0, 0, -1],
      ...["AND", "OR", "XOR"].flatMap((logic): Request[] => [
        ["BITOP", logic, "{a}result", "{a}noise", "{a}ones"],
        ["BITOP", logic, "result", "{a}result", "other", "sparse"],
        ["GET", "result"],
      ]),
      ["BITOP", "OR", "result", "other", "set"],
      ["BITOP", "NOT", "other", "other"],
      ["GET", "other"],
      ["TTL", "other"],
    ],
    mode,
  );
});

test("a BITFIELD of thousands of fields is atomic", async () => {
  const accesses = range(3_000).flatMap((i) => ["INCRBY", "u11", `#${(i * 7) % 500}`, i]);
  await expectSame([["BITFIELD", "fields", ...accesses]]);
  await expect(clients[0]!.call("BITFIELD", "fields", ...accesses, "SET", "u1", 2 ** 27, 1)).rejects.toThrow(
    "maximum allowed size",
  );
  await expectSame([["GET", "fields"]]);
});

test.for(eachMode)("HyperLogLogs have Redis's bytes and counts, sparse and dense, %s", async (mode) => {
  const elements = (seed: string, count: number): Buffer[] =>
    range(count).map((i) => noise(`${seed}${i}`, i % 41));
  for (const [i, count] of [0, 1, 30, 700, 700, 700, 3_000, 1].entries()) {
    await expectSame(
      [
        ["PFADD", "{a}growing", ...elements(`step ${i}`, count)],
        ["GET", "{a}growing"],
        ["PFCOUNT", "{a}growing"],
        ["PFADD", `step:${i}`, ...elements(`other ${i}`, count)],
        ["PFCOUNT", "{a}growing", `step:${i}`, "none"],
        ["PFMERGE", "{a}merged", `step:${i}`],
        ["PFCOUNT", "{a}growing", "{a}merged"],
        ["PFMERGE", "{a}all", "{a}merged", "{a}growing"],
        ["GET", "{a}all"],
        ["GET", "{a}growing"],
      ],
      mode,
    );
  }
});

test("a HyperLogLog of 100,000 elements counts as in Redis, and keeps its TTL", async () => {
  await expectSame([
    ["PFADD", "many"],
    ["EXPIREAT", "many", 33_177_117_420],
    ["PFADD", "many", ...range(100_000)],
    ["PFCOUNT", "many"],
    ["PFMERGE", "many", ...range(100).map((i) => `{many}${i}`)],
    ["GET", "many"],
    ["EXPIRETIME", "many"],
  ]);
});

test("corrupt and forged HyperLogLogs get Redis's replies", async () => {
  const header = (encoding: number): Buffer =>
    Buffer.from([...Buffer.from("HYLL"), encoding, ...range(10).fill(0), 0x80]);
  const values = [
    Buffer.from("HYLL"),
    header(1),
    Buffer.concat([header(2), Buffer.of(0x7f, 0xff)]),
    Buffer.concat([header(1), Buffer.of(0x00)]),
    Buffer.concat([header(1), Buffer.of(0x40)]),
    Buffer.concat([header(0), Buffer.alloc(12_287)]),
    Buffer.concat([header(0), Buffer.alloc(12_288, 0xff)]),
    Buffer.concat([header(0), noise("registers", 12_288)]),
  ];
  for (const value of values) {
    await expectSame([
      ["SET", "{a}bad", value],
      ["PFCOUNT", "{a}bad"],
      ["PFCOUNT", "{a}bad", "{a}none"],
      ["PFCOUNT", "none", "{a}bad"],
      ["PFMERGE", "merged", "{a}bad"],
      ["PFMERGE", "{a}bad", "{a}none"],
      ["PFADD", "{a}bad", "x"],
      ["GET", "{a}bad"],
      ["GETDEL", "merged"],
    ]);
  }
  await expectSame([
    ["SET", "long", Buffer.concat([header(1), Buffer.of(0x7f, 0xff), Buffer.alloc(mib, 0x80)])],
    ["PFCOUNT", "long"],
    ["LPUSH", "list", "x"],
    ["PFADD", "list", "x"],
  ]);
});

test("COMMAND describes the bitmap and HyperLogLog commands as Redis does", async () => {
  const names = [...((await redis.acl("CAT", "bitmap")) as string[]), "pfadd", "pfcount", "pfmerge"];
  const infoOf = async (client: Redis): Promise<unknown> =>
    JSON.parse(
      JSON.stringify(await client.call("COMMAND", "INFO", ...names)).replace(/"notes","[^"]*",/g, ""),
    );
  expect(await infoOf(clients[0]!)).toEqual(await infoOf(redis));
  await expectSame([
    ["COMMAND", "GETKEYSANDFLAGS", "BITFIELD", "k", "GET", "u1", 0],
    ["COMMAND", "GETKEYSANDFLAGS", "BITFIELD", "k", "SET", "u1", 0, 1],
    ["COMMAND", "GETKEYS", "BITOP", "OR", "a", "b", "c"],
    ["COMMAND", "GETKEYS", "PFMERGE", "a", "b"],
  ]);
});
