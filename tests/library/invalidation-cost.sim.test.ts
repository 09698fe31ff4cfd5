/** An invalidation costs what it matches: in writes, messages, scans and near-cache entries. */
import { afterEach, describe, expect, test, vi } from "vitest";
import { atomicBatchOf, setOf } from "../../src/engine/keyspace/operation.ts";
import { clearOf } from "../../src/engine/operations/databases.ts";
import { Host } from "../../src/library/requests/host.ts";
import { send } from "../../src/library/requests/send.ts";
import { OwnedPartition } from "../../src/node/partition/owned-partition.ts";
import { Lane } from "../../src/node/routing/lane.ts";
import { PeerKind } from "../../src/ring/rpc/peer-kinds.ts";
import { storedKey } from "../../src/storage/databases.ts";
import { PartitionStore } from "../../src/storage/partition-store.ts";
import type { ClusterOptions } from "../simulation/cluster.ts";
import { placements, quietCluster } from "../simulation/quiet-cluster.ts";

afterEach(() => void vi.restoreAllMocks());

const range = (length: number) => Array.from({ length }, (_, i) => i);
const rows = range(60).map((i) => `rows:${i}`);

/** Four nodes that have all rows in their near caches. Each row has a tag of its own. */
async function warm(options: Partial<ClusterOptions>) {
  const quiet = await quietCluster(4, options);
  const { caches, settle, wait } = quiet;
  const store = (keys: string[], tagsOf = (key: string) => [key]) =>
    settle(
      Promise.all(keys.map((key) => caches[0].set(key, key, { tags: tagsOf(key), ttl: "1h", stale: "1h" }))),
    );
  const read = async (keys: string[]) => {
    for (const _ of range(3)) {
      await settle(Promise.all(caches.map((cache) => cache.getMany(keys))));
      await wait(50);
    }
  };
  /** The keys that some near cache lacks. */
  const dropped = (keys = rows) =>
    keys.filter((key) => caches.some((cache) => cache.peek(key) === undefined));
  const found = async (keys: string[]) =>
    (await settle(Promise.all(caches.flatMap((cache) => keys.map((key) => cache.get(key)))))).filter(Boolean);
  /** Leases are renewed only while there are hits. */
  const keepReading = async (ms: number) => {
    for (const _ of range(ms / 100)) await wait(100).then(() => dropped());
  };
  await store(rows);
  await read(rows);
  expect(dropped()).toEqual([]);
  const scans = vi.spyOn(PartitionStore.prototype, "invalidated");
  return { ...quiet, store, read, dropped, found, keepReading, scans };
}

describe.each(placements)("with the node $name", ({ threads }) => {
  test("unused tags cause no write, scan or near-cache miss", async () => {
    const { caches, dropped, keepReading, scans, settle, writes } = await warm({ threads });
    const before = writes();
    const pending = Promise.all(
      range(200).map((i) => caches[i % 4]!.invalidateTag([`unused-${i}`, "other"])),
    );
    expect(dropped()).toEqual([]);
    await settle(pending);
    await keepReading(11_000);
    expect([writes() - before, scans.mock.calls.length, dropped()]).toEqual([0, 0, []]);
  });

  test("a call with 100 tags sends one message to each other owner", async () => {
    const { caches, nodes, settle } = await warm({ threads });
    const calls = vi.spyOn(nodes[0]!.cache!.ring.peers, "call");
    await settle(caches[0].invalidateTag(range(100).map(String)));
    const owners = calls.mock.calls.filter(([, kind]) => kind === PeerKind.operations).map(([{ id }]) => id);
    expect(owners.sort()).toEqual(["n2", "n3", "n4"]);
  });

  test.each([64, 1_024])(
    "with %i partitions, an invalidation is one operation per owner, and is submitted only where it matches",
    async (partitions) => {
      const { caches, nodes, settle, wait } = await quietCluster(4, { threads, partitions });
      const [cache] = caches;
      await settle(
        cache.setMany(
          range(2_000).map((i) => [`rows:${i}`, ""]),
          { tags: ["other"] },
        ),
      );
      const sent = vi.spyOn(Lane.prototype, "add");
      const submitted = vi.spyOn(OwnedPartition.prototype, "submit");
      for (const invalidate of [() => cache.invalidateTag("tag"), () => cache.namespace("pages").clear()]) {
        await settle(cache.set("pages:1", "", { tags: ["tag"] }));
        await wait(100);
        sent.mockClear();
        submitted.mockClear();
        await settle(invalidate());
        await wait(100);
        expect(sent).toHaveBeenCalledTimes(3);
        const partition = nodes[0]!.cache!.ring.partitionFor(Buffer.from("pages:1"));
        expect(submitted.mock.contexts.map((owned) => (owned as OwnedPartition).partition)).toEqual([
          partition,
        ]);
        expect(await settle(cache.has("pages:1"))).toBe(false);
      }
    },
  );

  test.each(["delete", "expire"] as const)("a tag on one entry costs one write in mode %s", async (mode) => {
    const { caches, dropped, found, keepReading, scans, settle, writes } = await warm({ threads });
    const before = writes();
    await settle(caches[1].invalidateTag("rows:7", { mode }));
    expect(await found(["rows:7"])).toEqual([]);
    expect((await settle(caches[0].entry("rows:7")))?.isStale).toBe(mode === "expire" ? true : undefined);
    await keepReading(11_000);
    expect([writes() - before, scans.mock.calls.length, dropped()]).toEqual([1, 0, ["rows:7"]]);
  });

  test("a near-cache hit overtakes neither a matching invalidation nor a write behind another", async () => {
    const { caches, settle } = await warm({ threads });
    const [cache] = caches;
    for (const key of rows.slice(0, 10)) {
      void cache.invalidateTag(["unused", key]);
      expect(await settle(cache.get(key))).toBeUndefined();
    }
    for (const key of rows.slice(10, 20)) {
      void cache.invalidateTag("unused");
      void cache.set(key, "new");
      expect(await settle(cache.get(key))).toBe("new");
    }
    void cache.namespace("rows").clear();
    expect((await settle(Promise.all(rows.map((key) => cache.get(key))))).filter(Boolean)).toEqual([]);
  });

  test("a watcher sees the tag, which still causes no scan", async () => {
    const { caches, dropped, keepReading, nodes, scans, settle } = await warm({ threads });
    const types = new Set<string>();
    void (async () => {
      for await (const { type } of caches[1].watch({ prefix: "rows:" })) types.add(type);
    })();
    await keepReading(1_000);
    types.clear();
    await settle(caches[0].invalidateTag("rows:7"));
    await keepReading(11_000);
    expect([[...types], scans.mock.calls.length, dropped()]).toEqual([["invalidate"], 0, ["rows:7"]]);
    expect(nodes.reduce((sum, { cache }) => sum + cache!.stats().entries, 0)).toBe(rows.length - 1);
  });

  test("a tag on many entries drops only those from near caches", async () => {
    const { caches, dropped, found, keepReading, read, scans, settle, store } = await warm({ threads });
    const many = range(50).map((i) => `{one partition}${i}`);
    await store(many, () => ["many"]);
    await read(many);
    expect(dropped(many)).toEqual([]);
    await settle(caches[1].invalidateTag("many"));
    expect(await found(many)).toEqual([]);
    await keepReading(1_000);
    expect(scans).toHaveBeenCalled();
    expect(dropped()).toEqual([]);
  });

  test.each([{}, { only: "cached" } as const])(
    "clearing namespaces with %j drops only their entries",
    async (options) => {
      const { caches, dropped, found, keepReading, read, settle, store } = await warm({ threads });
      const keys = range(10).flatMap((i) => [`tenant:${i}:a`, `tenant:${i}:b:c`]);
      await store(keys);
      await read(keys);
      const tenants = caches[1].namespace("tenant");
      const pending = Promise.all(range(300).map((i) => tenants.namespace(`${i}`).clear(options)));
      expect(dropped()).toEqual([]);
      await settle(pending);
      expect(await found(keys)).toEqual([]);
      await keepReading(1_000);
      expect(dropped()).toEqual([]);
    },
  );

  test("flushing another database leaves near caches alone", async () => {
    const { dropped, keepReading, nodes, settle } = await warm({ threads });
    const host = new Host(nodes[0]!.handle!);
    await settle(send(host, setOf(storedKey(1, Buffer.from("a")), Buffer.from("1")), String));
    await settle(Promise.all(range(8).map((one) => send(host, atomicBatchOf([clearOf(1)], one), String))));
    await keepReading(1_000);
    expect(dropped()).toEqual([]);
  });
});

