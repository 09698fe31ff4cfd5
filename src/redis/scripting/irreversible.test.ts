/** A script that has to be rerun succeeds although it, or its transaction, makes changes that can't be rolled back. */
import type { Redis } from "ioredis";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test, vi } from "vitest";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import { Transaction } from "../../node/transactions/transaction.ts";

const keys = Array.from({ length: 500 }, (_, i) => `k${i}`);
const value = Buffer.alloc(110_000, "v");

let cluster: MemoryCluster;
let redis: Redis;
let scripts = 0;

/** A new script that needs a thread, which the node doesn't know yet. */
function countInThread(key: string): string {
  return `return select(2, pcall(function() return redis.call("incr", ${key}) end)) --${scripts++}`;
}

/** Writes more data than an undo log holds. */
async function fill(write: (name: string) => Promise<unknown>): Promise<void> {
  for (let i = 0; i < keys.length; i += 50) await Promise.all(keys.slice(i, i + 50).map(write));
}

beforeAll(async () => {
  cluster = await MemoryCluster.start({ partitions: 4, maxMemoryBytes: 512 * 1024 * 1024 }, 1);
  redis = cluster.client();
});
beforeEach(() => redis.flushall());
afterEach(() => void vi.restoreAllMocks());
afterAll(() => cluster.close());

test("a script that needs a thread succeeds after deleting many large values, and still batches the deletions", async () => {
  await fill((key) => redis.set(key, value));
  const requests = vi.spyOn(Transaction.prototype, "execute");
  const flush = `for _, key in ipairs(redis.call("keys", "k*")) do redis.call("del", key) end`;
  expect(await redis.eval(`${flush} ${countInThread(`"n"`)}`, 0)).toBe(1);
  expect(requests.mock.calls.length).toBeLessThan(keys.length);
  expect(await redis.keys("*")).toEqual(["n"]);
});

test("a script that needs a thread succeeds after deleting one large collection at its owner", async () => {
  await fill((field) => redis.hset("hash", field, value));
  expect(await redis.eval(`redis.call("del", KEYS[1]) ${countInThread(`"n"`)}`, 1, "hash")).toBe(1);
  expect(await redis.keys("*")).toEqual(["n"]);
});

test("a script that changes a few fields of a large collection stays at its owner", async () => {
  await fill((field) => redis.hset("hash", field, value));
  const requests = vi.spyOn(Transaction.prototype, "execute");
  const script = `for i = 1, 2 do redis.call("hset", KEYS[1], i, i) end return redis.call("expire", KEYS[1], 600)`;
  expect([await redis.eval(script, 1, "hash"), requests.mock.calls.length]).toEqual([1, 0]);
});

test.each([
  { name: "a flush", command: ["flushdb"] },
  { name: "a large deletion", command: ["del", ...keys] },
])(
  "a script that needs a thread succeeds after $name earlier in its transaction",
  async ({ command: [name, ...args] }) => {
    await (args.length === 0 ? redis.set("k0", 1) : fill((key) => redis.set(key, value)));
    const transaction = redis
      .multi()
      .incr("before")
      .call(name!, args)
      .eval(countInThread(`"n"`), 0)
      .incr("after");
    const replies = await transaction.exec();
    expect(replies!.map(([, reply]) => reply)).toEqual([1, args.length || "OK", 1, 1]);
    expect(await redis.mget("k0", "n", "after")).toEqual([null, "1", "1"]);
  },
);

test("after a flush, a script stops at the command that fails", async () => {
  await redis.set("old", 1);
  const script = `redis.call("flushdb") for i = 1, 100 do redis.call("set", "k" .. i, i) end
    redis.call("lpush", "k1", 1) redis.call("set", "after", 1)`;
  await expect(redis.eval(script, 0)).rejects.toThrow(/^WRONGTYPE/);
  expect([await redis.dbsize(), await redis.exists("old", "after")]).toEqual([100, 0]);
});
