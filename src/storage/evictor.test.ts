import { expect, test } from "vitest";
import { StoreMemory } from "./memory.ts";
import { PartitionStore } from "./partition-store.ts";

test("stores that start evicting together stagger the allocation of their ghost queues", () => {
  const memory = new StoreMemory();
  const stores = [1, 2, 3].map((low) => new PartitionStore({ memory, seed: { low, high: 0 } }));
  for (const store of stores) {
    for (let i = 0; i < 1_000; i++) store.set(Buffer.from(`key:${i}`), Buffer.alloc(100), 0);
  }
  const before = stores.map(({ allocatedBytes }) => allocatedBytes);
  const grown = (): number => stores.filter((store, i) => store.allocatedBytes > before[i]!).length;
  const evictedAt = (nowMs: number): number => {
    for (const store of stores) store.evict(1, nowMs, () => {});
    return grown();
  };
  expect([0, 5, 10, 15, 20].map(evictedAt)).toEqual([1, 1, 2, 2, 3]);
});