test("a stream of cleared namespaces doesn't keep a partition scanning", async () => {
  const { caches, settle, wait } = await quietCluster(1, { partitions: 1, backups: 0 });
  await settle(caches[0].setMany(range(5_000).map((i) => [`${i}:key`, ""])));
  const scans = vi.spyOn(PartitionStore.prototype, "invalidated");
  for (const i of range(150)) await settle(caches[0].namespace(`${i}`).clear()).then(() => wait(100));
  expect(scans.mock.calls.filter(([cursor]) => cursor === 0)).toHaveLength(2);
});

test("clearing a namespace whose name is too long for a marker fails instead of doing nothing", async () => {
  const { caches, settle } = await quietCluster(1, { backups: 0 });
  expect(() => caches[0].namespace("n".repeat(255)).clear()).toThrow("less than 255 bytes");
  await settle(caches[0].namespace("n".repeat(254)).clear());
});

test.each([
  { entries: 8_000, tags: 5 },
  { entries: 100, tags: 60 },
])(
  "a clear is exact among $entries near-cached entries of one partition with $tags tags each",
  async ({ entries, tags }) => {
    const {
      caches: [cache],
      settle,
    } = await quietCluster(1, { partitions: 1, backups: 0, threads: true });
    const keys = range(entries).map((i) => `user:${i}:profile`);
    await settle(
      Promise.all(keys.map((key) => cache.set(key, "", { tags: range(tags).map((i) => key + i) }))),
    );
    // Otherwise, the partition would skip the clear of an empty namespace.
    vi.spyOn(PartitionStore.prototype, "mayHavePrefix").mockReturnValue(true);
    // A long list enters the near cache at its second read.
    for (const _ of range(2)) await settle(cache.getMany(keys));
    for (const i of range(5)) await settle(cache.namespace(`empty${i}`).clear());
    expect(keys.filter((key) => cache.peek(key) === undefined)).toEqual([]);
    await settle(cache.namespace("user:7").clear());
    expect(cache.peek(keys[7]!)).toBeUndefined();
  },
);

test.each(["none", "s3-fifo"] as const)(
  "a namespace that is refilled and cleared leaves room with eviction %s",
  async (eviction) => {
    const options = { partitions: 4, backups: 0, memoryBytes: 2 ** 25, eviction };
    const {
      caches: [cache],
      settle,
      wait,
    } = await quietCluster(1, options);
    const others = range(10_000).map(String);
    await settle(cache.setMany(others.map((key) => [key, "kept"])));
    const pages = cache.namespace("pages");
    for (const round of range(5)) {
      await settle(Promise.all(range(900).map((i) => pages.set(`${round}-${i}`, "v".repeat(20_000)))));
      await settle(pages.clear());
      await wait(700);
    }
    expect((await settle(cache.getMany(others))).size).toBe(others.length);
  },
);
