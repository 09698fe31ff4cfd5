/** Large commands give the replies, data and keyspace notifications of a real redis-server. */
import { createHash } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { Cluster, Redis } from "ioredis";
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { ask } from "../../support/command.ts";
import { type RedisNodes, startRedisNodes } from "../../support/redis/subject.ts";
import { type RedisServer, startRedisServer } from "../../support/servers/redis.ts";

const mib = 1024 * 1024;
/** A space-separated command, optionally with a list of further arguments. */
type Command = string | readonly [words: string, more: readonly string[]];
type Client = Redis | Cluster;

let redis: RedisServer;
let subject: RedisNodes;
let control: Redis;
let client: Redis;
const clients: Client[] = [];
/** Events by key, because they aren't ordered across slots. */
const events = { control: new Map<string, string[]>(), subject: new Map<string, string[]>() };

function connect(port: number): Redis {
  const one = new Redis(port, "127.0.0.1");
  clients.push(one);
  return one;
}

async function record(port: number, into: Map<string, string[]>): Promise<void> {
  await connect(port)
    .on("pmessage", (_, key, event) => into.set(key, [...(into.get(key) ?? []), event]))
    .psubscribe("__keyspace@0__:{*");
}

beforeAll(async () => {
  [redis, subject] = await Promise.all([startRedisServer(), startRedisNodes(["--notify", "KA"])]);
  [control, client] = [connect(redis.port), connect(subject.ports[0])];
  await control.config("SET", "notify-keyspace-events", "KA");
  await Promise.all([record(redis.port, events.control), record(subject.ports[1], events.subject)]);
});
beforeEach(async () => {
  await Promise.all([control.flushall(), client.flushall()]);
  for (const heard of Object.values(events)) heard.clear();
});
afterAll(async () => {
  for (const one of clients) one.disconnect();
  await Promise.all([redis?.stop(), subject?.end()]);
});

const names = (count: number, first = 0): string[] =>
  Array.from({ length: count }, (_, i) => `member:${first + i}`);
const fields = (count: number, first = 0): string[] =>
  names(count, first).flatMap((name, i) => [name, `${i}`]);
const scored = (count: number, first = 0): string[] =>
  names(count, first).flatMap((name, i) => [`${(i * 7_919) % 1_000}`, name]);
const wordsOf = (command: Command): string => (typeof command === "string" ? command : command[0]);

/** Short enough for a readable failure. */
function summary(command: Command, reply: unknown): string {
  const words = wordsOf(command);
  if (Array.isArray(reply) && /^(SMEMBERS|SUNION|SINTER|SDIFF|HKEYS|HVALS) /.test(words)) reply.sort();
  const text = reply instanceof Error ? reply.message : JSON.stringify(reply);
  return `${words}: ${text.slice(0, 100)} ${createHash("sha1").update(text).digest("hex")}`;
}

type Mode = "bare" | "pipeline" | "multi";

async function play(to: Client, commands: readonly Command[], mode: Mode): Promise<string[]> {
  const send = (command: Command): Promise<unknown> => {
    const [name, ...args] = wordsOf(command).split(" ");
    return to
      .call(name!, typeof command === "string" ? args : args.concat(command[1]))
      .catch((error) => error);
  };
  let replies: unknown[] = [];
  if (mode === "bare") for (const command of commands) replies.push(await send(command));
  else if (mode === "pipeline") replies = await Promise.all(commands.map(send));
  else replies = [(await Promise.all(["MULTI", ...commands, "EXEC"].map(send))).at(-1)].flat();
  return replies.map((reply, i) => summary(commands[i]!, reply));
}

/** Notifications are compared for keys that begin with a hash tag. */
async function expectSame(
  commands: readonly Command[],
  mode: Mode = "bare",
  to: Client = client,
): Promise<void> {
  const expected = await play(control, commands, mode);
  expect(await play(to, commands, mode)).toEqual(expected);
  await vi.waitFor(() => expect(events.subject).toEqual(events.control), 5_000);
}

