/** An owner sees no reads of the entries that near caches serve, and must not evict them for that. */
import { describe, expect, test } from "vitest";
import { placements, quietCluster } from "../simulation/quiet-cluster.ts";

const value = "v".repeat(300);
const oneOffValue = "v".repeat(3_000);

describe.each(placements)("with the node $name", ({ threads }) => {
  test.each([
    { what: "one node", size: 1, keyChars: 8, eviction: "s3-fifo" },
    { what: "three nodes and long keys", size: 3, keyChars: 200, eviction: "s3-fifo" },
    { what: "three nodes and LRU", size: 3, keyChars: 8, eviction: "lru" },
  ] as const)(
    "4,000 hot entries survive one-off writes to a full cache: $what",
    async ({ size, keyChars, eviction }) => {
      const options = { threads, eviction, backups: Math.min(size - 1, 1), memoryBytes: 8 * 2 ** 20 };
      const {
        caches: [cache],
        nodes,
        settle,
        wait,
      } = await quietCluster(size, options);
      const hot = Array.from({ length: 4_000 }, (_, i) => `${i}`.padStart(keyChars));
      let loads = 0;
      const load = () => (++loads && value) as string;
      const readAll = () => settle(Promise.all(hot.map((key) => cache.getOrSet(key, load))));
      for (let i = 0; i < 3; i++) await readAll();
      for (let round = 0; round < 40; round++) {
        await settle(cache.setMany(Array.from({ length: 500 }, (_, i) => [`${round}-${i}`, oneOffValue])));
        await readAll();
        await wait(300);
      }
      expect(nodes[0]!.cache!.stats().total_evicted).toBeGreaterThan(3_000);
      expect(loads).toBe(hot.length);
    },
  );

  test("large values that were read once don't push out the newest ones", async () => {
    const {
      caches: [cache],
      settle,
    } = await quietCluster(2, { threads, backups: 0, partitions: 64, memoryBytes: 2 ** 25 });
    for (let round = 0; round < 100; round++) {
      const keys = Array.from({ length: 10 }, (_, i) => `${round}-${i}`);
      for (const key of keys) await settle(cache.set(key, "v".repeat(100_000)));
      expect((await settle(cache.getMany(keys))).size).toBe(keys.length);
    }
  });

  test("a cache whose entries are all in use still evicts", async () => {
    const {
      caches: [cache],
      nodes,
      settle,
    } = await quietCluster(1, { threads, backups: 0, memoryBytes: 2 ** 21 });
    for (let i = 0; i < 3_000; i++) {
      await settle(cache.set(`${i}`, oneOffValue));
      for (let reads = 0; reads < 2; reads++) await settle(cache.get(`${i}`));
    }
    expect(nodes[0]!.memory!.peakBytes).toBeLessThan(1.05 * 2 ** 21);
  });
});
