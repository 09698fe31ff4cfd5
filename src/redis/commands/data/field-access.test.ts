/** Tests HGETDEL, HGETEX and HSETEX at their limits. */
import { expect, onTestFinished, test } from "vitest";
import { MemoryCluster } from "../../../../tests/support/redis/memory-cluster.ts";

async function start(size: number): Promise<MemoryCluster> {
  const cluster = await MemoryCluster.start(
    { partitions: 8, leaseMs: 600_000, requestDeadlineMs: 60_000 },
    size,
  );
  onTestFinished(() => cluster.close());
  return cluster;
}

const names = Array.from({ length: 5_000 }, (_, i) => `field:${i}`);
const pairs = names.flatMap((name) => [name, name]);

test("thousands of fields are set, read and removed, and a condition covers them all", async () => {
  const cluster = await start(3);
  const [one, two, three] = [cluster.client(0), cluster.client(1), cluster.client(2)];
  await one.hset("hash", names.at(-1)!, "old");
  expect(await two.call("HSETEX", "hash", "FNX", "FIELDS", names.length, ...pairs)).toBe(0);
  expect(await three.call("HSETEX", "hash", "FXX", "FIELDS", names.length, ...pairs)).toBe(0);
  expect(await one.hlen("hash")).toBe(1);
  expect(await two.call("HSETEX", "hash", "EX", 1_000, "FIELDS", names.length, ...pairs)).toBe(1);
  expect(await three.call("HGETEX", "hash", "PERSIST", "FIELDS", 4_999, ...names.slice(1))).toEqual(
    names.slice(1),
  );
  expect(await one.call("HTTL", "hash", "FIELDS", 2, names[0]!, names[1]!)).toEqual([
    expect.closeTo(1_000, -3),
    -1,
  ]);
  expect(await two.call("HGETDEL", "hash", "FIELDS", 5_001, ...names, names[0]!)).toEqual([...names, null]);
  expect(await three.exists("hash")).toBe(0);
});

test("a hash that is too large for field TTLs stays unchanged, but its fields can be removed", async () => {
  const client = (await start(1)).client();
  await client.hset("hash", "a", "1", "b", "2", "large", "x".repeat(2_000_000));
  await expect(client.call("HSETEX", "hash", "EX", 9, "FIELDS", 2, "a", "new", "c", "new")).rejects.toThrow(
    "OPERATION_TOO_LARGE",
  );
  expect(await client.call("HGETEX", "hash", "PXAT", 1, "FIELDS", 2, "a", "c")).toEqual(["1", null]);
  expect(await client.call("HGETDEL", "hash", "FIELDS", 1, "b")).toEqual(["2"]);
  expect(await client.hkeys("hash")).toEqual(["large"]);
});

test("HGETDEL, HGETEX and HSETEX work in transactions across slots, and in scripts", async () => {
  const client = (await start(3)).client();
  const replies = await client
    .multi()
    .call("HSETEX", "a", "EX", 100, "FIELDS", 1, "f", "1")
    .call("HSETEX", "b", "FIELDS", 1, "f", "2")
    .call("HGETEX", "a", "PERSIST", "FIELDS", 1, "f")
    .exec();
  expect(replies!.map(([error, reply]) => error ?? reply)).toEqual([1, 1, ["1"]]);
  const script = `local value = redis.call('HGETDEL', KEYS[1], 'FIELDS', 1, 'f')[1]
    redis.call('HSETEX', KEYS[2], 'FXX', 'FIELDS', 1, 'f', value)
    return redis.call('HGETEX', KEYS[2], 'EX', 100, 'FIELDS', 2, 'f', 'none')`;
  expect(await client.eval(script, 2, "a", "b")).toEqual(["1", null]);
});