function singleKeyCommands(n: number): Command[] {
  return [
    ["SADD {a}s", names(1_000)],
    "EXPIREAT {a}s 4000000000",
    ["SADD {a}s", [...names(n), ...names(10)]],
    ["SMISMEMBER {a}s", names(n, n / 2)],
    ["SREM {a}s", names(n, -n / 2)],
    "SMEMBERS {a}s",
    "EXPIRETIME {a}s",
    ["HSET {a}s", fields(5_000)],
    ["SREM {a}s", names(n)],
    ["HSET {b}h", [...fields(n), "member:0", "last"]],
    ["HMSET {b}h", fields(5_000, 10)],
    ["HSET {b}h", [...fields(5_000, -5_000), "odd"]],
    ["HMGET {b}h", names(n, -10)],
    ["HDEL {b}h", names(n, 100)],
    "HKEYS {b}h",
    ["ZADD {c}z", scored(n)],
    ["ZADD {c}z GT CH", scored(3_000, 17)],
    ["ZADD {c}z XX", scored(3_000, -2_000)],
    ["ZADD {c}z NX", scored(3_000)],
    ["ZADD {c}z", [...scored(3_000, -3_000), "no score", "x"]],
    ["ZMSCORE {c}z", names(n, -10)],
    "ZREMRANGEBYSCORE {c}z (50 950",
    ["ZREM {c}z", names(n, 100)],
    "ZRANGE {c}z 0 -1 WITHSCORES",
    ["LPUSHX {d}l", names(5_000)],
    ["LPUSH {d}l", names(n)],
    ["LPUSH {d}l", names(17_000)],
    ["RPUSH {d}l", names(10_000).flatMap((name) => [name, "x"])],
    "LREM {d}l -4500 x",
    "LPOS {d}l x COUNT 0",
    "LREM {d}l 0 x",
    ["RPUSH {d}wide", names(10_000).flatMap((name) => [name.padEnd(1_000), "x"])],
    "LREM {d}wide -9000 x",
    "LPOS {d}wide x COUNT 0",
    ["RPUSH {d}wide", names(5_000).flatMap((name) => [name, "x"])],
    "LREM {d}wide 0 x",
    "LLEN {d}wide",
    `RPOP {d}l ${n}`,
    "LRANGE {d}l 0 -1",
  ];
}

test("commands with 100,000 members match Redis", () => expectSame(singleKeyCommands(100_000)));

test.each(["pipeline", "multi"] as const)("large commands in a %s match Redis", (mode) =>
  expectSame(singleKeyCommands(6_000), mode),
);

test("large commands on the cluster port match Redis", async () => {
  const cluster = new Cluster([{ host: "127.0.0.1", port: subject.clusterPorts[0] }]);
  clients.push(cluster);
  await expectSame(singleKeyCommands(6_000), "bare", cluster);
});

test("large commands in a script match Redis", () => {
  const script = `return {
    redis.call('ZADD', KEYS[1], unpack(ARGV)),
    redis.call('SADD', KEYS[2], unpack(ARGV)),
    redis.call('ZUNIONSTORE', KEYS[1], 2, KEYS[1], KEYS[2]),
    redis.call('ZREMRANGEBYRANK', KEYS[1], 1, -1),
  }`;
  return expectSame(["{a}s", "{b}s"].map((set) => ["EVAL", [script, "2", "{a}z", set, ...scored(3_500)]]));
});

test("large ranges of a sorted set are stored, popped and removed", () =>
  expectSame(
    [
      ["ZADD {a}z", names(30_000).flatMap((name) => ["0", name.padEnd(50, "-")])],
      "ZRANGESTORE {b}z {a}z +inf -inf BYSCORE REV LIMIT 7 5000",
      "ZRANGE {b}z 0 -1",
      "ZRANGESTORE {a}z {a}z 5 -9 REV",
      "ZREMRANGEBYLEX {a}z (member:11 [member:16",
      "ZREMRANGEBYRANK {a}z -5000 -3",
      "ZPOPMAX {a}z 4097",
      "ZMPOP 2 {c}none {a}z MAX COUNT 4500",
      "ZMPOP 1 {a}z MIN COUNT 4500",
      "ZPOPMIN {a}z 100000",
      "ZPOPMIN {a}z 100000",
    ],
    "pipeline",
  ));

test("large sets are combined within a slot and across slots", () =>
  expectSame([
    ["SADD {a}1", names(150_000)],
    ["SADD {b}2", names(150_000, 140_000)],
    "SADD {a}3 member:1 member:145000 other",
    ["ZADD {a}z", scored(6_000, 138_000)],
    ...["SINTER {a}1 {a}3", "SINTER {b}2 {a}3", "SDIFF {a}3 {a}1", "SUNION {a}1 {b}2"],
    ...["SINTERCARD 2 {a}1 {b}2 LIMIT 700", "ZINTERCARD 2 {a}z {b}2", "ZDIFF 3 {a}z {b}2 {a}3 WITHSCORES"],
    ...["SINTERSTORE {b}2 {a}1 {b}2", "SMEMBERS {b}2", "SDIFFSTORE {a}1 {a}1 {a}3", "SCARD {a}1"],
    "ZINTER 2 {a}1 {a}z WEIGHTS 500 1 AGGREGATE MAX WITHSCORES",
    ...["ZUNIONSTORE {a}z 2 {a}z {b}2 WEIGHTS 2 -3", "ZRANGE {a}z 0 -1 WITHSCORES"],
  ]));

