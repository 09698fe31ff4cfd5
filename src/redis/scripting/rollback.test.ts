/** A script that has changed many keys of one partition is rolled back in pages. */
import type { Redis } from "ioredis";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test, vi } from "vitest";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import { Code } from "../../engine/keyspace/operation.ts";
import { Compensated } from "../../engine/keyspace/rollback.ts";

const fields = Object.fromEntries(Array.from({ length: 2_000 }, (_, i) => [`field${i}`, `${i}`]));
const keys = Array.from({ length: 1_500 }, (_, i) => `{a}old${i}`);
/** The renames straddle the pages. The script ends at the memory limit. */
const script = `
  redis.call("set", "{a}new", 0) redis.call("set", "{a}target", 0) redis.call("rename", "{a}hash", "{a}moved")
  for i = 0, 1499 do
    redis.call("set", "{a}old" .. i, "changed") redis.call("set", "{a}new" .. i, 1)
    redis.call("hset", "{a}moved", "added" .. i, i)
  end
  redis.call("rename", "{a}first", "{a}new") redis.call("rename", "{a}second", "{a}target")
  assert(redis.call("exists", "{a}new"))
  string.rep("x", 2^29)`;

let cluster: MemoryCluster;
let redis: Redis;

async function fill(client: Redis): Promise<void> {
  await client.flushall();
  await client.mset(...keys.flatMap((key) => [key, "old"]), "{a}first", 1, "{a}second", 2, "{a}target", 3);
  await client.hset("{a}hash", fields);
}

/** Returns the results of the rollback's requests. Those after the first `limit` fail. */
function watchPages({ nodes }: MemoryCluster, limit = Number.POSITIVE_INFINITY): unknown[] {
  const { transactions } = nodes[0]!;
  const send = transactions.send.bind(transactions);
  const results: unknown[] = [];
  vi.spyOn(transactions, "send").mockImplementation(async (request, timeoutMs) => {
    if (request.parts.at(-1)!.code !== Code.rollback) return send(request, timeoutMs);
    if (results.length === limit) return Compensated.impossible;
    const result = await send(request, timeoutMs);
    results.push(result);
    return result;
  });
  return results;
}

async function expectUnchanged(client: Redis): Promise<void> {
  expect(await client.dbsize()).toBe(keys.length + 4);
  expect(new Set(await client.mget(keys))).toEqual(new Set(["old"]));
  expect(await client.mget("{a}first", "{a}second", "{a}target")).toEqual(["1", "2", "3"]);
  expect(await client.hgetall("{a}hash")).toEqual(fields);
}

beforeAll(async () => {
  cluster = await MemoryCluster.start({ partitions: 4 }, 2);
  redis = cluster.client();
  // After this the script starts in a thread, so that it is rolled back only once.
  await fill(redis);
  await redis.eval(script, 0).catch(() => {});
});
beforeEach(() => fill(redis));
afterEach(() => void vi.restoreAllMocks());
afterAll(() => cluster.close());

test("a rollback in several pages restores every key", async () => {
  const pages = watchPages(cluster);
  await expect(redis.eval(script, 0)).rejects.toThrow(/exceeded its memory limit$/);
  expect(pages).toEqual([Compensated.partly, Compensated.partly, Compensated.partly, Compensated.whole]);
  await expectUnchanged(redis);
});

test.each([1, 2, 3])(
  "a failure after page %i leaves collections whole, and no renamed value is lost",
  async (page) => {
    watchPages(cluster, page);
    await expect(redis.eval(script, 0)).rejects.toThrow("may be partly applied");
    const [name, ...others] = await redis.keys("{a}[hm][ao]*");
    const hash = await redis.hgetall(name!);
    expect([others, await redis.hlen(name!)]).toEqual([[], Object.keys(hash).length]);
    expect(hash).toMatchObject(fields);
    expect(await redis.mget("{a}first", "{a}new")).toContain("1");
    expect(await redis.mget("{a}second", "{a}target")).toContain("2");
  },
);
