import { expect, test } from "vitest";
import { RecentMap } from "./recent-map.ts";

test("a recent map keeps the entries that were used last, and at most twice its size", () => {
  const map = new RecentMap<number>(3);
  map.set("read", -1);
  for (let i = 0; i < 20; i++) {
    map.set(`key ${i}`, i);
    expect(map.get("read")).toBe(-1);
    if (i > 0) expect(map.values()).toContain(i - 1);
    expect(map.values().length).toBeLessThanOrEqual(6);
  }
  expect(map.get("key 0")).toBeUndefined();
});

test("a recent map lists and deletes its older entries as well as its newer ones", () => {
  const map = new RecentMap<true, number>(2);
  for (const key of [1, 2, 3, 4]) map.set(key, true);
  map.delete(1);
  map.delete(4);
  expect(map.entries().map(([key]) => key)).toEqual([3, 2]);
  expect([1, 2, 3, 4].filter((key) => map.has(key))).toEqual([2, 3]);
});