test.each(["a", "b"])(
  "type errors, TTLs and rounding match Redis for commands on the slots of {a} and {%s}",
  (tag) =>
    expectSame(
      [
        ...["SET {a}text x", "SADD {a}s 1 2", "SET {_}to x EX 100", "RPUSH {a}l 1 2"],
        ...[
          "SINTER {_}none {a}text",
          "SDIFFSTORE {_}to {a}none {a}text",
          "ZUNION 2 {_}none {a}text WEIGHTS x",
        ],
        ...[
          "SMOVE {a}none {_}to 1",
          "SMOVE {a}s {_}to 9",
          "LMOVE {a}l {_}to LEFT LEFT",
          "RPOPLPUSH {a}none {_}to",
        ],
        ...["LMPOP 3 {a}none {_}to {a}l LEFT", "ZRANGESTORE {_}to {a}s 0 -1", "RENAMENX {a}s {_}to"],
        ...["SUNIONSTORE {_}to {a}s", "TTL {_}to", "SMOVE {a}s {_}to 1", "SINTERSTORE {_}to {a}s {a}none"],
        ...["LMOVE {a}l {_}l LEFT RIGHT", "RPOPLPUSH {a}l {_}l", "COPY {_}l {a}l", "RENAME {a}text {_}l"],
        ...["ZADD {a}x 1 m 0 n 0 o", "ZADD {_}y 1e16 m inf n", "ZADD {a}z -1e16 m"],
        "ZUNION 3 {a}x {_}y {a}z WITHSCORES",
        ...["ZADD {a}n 5 n", "ZINTER 2 {_}y {a}n WEIGHTS 0 1 WITHSCORES"],
        "ZINTER 2 {_}y {a}n WEIGHTS 0 1 AGGREGATE MIN WITHSCORES",
      ].map((line) => line.replaceAll("{_}", `{${tag}}`)),
    ),
);

test("commands on members of several megabytes match Redis", () => {
  const large = (letter: string, sizeMib: number): string => letter.repeat(sizeMib * mib);
  return expectSame([
    ["HSET {a}h", fields(1_000)],
    ["HSET {a}h", ["one", large("a", 1.1), "two", large("b", 5)]],
    ...["RENAME {a}h {b}h", "HMGET {b}h one two member:1", "HDEL {b}h one two", "HVALS {b}h"],
    ["HSETNX {a}h f", [large("c", 15.9)]],
    ["HSET {a}h f", [large("d", 15.9)]],
    "HGET {a}h f",
    ["RPUSH {a}l x", [large("e", 1.1), "y", large("f", 3)]],
    ["LSET {a}l 0", [large("g", 2)]],
    ...["RPOPLPUSH {a}l {b}l", "COPY {a}l {a}copy", "LRANGE {a}copy 0 -1"],
    ["SADD {a}s x", [large("h", 2)]],
    ["ZADD {a}z 1 x 2", [large("i", 2), "3", large("j", 2)]],
    ...["ZUNIONSTORE {b}z 2 {a}s {a}z", "ZPOPMIN {b}z 9"],
  ]);
});

