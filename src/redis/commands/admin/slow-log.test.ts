import { expect, onTestFinished, test, vi } from "vitest";
import { MemoryCluster } from "../../../../tests/support/redis/memory-cluster.ts";
import { systemRuntime } from "../../../base/runtime.ts";
import { setOf } from "../../../engine/keyspace/operation.ts";
import { createCache, Embedded } from "../../../index.ts";
import { PeerKind } from "../../../ring/rpc/peer-kinds.ts";
import { Via } from "../../../telemetry/metrics/operations.ts";

type Entry = [id: number, at: number, micros: number, words: string[], client: string, name: string];

async function start(slowLogThresholdMs: number, size: number) {
  const cluster = await MemoryCluster.start(
    { slowLogThresholdMs, leaseMs: 600_000, requestDeadlineMs: 600_000 },
    size,
  );
  onTestFinished(() => cluster.close());
  const client = cluster.client();
  const entries = async (count = -1) => (await client.call("SLOWLOG", "GET", count)) as Entry[];
  return { node: cluster.nodes[0]!, client, entries };
}

test.each([1, 3])(
  "with %i nodes, commands are logged with their first key and without values",
  async (size) => {
    const { node, client, entries } = await start(0, size);
    await client.call("CLIENT", "SETNAME", "worker");
    await client.call("SLOWLOG", "RESET");
    const expected = ["SLOWLOG RESET"];
    for (const i of [1, 2, 3, 4]) {
      for (const line of [
        `SET s${i} secret`,
        `GET s${i}`,
        `ZADD z${i} 1 secret`,
        `MSET m${i} secret n secret`,
      ]) {
        const [name, ...args] = line.split(" ");
        await client.call(name!, args);
        expected.push(`${name} ${args[0]}`);
      }
    }
    await client.eval("return redis.call('set', KEYS[1], ARGV[1])", 1, "lua", "secret");
    await client.auth("secret").catch(() => {});
    await client.select(3);
    await client.get("k".repeat(200));
    expect(node.slowLog.entries()[0]).toMatchObject({ database: 3, keyBytes: 200 });
    expected.push("EVAL lua", "AUTH", "SELECT", `GET ${"k".repeat(128)}... (72 more bytes)`);
    const logged = (await entries()).reverse();
    expect([...new Set(logged.map((entry) => entry[3].join(" ")))]).toEqual(expected);
    expect(logged[0]!.slice(4)).toEqual([`127.0.0.1:${client.stream.localPort}`, "worker"]);
  },
);

test("the slow log is bounded and includes operations from other APIs", async () => {
  const { node, client, entries } = await start(0, 1);
  await client.ping();
  for (let i = 0; i < 200; i++)
    node.execute(setOf(Buffer.from(`k${i}`), Buffer.from("v")), () => {}, undefined, Via.http);
  expect((await entries(1)).map((entry) => entry.slice(3))).toEqual([[["set", "k199"], "http:0", ""]]);
  expect(await client.call("SLOWLOG", "LEN")).toBe(128);
  expect(await client.call("SLOWLOG", "GET")).toHaveLength(10);
});

test("library calls are logged by their method's name", async () => {
  const cache = await createCache({ coordination: new Embedded(), slowLogThresholdMs: 0 });
  onTestFinished(() => cache.close());
  await cache.set("a", 1, { tags: ["t"] });
  await cache.getMany(["b", "c"]);
  await cache.increment("n");
  const logged = cache.node.slowLog
    .entries()
    .map((entry) => `${entry.interface} ${entry.command} ${entry.key}`);
  expect(logged).toEqual(["library increment n", "library getMany b", "library set a"]);
});

test("only a command that waits for a slow owner is logged, and LATENCY reports it", async () => {
  const { node, client, entries } = await start(30_000, 2);
  const keys = Array.from({ length: 50 }, (_, i) => `k${i}`);
  const [local, remote] = [true, false].map(
    (is) => keys.find((key) => node.owner(Buffer.from(key)).is_local === is)!,
  );
  await client.set(remote!, "v");
  expect(await entries()).toEqual([]);
  onTestFinished(() => void vi.restoreAllMocks());
  const now = systemRuntime.monotonicMs.bind(systemRuntime);
  const { peers } = node.ring;
  const call = peers.call.bind(peers);
  vi.spyOn(peers, "call").mockImplementation((...args) => {
    if (args[1] === PeerKind.operations)
      vi.spyOn(systemRuntime, "monotonicMs").mockImplementation(() => now() + 31_000);
    return call(...args);
  });
  await client.pipeline().get(local!).get(remote!).get(local!).exec();
  const logged = await entries();
  expect(logged.map((entry) => entry[3])).toEqual([["GET", remote]]);
  const [, at, micros] = logged[0]!;
  expect(micros).toBeGreaterThanOrEqual(31_000_000);
  const ms = Math.round(node.slowLog.entries()[0]!.durationMs);
  expect(await client.call("LATENCY", "LATEST")).toEqual([["command", at, ms, ms]]);
  expect(await client.call("LATENCY", "HISTORY", "command")).toEqual([[at, ms]]);
  expect(await client.call("LATENCY", "GRAPH", "command")).toContain(`# ${ms} ms`);
  expect(await client.call("LATENCY", "DOCTOR")).toContain(`longest: ${ms} ms`);
  expect(await client.call("CONFIG", "GET", "slowlog-log*")).toEqual(["slowlog-log-slower-than", "30000000"]);
  expect(await client.call("LATENCY", "RESET", "http")).toBe(0);
  expect(await client.call("LATENCY", "RESET")).toBe(1);
  expect(await client.call("LATENCY", "LATEST")).toEqual([]);
});
