/** Tests how slot locks interact with other APIs, slow clients, and size and memory limits. */

import { once } from "node:events";
import { connect } from "node:net";
import { Redis } from "ioredis";
import { expect, onTestFinished, test, vi } from "vitest";
import { holdLocks } from "../../../tests/support/redis/held-locks.ts";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import { encode } from "../../../tests/support/redis/resp.ts";
import { systemRuntime as runtime } from "../../base/runtime.ts";
import type { NodeConfig } from "../../config/config.ts";
import { Code, ofKey, setOf } from "../../engine/keyspace/operation.ts";
import { startHttp } from "../../http/server.ts";
import type { CacheNode } from "../../node/node.ts";
import { WaitingRoom } from "../../node/routing/waiting-room.ts";
import { ServiceSlot } from "../../node/service-slot.ts";
import { silentLog as log, silentLog } from "../../telemetry/log.ts";
import { Via } from "../../telemetry/metrics/operations.ts";
import { startRedis } from "../server/server.ts";

const mib = 1024 ** 2;

async function start(config: Partial<NodeConfig> = {}, size = 2): Promise<MemoryCluster> {
  // Long enough that no lock expires during a test.
  const cluster = await MemoryCluster.start(
    { partitions: 8, leaseMs: 600_000, requestDeadlineMs: 60_000, ...config },
    size,
  );
  onTestFinished(() => cluster.close());
  return cluster;
}

function keyOf({ ring }: CacheNode): string {
  return [..."abcdefghijklmnopqrstuvwxyz"].find((key) => ring.serves(ring.partitionFor(key)))!;
}

test("HTTP reads and writes wait for a lock", async () => {
  const node = (await start({}, 1)).nodes[0]!;
  const http = await startHttp({
    host: "127.0.0.1",
    port: 0,
    service: node,
    log,
    runtime,
    limits: { closeGraceMs: 0 },
  });
  onTestFinished(() => http.close());
  const queued = vi.spyOn(WaitingRoom.prototype, "enter");
  onTestFinished(() => queued.mockRestore());
  const held = await holdLocks(node, "a", "b");
  const url = `http://127.0.0.1:${http.port}`;
  const got = fetch(`${url}/get?key=a`);
  const body = JSON.stringify({ key: "b", value: "x" });
  const set = fetch(`${url}/set`, { method: "POST", headers: { "content-type": "application/json" }, body });
  await expect.poll(() => queued.mock.calls.length).toBeGreaterThanOrEqual(2);
  await held.execute(setOf(Buffer.from("a"), Buffer.from("committed"), 0));
  expect(await held.execute(ofKey(Code.get, Buffer.from("b")))).toBeNull();
  held.release();
  expect([await (await got).text(), (await set).status]).toEqual([expect.stringContaining("committed"), 200]);
});

test.each([24, 48])("a client that doesn't read a reply of %i MiB holds no lock", async (count) => {
  const cluster = await start();
  const client = cluster.client(1);
  await client.set("a", Buffer.alloc(mib));
  const reads = Array.from({ length: count }, () => ["GET", "a"]);
  const socket = connect(cluster.servers[0]!.port, "127.0.0.1").pause();
  onTestFinished(() => void socket.destroy());
  await once(socket, "connect");
  socket.write(Buffer.concat([["MULTI"], ["INCR", "b"], ...reads, ["INCR", "c"], ["EXEC"]].map(encode)));
  await expect.poll(() => client.get("b")).toBe("1");
  expect(await client.mset("{a}other", 1, "{b}other", 1)).toBe("OK");
  socket.destroy();
  await expect.poll(() => client.mget("b", "c")).toEqual(["1", "1"]);
});

test("an MSET changes nothing if one of its nodes is out of memory", async () => {
  const cluster = await start({ backups: 0, eviction: "none", maxMemoryBytes: 4 * mib });
  const [free, full] = cluster.nodes.map(keyOf) as [string, string];
  const client = cluster.client();
  await client.set(free, "old", "EX", 1_000);
  await client.set(`{${full}}filler`, Buffer.alloc(5 * mib));
  await expect(client.mset(free, "new", `{${free}}added`, "new", full, "new")).rejects.toThrow(
    /^OOM .*'maxmemory'\.$/,
  );
  expect(await client.mget(free, `{${free}}added`, full)).toEqual(["old", null, null]);
  expect(await client.ttl(free)).toBeGreaterThan(0);
  await expect(
    client
      .multi()
      .flushall()
      .set(`{${full}}filler`, Buffer.alloc(5 * mib))
      .dbsize()
      .set(full, "x")
      .exec(),
  ).rejects.toThrow(/^OOM .* may /);
});

test.each([
  { keys: 8_000, valueBytes: 1, isLocked: true },
  { keys: 16_000, valueBytes: 1, isLocked: false },
  { keys: 33, valueBytes: mib, isLocked: false },
])(
  "MSET and MULTI of $keys values of $valueBytes bytes take locks: $isLocked",
  async ({ keys, valueBytes, isLocked }) => {
    const cluster = await start({}, 1);
    const client = cluster.client();
    const locking = vi.spyOn(cluster.nodes[0]!.transactions, "run");
    const pairs = (prefix: string) =>
      Array.from({ length: keys }, (_, i) => [`${prefix}:${i}`, Buffer.alloc(valueBytes)]);
    await client.mset(pairs("mset").flat());
    await client.multi(pairs("multi").map((pair) => ["set", ...pair])).exec();
    expect([await client.dbsize(), locking.mock.calls.length]).toEqual([2 * keys, isLocked ? 2 : 0]);
  },
);

test("before the join, a command that needs locks fails with LOADING", async () => {
  const { port, close } = await startRedis({
    ...{ host: "127.0.0.1", port: 0, log: silentLog, runtime },
    service: new ServiceSlot("joiner", Via.redis),
    ring: () => undefined,
  });
  const client = new Redis(port, "127.0.0.1", { enableReadyCheck: false });
  onTestFinished(() => {
    client.disconnect();
    return close();
  });
  const members = Array.from({ length: 100_000 }, (_, i) => i);
  for (const reply of [client.flushall(), client.sadd("set", members), client.multi().flushdb().exec()])
    await expect(reply).rejects.toThrow(/^LOADING joiner is still joining/);
});
