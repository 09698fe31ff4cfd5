import { expect, onTestFinished, test, vi } from "vitest";
import { MemoryCluster } from "../../../../../tests/support/redis/memory-cluster.ts";

test("below feature level 3, small commands work across slots and large writes are refused", async () => {
  const cluster = await MemoryCluster.start({}, 1);
  onTestFinished(() => cluster.close());
  vi.spyOn(cluster.nodes[0]!.ring, "featureLevel", "get").mockReturnValue(2);
  const client = cluster.client();
  await client.zadd("a", 1, "x", 2, "y");
  expect([await client.zrangestore("b", "a", 1, 1), await client.zunionstore("c", 2, "a", "b")]).toEqual([
    1, 2,
  ]);
  expect(await client.zrange("c", 0, -1, "WITHSCORES")).toEqual(["x", "1", "y", "4"]);

  const members = Array.from({ length: 5_000 }, (_, i) => `${i}`.padEnd(300));
  await expect(client.sadd("s", members)).rejects.toThrow("OPERATION_TOO_LARGE");
  await client.sadd("s", members.slice(0, 2_500));
  await client.sadd("s", members.slice(2_500));
  await expect(client.sunionstore("c", "s")).rejects.toThrow("OPERATION_TOO_LARGE");
  await expect(client.publish("channel", Buffer.alloc(2_000_000))).rejects.toThrow("at most");
  await client.rename("s", "t");
  expect([await client.zcard("c"), await client.scard("t")]).toEqual([2, 5_000]);
});
