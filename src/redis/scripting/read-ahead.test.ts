import type { Redis } from "ioredis";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test, vi } from "vitest";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import { partsOf } from "../../engine/operations/execute.ts";
import { Transaction } from "../../node/transactions/transaction.ts";
import { Call } from "../execution/call.ts";

const partitions = 8;
const range = (length: number): number[] => Array.from({ length }, (_, i) => i);
const keysOf = (count: number): string[] => range(count).map((i) => `k${i}`);
/** A script that returns the value of `expression` for each declared key `k`. */
const each = (expression: string, order = "1, #KEYS"): string =>
  `local t = {} for i = ${order} do local k = KEYS[i] t[#t + 1] = ${expression} end return t`;
/** Makes the keys after the second one be read ahead. */
const twoReads = `redis.call("get", KEYS[1]):len() redis.call("get", KEYS[2]):len()`;

let cluster: MemoryCluster;
let redis: Redis;

beforeAll(async () => {
  cluster = await MemoryCluster.start({ partitions });
  redis = cluster.client();
});
beforeEach(() => redis.flushall());
afterEach(() => void vi.restoreAllMocks());
afterAll(() => cluster.close());

async function fill(count: number): Promise<string[]> {
  await redis.mset(range(count).flatMap((i) => [`k${i}`, i]));
  return keysOf(count);
}

/** The script's reply, and the requests and operations on keys that it took. */
async function run(
  script: string,
  keys: readonly string[],
): Promise<{ reply: unknown; requests: number; operations: number }> {
  const execute = vi.spyOn(Transaction.prototype, "execute").mockClear();
  const reply = await redis.eval(script, keys.length, ...keys);
  const operations = execute.mock.calls.flatMap(([request]) =>
    partsOf(request).filter(({ keys }) => keys.length),
  );
  return { reply, requests: execute.mock.calls.length, operations: operations.length };
}

test.for<[string, string, number[]]>([
  [`redis.call("get", k)`, "1, #KEYS", range(600)],
  [`redis.call("get", k)`, "#KEYS, 1, -1", range(600).reverse()],
  [`redis.call("get", k)`, "1, #KEYS, 3", range(200).map((i) => 3 * i)],
  [`tostring(redis.call("get", k) + redis.call("ttl", k) + 1)`, "1, #KEYS", range(600)],
  [`select(2, pcall(function() return redis.call("get", k) end))`, "1, #KEYS", range(600)],
])(
  "a script reads its declared keys with a few requests per partition: %s for %s",
  async ([read, order, values]) => {
    const { reply, requests } = await run(each(read, order), await fill(600));
    expect(reply).toEqual(values.map(String));
    expect(requests).toBeLessThan(3 * partitions);
  },
);

test("collections, missing keys and errors are read ahead too", async () => {
  const keys = keysOf(100);
  await Promise.all(
    keys.slice(2).map((key) => (key === "k50" ? redis.set(key, 1) : redis.hset(key, "f", key))),
  );
  const { reply, requests } = await run(
    each(`redis.pcall("hgetall", k).err or redis.pcall("hvals", k)`),
    keys,
  );
  const wrongType = expect.stringMatching(/^WRONGTYPE/);
  expect(reply).toEqual(keys.map((key, i) => (i < 2 ? [] : key === "k50" ? wrongType : [key])));
  expect(requests).toBeLessThan(3 * partitions);
});

test("a long script that reads and writes each key batches both", async () => {
  const keys = await fill(3_000);
  const { requests } = await run(
    `for _, k in ipairs(KEYS) do redis.call("set", k, redis.call("get", k) + 1) end`,
    keys,
  );
  expect(await redis.mget(keys)).toEqual(range(3_000).map((i) => `${i + 1}`));
  expect(requests).toBeLessThan(150);
});

test.for<[string, string | null]>([
  [`redis.call("set", KEYS[5], "new")`, "new"],
  [`redis.call("mset", "other", 1, KEYS[5], "new")`, "new"],
  [`redis.call("rename", KEYS[1], KEYS[5])`, "0"],
  [`redis.call("pexpireat", KEYS[5], 1)`, null],
  [`redis.call("move", KEYS[5], 1)`, null],
  [`redis.call("select", 1)`, null],
  [
    `redis.call("select", 1) redis.call("set", "x", "new") redis.call("copy", "x", KEYS[5], "db", 0, "replace") redis.call("select", 0)`,
    "new",
  ],
  [`redis.call("flushdb")`, null],
  [`for i = 1, 100 do redis.call("incr", KEYS[5]) end`, "104"],
])("a script sees its own change of a key that was read ahead: %s", async ([change, value]) => {
  const { reply } = await run(`${twoReads} ${change} return redis.call("get", KEYS[5])`, await fill(8));
  expect(reply).toBe(value);
});

test("a write that fails after later reads were answered stops the script there", async () => {
  const keys = await fill(300);
  await redis.set("k200", "text");
  const script = `for _, k in ipairs(KEYS) do redis.call("get", k):len() redis.call("incr", k) end`;
  await expect(run(script, keys)).rejects.toThrow("not an integer");
  expect(await redis.mget("k0", "k199", "k201", "k299")).toEqual(["1", "200", "201", "299"]);
});

test("reads that the script never uses are limited to twice its keys", async () => {
  const script = `for i = 1, 50 do redis.call("getrange", KEYS[1], 0, i):len() redis.call("getrange", KEYS[2], 0, i):len() end`;
  expect((await run(script, await fill(200))).operations).toBeLessThanOrEqual(100 + 2 * 200);
});

test("large values are read ahead only within a memory limit", async () => {
  const keys = keysOf(40);
  for (const key of keys) await redis.set(key, "x".repeat(500_000));
  const held = vi.spyOn(Call.prototype, "hold");
  await run(twoReads, keys);
  expect(held.mock.calls.reduce((sum, [sizeBytes]) => sum + Math.max(sizeBytes, 0), 0)).toBeLessThan(
    10_000_000,
  );
  expect(held.mock.calls.reduce((sum, [sizeBytes]) => sum + sizeBytes, 0)).toBe(0);
  expect((await run(each(`#redis.call("get", k)`), keys)).reply).toEqual(keys.map(() => 500_000));
});
