import { afterEach, expect, test } from "vitest";
import { ask } from "../../../tests/support/node/ask.ts";
import { until } from "../../../tests/support/recorder.ts";
import { systemRuntime as runtime } from "../../base/runtime.ts";
import { defaultNodeConfig } from "../../config/config.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import { atomicBatchOf, Code, ofKey, type PlainCode, setOf } from "../../engine/keyspace/operation.ts";
import { MemoryTransport } from "../../peers/memory-transport.ts";
import { silentLog } from "../../telemetry/log.ts";
import { countOf } from "../../telemetry/metrics/histogram.ts";
import { Kind, Path, Via } from "../../telemetry/metrics/operations.ts";
import { type NodeSnapshot, ratesBetween } from "../../telemetry/metrics/snapshot.ts";
import { CacheNode } from "../node.ts";

const store = new MemoryStore(runtime);
const transport = new MemoryTransport(runtime);
const nodes: CacheNode[] = [];

afterEach(async () => {
  for (const node of nodes.splice(0)) await node.close();
});

async function start(platform: string, id: string, more: object = {}): Promise<CacheNode> {
  const node = await CacheNode.start({
    config: { ...defaultNodeConfig, platform, node: id, partitions: 8, peerHost: "h", advertiseHost: "h" },
    coordination: new MemoryCoordination(store),
    runtime,
    transport,
    log: silentLog,
    ...more,
  });
  nodes.push(node);
  return node;
}

function run(
  node: CacheNode,
  code: PlainCode | typeof Code.set,
  key: string,
  via: Via = Via.library,
): Promise<unknown> {
  const bytes = Buffer.from(key);
  return ask(node, code === Code.set ? setOf(bytes, Buffer.from("v")) : ofKey(code, bytes), undefined, via);
}

async function atRest(...members: CacheNode[]): Promise<void> {
  await until(
    () =>
      members.every(({ ring }) => ring.map.members.length === members.length) &&
      members.every((node) => {
        const { cluster, ownedStates, copyStates } = node.snapshot();
        const isStill = cluster.moving === 0 && cluster.underReplicated === 0 && cluster.unowned === 0;
        return isStill && ownedStates.active > 0 && ownedStates.opening === 0 && copyStates.filling === 0;
      }),
    "the cluster is stable",
  );
}

test("a snapshot counts a node's operations, lookups and entries", async () => {
  const a = await start("one", "a");
  const before = a.snapshot();
  for (let i = 0; i < 10; i++) await run(a, Code.set, `k${i}`, Via.http);
  for (let i = 5; i < 20; i++) await run(a, Code.get, `k${i}`, Via.redis);
  await run(a, Code.exists, "k0");
  await ask(
    a,
    atomicBatchOf([Code.get, Code.delete, Code.get].map((code) => ofKey(code, Buffer.from("k0")))),
  );
  const after = a.snapshot();
  const counts = (via: Via, kind: Kind): number => after.operations.counts[via]![kind]![0]!;
  expect([counts(Via.http, Kind.set), counts(Via.http, Kind.get)]).toEqual([10, 0]);
  expect([counts(Via.redis, Kind.set), counts(Via.redis, Kind.get)]).toEqual([0, 15]);
  expect([counts(Via.library, Kind.has), counts(Via.library, Kind.run)]).toEqual([1, 1]);
  expect([after.hits, after.misses]).toEqual([5 + 1 + 1, 10 + 1]);
  expect(after.owned.entries).toBe(9);
  expect(after.owned.sizeBytes).toBeGreaterThan(0);
  expect(after.owned.sizeBytes).toBeLessThanOrEqual(after.memoryBytes);
  expect(after).toMatchObject({
    ready: true,
    isConnected: true,
    isCoordinator: true,
    ownedStates: { opening: 0, active: 8, sealed: 0 },
    copyStates: { complete: 0, filling: 0 },
    cluster: { members: 1, underReplicated: 0, unowned: 0, moving: 0 },
    peers: [],
  });
  const seconds = (after.atMs - before.atMs) / 1_000;
  const rates = ratesBetween(before, after)!;
  expect(rates.operationsPerSecond).toBeCloseTo(27 / seconds, 6);
  expect(rates).toMatchObject({ failuresPerSecond: 0, hitRatio: 7 / 18 });
  expect(ratesBetween(before, { ...after, incarnation: "another" })).toBeUndefined();
});

test("a snapshot counts replica syncs, handovers, failovers and peer traffic", async () => {
  const a = await start("three", "a");
  for (let i = 0; i < 100; i++) await run(a, Code.set, `k${i}`);
  const b = await start("three", "b");
  await atRest(a, b);
  const [first, second] = [a.snapshot(), b.snapshot()];
  expect(first.moves).toMatchObject({ handedOver: 4, failovers: 0, copiesFailed: 0 });
  expect(countOf(first.moves.handoff)).toBe(4);
  expect(countOf(first.moves.sealed)).toBe(4 + first.moves.handoffsCalledOff);
  expect(first.moves.handoff.sumMs).toBeGreaterThanOrEqual(first.moves.sealed.sumMs);
  expect(first.moves.copied).toBeGreaterThanOrEqual(8);
  expect(countOf(first.moves.copy)).toBe(first.moves.copied);
  expect(second.copyBytesReceived).toBeGreaterThan(1_000);
  expect(first.copyBytesSent).toBeGreaterThanOrEqual(second.copyBytesReceived - second.copyBytesSent);
  expect([first.owned.entries + first.backup.entries, second.backup.entries + second.owned.entries]).toEqual([
    100, 100,
  ]);
  expect(second.copyStates).toEqual({ complete: 4, filling: 0 });

  for (let i = 0; i < 100; i++) await run(b, Code.get, `k${i}`, Via.http);
  const [asked, asking] = [a.snapshot(), b.snapshot()];
  const routed = countOf(asking.operations.latency[Via.http]![Path.routed]!);
  expect(routed).toBe(asked.operations.forPeers[Kind.get]);
  expect([asked.hits + asking.hits, asking.hits]).toEqual([100, 100 - routed]);
  // The nodes also call each other in the background, so a call may be in flight at any given moment.
  await expect
    .poll(() => b.snapshot().peers)
    .toMatchObject([{ peer: "a", up: true, inFlight: 0, failedCalls: 0, lostLinks: 0 }]);
  expect(asking.peers[0]!.bytesOut).toBeGreaterThan(100 * routed * 0.1);

  // The other node sees this as a crash.
  nodes.splice(nodes.indexOf(b), 1);
  await b.close();
  await until(() => a.snapshot().moves.failovers === 4, "a takes over");
  expect(a.snapshot().partitionsLost).toBe(0);
  await until(() => a.snapshot().peers.length === 0, "b is removed from the peers");
});

test("operations are not counted if counting is turned off", async () => {
  const a = await start("none", "a", { counts: false });
  await run(a, Code.set, "k");
  const zero: NodeSnapshot["operations"] = a.snapshot().operations;
  expect(zero.counts.flat(2).every((count) => count === 0)).toBe(true);
});
