import { expect, test } from "vitest";
import { Flag } from "./extension.ts";
import { StoreMemory } from "./memory.ts";
import { PartitionStore } from "./partition-store.ts";

const seed = { low: 1, high: 2 };

test("after a sync, counters with one call are evicted first, and locked ones never", () => {
  const [source, store] = [new PartitionStore({ seed }), new PartitionStore({ seed })];
  for (let i = 0; i < 150; i++)
    source.set(Buffer.from(`key:${i}`), Buffer.from(i < 2 ? "100" : "1"), 0, 1, Flag.counter);
  store.apply(source.image(0, 4_096).image);
  for (let i = 0; i < 150; i++)
    store.evictCounter(
      1,
      () => {},
      (key) => `${key}` === "key:2",
    );
  expect(store.size).toBe(3);
  for (const i of [0, 1, 2]) expect(store.has(Buffer.from(`key:${i}`), 1)).toBe(true);
});

test("the memory of counters is counted exactly through overwrites, patches, evictions and a clear", () => {
  const memory = new StoreMemory();
  const store = new PartitionStore({ memory, seed });
  for (let i = 0; i < 2_000; i++) {
    const key = Buffer.from(`${i % 53}`.padEnd(i % 53 < 5 ? 10_000 : 10));
    store.set(key, Buffer.from(`${i % 13}`), 0, 1, [0, Flag.exempt, Flag.pinned][i % 7] ?? Flag.counter);
    if (i % 3 === 0) store.patch(key, 0, 0, Buffer.from("12345"));
    if (i % 11 === 0) store.delete(key, 1);
    store.evictCounter(1, () => {});
    expect(memory.counterBytes).toBe(store.counterBytes);
  }
  expect(memory.counterBytes).toBeGreaterThan(0);
  store.clear();
  expect([memory.counterBytes, memory.exemptBytes, memory.usedBytes]).toEqual([0, 0, 0]);
});
