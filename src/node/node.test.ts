import { afterEach, beforeEach, expect, test } from "vitest";
import { ask } from "../../tests/support/node/ask.ts";
import { until } from "../../tests/support/recorder.ts";
import type { RingcacheError } from "../base/errors.ts";
import { systemRuntime as runtime } from "../base/runtime.ts";
import { defaultNodeConfig } from "../config/config.ts";
import { type About, thisRelease } from "../config/release.ts";
import { MemoryCoordination, MemoryStore } from "../coordination/memory.ts";
import { Code, ofKey, operation, setOf } from "../engine/keyspace/operation.ts";
import { MemoryTransport } from "../peers/memory-transport.ts";
import type { PartitionsHook } from "../ring/ownership/hook-types.ts";
import { silentLog } from "../telemetry/log.ts";
import { CacheNode } from "./node.ts";

let store: MemoryStore;
let transport: MemoryTransport;
const nodes: CacheNode[] = [];

beforeEach(() => {
  store = new MemoryStore(runtime);
  transport = new MemoryTransport(runtime);
});

afterEach(async () => {
  for (const node of nodes.splice(0)) await node.close();
});

async function start(
  id: string,
  hooks: { onOwn?: PartitionsHook; onRelease?: PartitionsHook; about?: About } = {},
): Promise<CacheNode> {
  const node = await CacheNode.start({
    config: {
      ...defaultNodeConfig,
      node: id,
      partitions: 8,
      peerHost: "h",
      advertiseHost: "h",
      heartbeatMs: 100,
      leaseMs: 2_000,
    },
    coordination: new MemoryCoordination(store),
    runtime,
    transport,
    log: silentLog,
    ...hooks,
  });
  nodes.push(node);
  return node;
}

const get = (node: CacheNode, key: string) => ask(node, ofKey(Code.get, Buffer.from(key)));

function set(node: CacheNode, key: string, value: string, expiresAtMs = 0, deadlineMs?: number) {
  return ask(node, setOf(Buffer.from(key), Buffer.from(value), expiresAtMs), deadlineMs);
}

const keys = Array.from({ length: 100 }, (_, i) => `key ${i}`);

test("entries move with their partitions when nodes join and leave, also those that expire meanwhile", async () => {
  const pause: PartitionsHook = () => new Promise((resolve) => void runtime.after(120, () => resolve()));
  const a = await start("a", { onOwn: pause, onRelease: pause });
  for (const key of keys) await set(a, key, `value of ${key}`);
  // These entries expire while partitions are sealed and onRelease is running.
  for (let i = 0; i < 400; i++) await set(a, `short ${i}`, "x", runtime.wallMs() + 100 + i * 3);
  const b = await start("b", { onOwn: pause, onRelease: pause });
  const c = await start("c");
  await until(() => a.stats().ring.is_rebalancing === false && c.stats().partition_count > 0, "settled");
  await a.ring.waitForPartitions();
  for (const node of [a, b, c]) {
    for (const key of keys) expect(await get(node, key)).toBe(`value of ${key}`);
  }
  await a.leave();
  await b.ring.waitForPartitions();
  for (const key of keys) expect(await get(b, key)).toBe(`value of ${key}`);
  expect(b.stats().total_partitions_lost + c.stats().total_partitions_lost).toBe(0);
});

test("an operation waits for an activating partition, and fails with outcome none at its deadline", async () => {
  let open = (): void => {};
  const gate = new Promise<void>((resolve) => {
    open = resolve;
  });
  const a = await start("a", { onOwn: () => gate });
  const error = await set(a, "k", "v", 0, 30).catch((thrown: RingcacheError) => thrown);
  expect(error).toMatchObject({ code: "DEADLINE_EXCEEDED", outcome: "none" });
  const first = set(a, "k", "1");
  const second = set(a, "k", "2");
  open();
  await Promise.all([first, second]);
  expect(await get(a, "k")).toBe("2");
});

test("the expected value of a compare-and-set counts toward the size limit of waiting operations", async () => {
  let open = (): void => {};
  const gate = new Promise<void>((resolve) => {
    open = resolve;
  });
  const a = await start("a", { onOwn: () => gate });
  const expected = Buffer.alloc(16 * 1024 * 1024);
  const value = Buffer.alloc(0);
  const request = operation(Code.compareAndSet, [Buffer.from("k")], { expiry: 0, value, expected });
  const codes: string[] = [];
  for (let i = 0; i < 17; i++) a.execute(request, (error) => codes.push(error?.code ?? "done"));
  // 15 of them and their keys fit into 256 MiB.
  expect(codes).toEqual(["OVERLOADED", "OVERLOADED"]);
  open();
});

test("waiting operations fail with CLOSED when the node closes", async () => {
  const a = await start("a", {
    onOwn: (of) =>
      of.length > 0 ? new Promise((resolve) => void runtime.after(200, () => resolve())) : undefined,
  });
  const waiting = set(a, "k", "v").catch((thrown: RingcacheError) => thrown);
  await a.close();
  expect(await waiting).toMatchObject({ code: "CLOSED", outcome: "none" });
  expect(await get(a, "k").catch((thrown: RingcacheError) => thrown.code)).toBe("CLOSED");
});

test("the feature level waits for the previous release, which is refused once the upgrade is finished", async () => {
  const next = { ...thisRelease, release: "1.0.0", level: thisRelease.level + 1 };
  const old = await start("old");
  const node = await start("new", { about: next });
  await node.ring.waitForPartitions();
  expect(await node.ring.call("old", "ring.finish-upgrade")).toBe(thisRelease.level);
  await old.leave();
  expect(node.ring.featureLevel).toBe(thisRelease.level);
  const level = await node.ring.call("new", "ring.finish-upgrade");
  expect([level, node.ring.featureLevel]).toEqual([next.level, next.level]);
  await expect(start("old")).rejects.toMatchObject({
    code: "RELEASE_REFUSED",
    message: expect.stringMatching(
      /^old can't join the cluster: it runs ringcache .* requires ringcache 1\.0\.0 /,
    ),
  });
});

test("a cluster that restarts with a later release takes its feature level at once", async () => {
  await (await start("old")).leave();
  const next = { ...thisRelease, release: "1.0.0", level: thisRelease.level + 1 };
  expect((await start("new", { about: next })).ring.featureLevel).toBe(next.level);
});
