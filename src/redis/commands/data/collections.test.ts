/** Tests which parts of a collection count against reply limits, and the order of integer sets. */
import type { Redis } from "ioredis";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { MemoryCluster } from "../../../../tests/support/redis/memory-cluster.ts";

type Request = [name: string, ...args: (string | number)[]];

let cluster: MemoryCluster;
let clients: Redis[];

beforeAll(async () => {
  cluster = await MemoryCluster.start({ partitions: 8, leaseMs: 600_000, requestDeadlineMs: 60_000 });
  clients = [0, 1, 2].map((i) => cluster.client(i));
});
afterAll(() => cluster?.close());

const range = (length: number): number[] => Array.from({ length }, (_, i) => i);

/** The replies at the three nodes: alone, in a transaction and in a script. */
async function repliesTo([name, key, ...args]: Request): Promise<unknown[]> {
  const alone = await clients[0]!.call(name, key!, ...args);
  const [[error, queued]] = (await clients[1]!
    .multi()
    .call(name, key!, ...args)
    .exec()) as [[Error, unknown]];
  const script = `return redis.call('${name}', KEYS[1], unpack(ARGV))`;
  return [alone, error ?? queued, await clients[2]!.eval(script, 1, key!, ...args)];
}

describe("collections of 20 MB", () => {
  const long = (i: number): string => `${i}`.padEnd(100_000, ".");
  const names = range(200).map(String);

  beforeAll(async () => {
    const client = clients[0]!;
    await client.hset("values", ...range(200).flatMap((i) => [i, long(i)]));
    await client.hset("names", ...range(200).flatMap((i) => [long(i), i]));
    await client.sadd("set", range(200).map(long));
    await client.zadd("zset", ...range(200).flatMap((i) => [i, long(i)]));
  });

  test.for<Request>([
    ["HKEYS", "values"],
    ["HVALS", "names"],
    ["HRANDFIELD", "values", 200],
    ["HRANDFIELD", "values", 20_000],
  ])("%s %s returns the short column", async (request) => {
    for (const reply of await repliesTo(request))
      expect((reply as string[]).sort()).toEqual([...names].sort());
  });

  test.for<[Request, number]>([
    [["HRANDFIELD", "values", -300], 300],
    [["HRANDFIELD", "values", 101, "WITHVALUES"], 202],
    [["SRANDMEMBER", "set", 101], 101],
    [["ZRANDMEMBER", "zset", 101], 101],
  ])("%j counts only its sample against the reply limit", async ([request, length]) => {
    for (const reply of await repliesTo(request)) expect((reply as string[]).length).toBe(length);
  });

  test.for<[Request, unknown]>([
    [["HLEN", "values"], 200],
    [["HSTRLEN", "values", 7], 100_000],
    [["HEXISTS", "values", 7], 1],
    [["HTTL", "values", "FIELDS", 200, ...names], names.map(() => -1)],
    [["SCARD", "set"], 200],
    [["ZCOUNT", "zset", "-inf", "inf"], 200],
    [["ZRANGE", "zset", "-inf", "inf", "BYSCORE", "LIMIT", 199, 5], [long(199)]],
  ])("a short reply is not refused: %#", async ([request, reply]) => {
    expect(await repliesTo(request)).toEqual([reply, reply, reply]);
  });

  test("HSCAN NOVALUES, SINTERCARD and SPOP count only their reply against the limit", async () => {
    const client = clients[1]!;
    const pages = await client.hscanStream("values", { noValues: true }).toArray();
    expect(pages.flat().sort()).toEqual([...names].sort());
    expect(await client.sintercard(2, "set", "set")).toBe(200);
    await client.copy("set", "popped");
    expect((await client.spop("popped", 101)).length).toBe(101);
  });

  test("a column over 16 MiB is refused", async () => {
    await expect(clients[0]!.hvals("values")).rejects.toThrow("OPERATION_TOO_LARGE");
    await expect(clients[0]!.hkeys("names")).rejects.toThrow("OPERATION_TOO_LARGE");
  });
});

test("scores don't count against the size of a range", async () => {
  const client = clients[0]!;
  // With their lengths, the names take exactly 16 MiB.
  await client.zadd("full", ...range(256).flatMap((i) => [i, `${i}`.padEnd(65_532)]));
  expect((await client.zrange("full", 0, -1)).length).toBe(256);
  expect((await client.zrandmember("full", 256)).length).toBe(256);
});

describe("sets of integers", () => {
  const extremes = [
    "-9223372036854775808",
    "-10",
    "-9",
    "0",
    "9",
    "10",
    "9007199254740992",
    "9007199254740993",
  ];
  // Too long for one entry.
  const most = range(512).map((i) => String(10n ** 18n + BigInt(i)));

  test.for([extremes, most].map((sorted) => ({ sorted })))(
    "are returned in ascending order: %#",
    async ({ sorted }) => {
      const client = clients[0]!;
      const reversed = [...sorted].reverse();
      await client.del("a", "b", "{a}2");
      for (const key of ["a", "b", "{a}2"]) await client.sadd(key, reversed);
      const requests: Request[] = [
        ["SMEMBERS", "a"],
        ["SRANDMEMBER", "a", 512],
        ...["b", "{a}2"].flatMap((other): Request[] => [
          ["SINTER", "a", other],
          ["SUNION", "a", other],
          ["SDIFF", "a", `${other}:none`],
        ]),
      ];
      for (const request of requests) expect(await repliesTo(request)).toEqual([sorted, sorted, sorted]);
      expect(await repliesTo(["SSCAN", "a", 0])).toEqual(range(3).map(() => ["0", sorted]));
      expect(await client.spop("a", 512)).toEqual(sorted);
    },
  );

  test.for(["01", "-0", "9223372036854775808", "1.0", ""])(
    "keep their order with the member %j",
    async (other) => {
      await clients[0]!.multi().del("a").sadd("a", "3", other, "2").exec();
      expect(await clients[1]!.smembers("a")).toEqual(["3", other, "2"]);
    },
  );
});
