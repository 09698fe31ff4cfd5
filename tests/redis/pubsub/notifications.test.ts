/**
 * Keyspace notifications: subscribers on one node must get the same events for commands on another as from a
 * real redis-server.
 */
import { Redis } from "ioredis";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { type RedisNodes, startRedisNodes } from "../../support/redis/subject.ts";
import { type RedisServer, startRedisServer } from "../../support/servers/redis.ts";

let redis: RedisServer;
let subject: RedisNodes;
const clients: Redis[] = [];

beforeAll(async () => {
  [redis, subject] = await Promise.all([startRedisServer(), startRedisNodes(["--notify", "KEA"])]);
  await connect(redis.port).config("SET", "notify-keyspace-events", "KEA");
});
afterAll(async () => {
  for (const client of clients) client.disconnect();
  await Promise.all([redis?.stop(), subject?.end()]);
});

function connect(port: number): Redis {
  const client = new Redis(port);
  clients.push(client);
  return client;
}

/** The keys share a slot, because events aren't ordered across partitions. */
const lines = [
  ...["SET {t}a 1", "SET {t}a 2 EX 100", "GET {t}a", "GETSET {t}a 3", "APPEND {t}a 4", "SETRANGE {t}a 0 5"],
  ...[
    "INCR {t}a",
    "DECRBY {t}a 2",
    "INCRBYFLOAT {t}a 0.5",
    "EXPIRE {t}a 100",
    "PERSIST {t}a",
    "PERSIST {t}a",
  ],
  ...["SETNX {t}a x", "SETEX {t}b 100 x", "MSET {t}a 1 {t}c 2", "GETEX {t}a EX 100", "GETEX {t}a PERSIST"],
  ...[
    "GETDEL {t}c",
    "DEL {t}a {t}b {t}none",
    "HSET {t}h a 1 b 2",
    "HINCRBY {t}h a 1",
    "HINCRBYFLOAT {t}h a 0.5",
  ],
  ...["HDEL {t}h a none", "HDEL {t}h none", "HDEL {t}h b", "SADD {t}s a b c", "SADD {t}s a", "SREM {t}s a"],
  ...[
    "SADD {t}r b",
    "SREM {t}s b",
    "SPOP {t}s",
    "SADD {t}s b d",
    "SUNIONSTORE {t}u {t}s {t}r",
    "SINTERSTORE {t}u {t}s {t}none",
  ],
  ...["SDIFFSTORE {t}u {t}s {t}r", "ZADD {t}z 1 a 2 b 3 c 4 d 5 e 6 f", "ZADD {t}z 1 a", "ZINCRBY {t}z 1 a"],
  ...[
    "ZREM {t}z a",
    "ZMPOP 1 {t}z MIN",
    "ZPOPMAX {t}z",
    "ZREMRANGEBYRANK {t}z 0 0",
    "ZREMRANGEBYSCORE {t}z 4 4",
  ],
  ...[
    "ZADD {t}y 1 a",
    "ZUNIONSTORE {t}x 2 {t}z {t}y",
    "ZINTERSTORE {t}x 2 {t}z {t}y",
    "ZRANGESTORE {t}x {t}z 0 -1",
  ],
  ...[
    "RPUSH {t}l a b c d a b",
    "LPUSH {t}l a",
    "LPUSHX {t}none a",
    "LSET {t}l 0 x",
    "LINSERT {t}l AFTER b y",
    "LREM {t}l 1 a",
  ],
  ...[
    "LTRIM {t}l 1 4",
    "LPOP {t}l",
    "RPOP {t}l",
    "LMOVE {t}l {t}k LEFT RIGHT",
    "RPOPLPUSH {t}k {t}k",
    "LMPOP 1 {t}l LEFT",
  ],
  ...[
    "SETBIT {t}f 200 1",
    "SETBIT {t}f 200 1",
    "SETBIT {t}f 0 1",
    "BITFIELD {t}f SET u8 8 1 INCRBY u8 100 1 SET u1 900 1",
  ],
  ...["BITFIELD {t}f OVERFLOW FAIL SET u1 2000 5", "BITOP OR {t}g {t}f {t}none", "BITOP AND {t}g {t}none"],
  ...["BITOP NOT {t}g none", "BITOP XOR {t}g {t}f none", "BITOP NOT {t}g none"],
  ...[
    "PFADD {t}p",
    "PFADD {t}p a b",
    "PFADD {t}p a",
    "PFCOUNT {t}p",
    "PFMERGE {t}q {t}p",
    "PFMERGE {t}q none",
  ],
  ...["ZREMRANGEBYLEX {t}y - +", "RENAME {t}x {t}w", "COPY {t}w {t}v", "SET {t}end 1 PX 30"],
];

/**
 * The events that a subscriber on `port` receives for the commands sent to `at`, until the last key has
 * expired.
 */
async function receivedEvents(port: number, at: number, sent = lines): Promise<string[]> {
  const listener = connect(port);
  const events: string[] = [];
  listener.on("pmessage", (_, channel: string, message: string) => events.push(`${channel} ${message}`));
  await listener.psubscribe("__key*__:*");
  const client = connect(at);
  for (const line of sent) await client.call(...(line.split(" ") as [string, ...string[]]));
  await vi.waitFor(() => expect(events.at(-1)).toBe("__keyevent@0__:expired {t}end"), 20_000);
  return events;
}

test("subscribers on other nodes get the same events as from Redis, in the same order", async () => {
  expect(await connect(subject.ports[0]).config("GET", "notify-keyspace-events")).toEqual([
    "notify-keyspace-events",
    "AKE",
  ]);
  const expected = await receivedEvents(redis.port, redis.port);
  expect(expected.length).toBeGreaterThan(100);
  expect(await receivedEvents(subject.ports[1], subject.ports[2])).toEqual(expected);
});

test("HSETEX, HGETEX and HGETDEL send the events that Redis 8.8 sends", async () => {
  const steps = [
    ["HSETEX {t}e FIELDS 3 a 1 b 2 c 3", "hset"],
    ["HSETEX {t}e EX 100 FIELDS 1 a 1", "hset hexpire"],
    ["HSETEX {t}e FNX FIELDS 1 a 1", ""],
    ["HGETEX {t}e EX 100 FIELDS 2 b none", "hexpire"],
    ["HGETEX {t}e PERSIST FIELDS 1 b", "hpersist"],
    ["HGETEX {t}e PERSIST FIELDS 1 b", ""],
    ["HGETEX {t}e PXAT 1 FIELDS 1 b", "hdel"],
    ["HGETDEL {t}e FIELDS 1 none", ""],
    ["HGETDEL {t}e FIELDS 2 a c", "hdel del"],
    ["HSETEX {t}e EX 0 FIELDS 1 a 1", "hset hdel del"],
  ];
  const events = await receivedEvents(subject.ports[0], subject.ports[1], [
    ...steps.map(([line]) => line!),
    "SET {t}end 1 PX 30",
  ]);
  const prefix = "__keyspace@0__:{t}e ";
  expect(
    events.filter((event) => event.startsWith(prefix)).map((event) => event.slice(prefix.length)),
  ).toEqual(steps.flatMap(([, names]) => names!.match(/\w+/g) ?? []));
});

test("SMOVE sends events for both sets", async () => {
  const sent = ["DEL {t}s {t}r", "SADD {t}s a b", "SMOVE {t}s {t}r b", "SET {t}end 1 PX 30"];
  const expected = await receivedEvents(redis.port, redis.port, sent);
  expect((await receivedEvents(subject.ports[0], subject.ports[1], sent)).sort()).toEqual(expected.sort());
});