test("a backup restores fields of several megabytes", async () => {
  const dir = mkdtempSync(join(tmpdir(), "ringcache-sizes-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const values = [3, 3, 3, 3, 7].map((sizeMib, i) => Buffer.alloc(sizeMib * mib, i));
  await client.call("HSET", ["h", ...values.flatMap((value, i) => [i, value])]);
  await client.hset("largest", "f", Buffer.alloc(16 * mib - 16));
  const args = [join(dir, "backup"), "--url", `http://127.0.0.1:${subject.nodes[0].httpPort}`];
  expect(await ask(["backup", ...args])).toMatchObject({ code: 0 });
  await client.flushall();
  expect(await ask(["restore", ...args])).toMatchObject({ code: 0 });
  for (const [i, value] of values.entries())
    expect((await client.hgetBuffer("h", `${i}`))?.equals(value)).toBe(true);
  expect(await client.hstrlen("largest", "f")).toBe(16 * mib - 16);
});

const wide = names(3_000).map((name) => name.padEnd(400, "-"));
test.each([
  ["SADD", wide, "SMEMBERS _"],
  ["HSET", wide, "HVALS _"],
  ["RPUSH", wide, "LRANGE _ 0 -1"],
  ["ZADD", wide.flatMap((name, i) => [`${i % 7}`, name]), "ZRANGE _ 0 -1 WITHSCORES"],
])("a large collection from %s is copied, renamed and restored", async (add, members, read) => {
  const moves = ["COPY {a}1 {a}2", "COPY {a}1 {a}2", "SET {b}3 x", "RENAMENX {a}2 {b}3", "RENAME {a}2 {b}3"];
  await expectSame([[`${add} {a}1`, members], "EXPIRE {a}1 1000", ...moves, "DBSIZE"], "multi");
  for (const to of [control, client]) {
    expect(await to.ttl("{b}3")).toBeGreaterThan(900);
    const dump = await to.dumpBuffer("{b}3");
    await expect(to.restore("{a}1", 0, dump)).rejects.toThrow("BUSYKEY");
    await to.restore("{a}1", 1, dump, "REPLACE", "ABSTTL");
    await to.restore("{c}4", 4e12, dump, "ABSTTL");
  }
  await expectSame(["EXISTS {a}1", "PEXPIRETIME {c}4", read.replace("_", "{c}4")]);
  const truncated = (await client.dumpBuffer("{c}4")).subarray(0, -1);
  truncated.writeUInt32BE(crc32(truncated.subarray(4)));
  await expect(client.restore("{c}4", 0, truncated, "REPLACE")).rejects.toThrow("Bad data format");
});

test("field TTLs are read in bulk, and move with their hash", async () => {
  const all = ["FIELDS", 5_000, ...names(5_000)];
  await client.call("HSET", ["h", ...fields(5_000)]);
  expect(await client.call("HPERSIST", ["h", ...all])).toEqual(new Array(5_000).fill(-1));
  await client.call("HPEXPIREAT", ["h", 4e12, ...all]);
  await client.rename("h", "moved");
  expect(await client.call("HPEXPIRETIME", ["moved", ...all])).toEqual(new Array(5_000).fill(4e12));
});

test("large samples and pops return members of the set", async () => {
  const all = new Set(names(50_000));
  await client.sadd("s", [...all]);
  const known = (members: string[]): string[] => members.filter((name) => all.has(name));
  expect(new Set(known(await client.srandmember("s", 20_000))).size).toBe(20_000);
  expect(known(await client.srandmember("s", -100_000)).length).toBe(100_000);
  const popped = await client.spop("s", 20_000);
  const left = await client.smembers("s");
  expect([popped.length, left.length, new Set(known([...popped, ...left])).size]).toEqual([
    20_000, 30_000, 50_000,
  ]);
});

test("a reader at another node sees none or all of a chunked write", async () => {
  const reader = connect(subject.ports[2]);
  const firstSize = async (key: string): Promise<number> => (await reader.scard(key)) || firstSize(key);
  expect(await Promise.all([client.sadd("s", names(30_000)), firstSize("s")])).toEqual([30_000, 30_000]);
  expect(await Promise.all([client.sunionstore("u", "s"), firstSize("u")])).toEqual([30_000, 30_000]);
});

test("a command over a limit changes nothing, and neither does its transaction", async () => {
  await client.hset("h", "kept", "1");
  for (const [sizeBytes, error] of [
    [16 * mib, "OPERATION_TOO_LARGE"],
    [17 * mib, "EXECABORT"],
  ] as const) {
    await expect(client.multi().del("h").hset("h", "f", Buffer.alloc(sizeBytes)).exec()).rejects.toThrow(
      error,
    );
  }
  await expect(client.call("ZADD", ["z", ...scored(3_000), 1, Buffer.alloc(5 * mib)])).rejects.toThrow(
    "OPERATION_TOO_LARGE",
  );
  expect([await client.hgetall("h"), await client.keys("*")]).toEqual([{ kept: "1" }, ["h"]]);
});

test("large messages reach another node whole, and in each publisher's order", async () => {
  const received: Record<string, number[]> = { a: [], b: [] };
  await connect(subject.ports[2])
    .on("messageBuffer", (channel, message) => received[String(channel)]!.push(crc32(message)))
    .subscribe("a", "b");
  const publish = async (from: Redis, channel: string, sizes: number[]): Promise<number[]> => {
    const messages = sizes.map((size) => Buffer.alloc(size, `${channel}${size}...`));
    await Promise.all(messages.map((message) => from.publish(channel, message)));
    return messages.map((message) => crc32(message));
  };
  const [a, b] = await Promise.all([
    publish(client, "a", [1, 16 * mib, 2, mib - 69, mib - 68]),
    publish(connect(subject.ports[1]), "b", [2_000_000, 3, 5 * mib]),
  ]);
  await expect.poll(() => received, { timeout: 20_000 }).toEqual({ a, b });
});
