/** The limits of a connection's pipeline. `tests/redis/order.test.ts` and the simulator test its order. */
import { once } from "node:events";
import { connect } from "node:net";
import type { Redis } from "ioredis";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import { SlotLocks } from "../../node/partition/slot-locks.ts";

let cluster: MemoryCluster;
let client: Redis;
/** The first is a key of the client's node. */
let keys: [string, string, string];

beforeAll(async () => {
  cluster = await MemoryCluster.start({ partitions: 6 });
  client = cluster.client();
  const letters = [..."abcdefghijklmnopqrstuvwxyz"];
  keys = cluster.nodes.map(({ ring }) =>
    letters.find((key) => ring.serves(ring.partitionFor(key))),
  ) as typeof keys;
});
afterAll(() => cluster.close());

test("a pipeline across nodes reserves its slots and takes no lock", async () => {
  const [reserve, lock] = [vi.spyOn(SlotLocks.prototype, "reserve"), vi.spyOn(SlotLocks.prototype, "lock")];
  onTestFinished(() => void vi.restoreAllMocks());
  const increments = [...keys, ...keys].map((key) => ["incr", key]);
  const replies = await client.pipeline([...increments, ["mget", ...keys], ["del", ...keys]]).exec();
  expect(replies!.map(([error, reply]) => error ?? reply)).toEqual([1, 1, 1, 2, 2, 2, ["2", "2", "2"], 3]);
  expect(reserve).toHaveBeenCalled();
  expect(lock).not.toHaveBeenCalled();
});

test("queued reads of large values wait for a client that doesn't read, and its writes survive its departure", async () => {
  const [local, remote] = keys;
  await client.set(local, Buffer.alloc(1024 * 1024));
  const hits = (): number => cluster.nodes[0]!.stats().total_hits;
  const before = hits();
  const socket = connect(cluster.servers[0]!.port, "127.0.0.1").pause();
  await once(socket, "connect");
  socket.write(`GET ${remote}\r\n${`GET ${local}\r\n`.repeat(200)}SET ${remote} last\r\n`);
  await expect.poll(hits).toBeGreaterThan(before);
  for (let i = 0; i < 300; i++) await client.ping();
  expect(hits() - before).toBeLessThan(50);
  socket.destroy();
  await expect.poll(() => client.get(remote), { timeout: 20_000 }).toBe("last");
});

test("an MGET whose values an earlier command has enlarged is limited", async () => {
  const [local, remote] = keys;
  await client.del(keys);
  const replies = await client
    .pipeline([
      ["setrange", remote, 10 * 1024 * 1024, "x"],
      ["mget", local, ...Array(7).fill(remote)],
    ])
    .exec();
  expect(replies![1]![0]!.message).toContain("OPERATION_TOO_LARGE");
});
