/** Reads at replicas between real nodes. The simulator checks that they are linearizable under faults. */
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import { systemRuntime } from "../../base/runtime.ts";
import type { Cache } from "../../library/cache.ts";
import type { Assignment } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import { ReadableReplica } from "./readable-replica.ts";
import { ReplicaReader } from "./replica-reader.ts";

let cluster: MemoryCluster;
let cache: Cache;
let keys = 0;

/** Resolves when no replica is left to add or drop. */
async function start(...args: Parameters<typeof MemoryCluster.start>): Promise<MemoryCluster> {
  const started = await MemoryCluster.start(...args);
  const isPlaced = ({ incoming, replicas, wanted }: Assignment) =>
    incoming === "" && String(replicas.toSorted()) === String(wanted.toSorted());
  const { nodes } = started;
  const isStable = ({ map }: Ring) => map.members.length === nodes.length && map.assignments.every(isPlaced);
  await vi.waitUntil(() => nodes.every(({ ring }) => isStable(ring)), 60_000);
  return started;
}

beforeAll(async () => {
  cluster = await start({ partitions: 12 });
  cache = cluster.cache();
});
afterAll(() => cluster.close());

function replicatedKey({ node: { ring } }: Cache = cache): string {
  for (;;) {
    const key = `key:${keys++}`;
    if (ring.map.assignments[ring.partitionFor(key)]!.replicas.includes(ring.nodeId)) return key;
  }
}

/** The sources that served the call's reads. */
async function sourcesOf(call: () => Promise<unknown>, { node }: Cache = cache): Promise<string[]> {
  const before = node.snapshot().reads;
  await call();
  return Object.entries(node.snapshot().reads).flatMap(([source, count]) =>
    count > before[source as "near"] ? [source] : [],
  );
}

async function untilLocal(call: () => Promise<unknown>, reader: Cache = cache): Promise<void> {
  await expect.poll(() => sourcesOf(call, reader)).toEqual(["replica"]);
}

test.each([{}, { eager: 0.9 }])(
  "after a miss at the replica, getOrSet with %j gets its token from the owner",
  async (options) => {
    const key = replicatedKey();
    await cluster.cache(1).delete(key);
    await untilLocal(() => cache.get(key));
    await cache.getOrSet(key, () => "loaded", options);
    expect(await cluster.cache(1).get(key)).toBe("loaded");
  },
);

test("get, getMany, has and a getOrSet hit are answered by the replica, and counted", async () => {
  const key = replicatedKey();
  await cluster.cache(1).set(key, "value");
  const factory = vi.fn();
  await untilLocal(async () => expect(await cache.get(key)).toBe("value"));
  await untilLocal(async () => expect(await cache.get(key, { timeout: 60 })).toBe("value"));
  await untilLocal(async () => expect([...(await cache.getMany([key]))]).toEqual([[key, "value"]]));
  await untilLocal(async () => expect(await cache.has(key)).toBe(true));
  await untilLocal(async () => expect(await cache.getOrSet(key, factory)).toBe("value"));
  await untilLocal(async () => expect(await cache.getOrSet(key, factory, { eager: 0.9 })).toBe("value"));
  expect(factory).not.toHaveBeenCalled();
  expect(await cache.node.metrics()).toMatch(/^ringcache_library_reads_total\{.*source="replica".*\} [1-9]/m);
});

test.each([1, 2])(
  "with %i replicas, a read shows every acknowledged write, delete and invalidation",
  async (backups) => {
    const own = await start({ partitions: 12, backups });
    onTestFinished(() => own.close());
    const reader = own.cache();
    const key = replicatedKey(reader);
    for (let i = 0; i < 9; i++) {
      const writer = own.cache(i % 3);
      await writer.set(key, i, { tags: ["tag"] });
      expect(await reader.get(key)).toBe(i);
      await untilLocal(() => reader.get(key), reader);
      await (i % 2 === 0 ? writer.delete(key) : writer.invalidateTag("tag"));
      expect(await reader.get(key)).toBeUndefined();
    }
  },
);

test("a read doesn't overtake the process's own write, delete or clear", async () => {
  const key = replicatedKey();
  await untilLocal(() => cache.get(key));
  for (const remove of [() => cache.delete(key), () => cache.clear()]) {
    expect((await Promise.all([cache.set(key, 1), cache.get(key)]))[1]).toBe(1);
    expect((await Promise.all([remove(), cache.get(key)]))[1]).toBeUndefined();
  }
});

test("sliding and stale entries are read at the owner", async () => {
  const [sliding, stale] = [replicatedKey(), replicatedKey()];
  await untilLocal(() => Promise.all([cache.get(sliding), cache.get(stale)]));
  await cache.set(sliding, 1, { idle: 600 });
  await cache.set(stale, 1, { ttl: 600, stale: 600 });
  await cache.expire(stale);
  expect(await sourcesOf(async () => expect(await cache.get(sliding)).toBe(1))).toEqual(["remote"]);
  expect(await sourcesOf(async () => expect(await cache.get(stale)).toBeUndefined())).toEqual(["remote"]);
});

test("a node that stops reading stops asking for leases", async () => {
  const key = replicatedKey();
  await untilLocal(() => cache.get(key));
  const spy = vi.spyOn(cache.node.ring.peers, "call");
  onTestFinished(() => spy.mockRestore());
  const renewalsInAWhile = async (): Promise<number> => {
    spy.mockClear();
    await new Promise<void>((resolve) => systemRuntime.after(400, resolve));
    return spy.mock.calls.filter(([, kind]) => kind === PeerKind.renewal).length;
  };
  await expect.poll(renewalsInAWhile).toBe(0);
});

test("entries that are read only at replicas survive eviction", async () => {
  const own = await start({ partitions: 4, maxMemoryBytes: 8 * 1024 * 1024 }, 2);
  onTestFinished(() => own.close());
  const reader = own.cache();
  const popular = Array.from({ length: 50 }, () => replicatedKey(reader));
  const value = "v".repeat(1_000);
  await reader.setMany(popular.map((key) => [key, value]));
  await untilLocal(() => reader.getMany(popular), reader);
  for (let round = 0; round < 300; round++) {
    await reader.getMany(popular);
    await reader.setMany(Array.from({ length: 64 }, (_, i) => [`once:${round}:${i}`, value]));
  }
  expect(own.nodes[1]!.stats().total_evicted).toBeGreaterThan(popular.length);
  expect((await reader.getMany(popular)).size).toBe(popular.length);
});

test("a former owner has no right to read if a revocation has overtaken the map of its handover", async () => {
  const { handed } = ReplicaReader.prototype;
  const grants = vi.spyOn(ReadableReplica.prototype, "refresh");
  onTestFinished(() => void vi.restoreAllMocks());
  const outcomes = new Set<string>();
  vi.spyOn(ReplicaReader.prototype, "handed").mockImplementation(function (
    this: ReplicaReader,
    partition,
    visible,
  ) {
    const isRevoked = partition % 2 === 0;
    if (isRevoked) this.revoke([partition]);
    grants.mockClear();
    handed.call(this, partition, visible);
    outcomes.add(`${isRevoked ? "revoked" : "kept"}: ${grants.mock.calls.length}`);
  });
  const grown = await start({ partitions: 64 });
  await grown.close();
  expect([...outcomes].sort()).toEqual(["kept: 1", "revoked: 0"]);
});
