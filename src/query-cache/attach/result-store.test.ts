import { expect, test } from "vitest";
import { ResultStore } from "./result-store.ts";

const value = { sizeBytes: 1_000 };
const keys = (prefix: string, length: number) => Array.from({ length }, (_, i) => prefix + i);

test("a scan doesn't evict the entries in use, even one that has been replaced", () => {
  const store = new ResultStore(100_000);
  const used = keys("used", 60);
  for (const key of used) store.set(key, value, true);
  store.set("used0", value, false);
  for (const key of keys("scanned", 10_000)) {
    store.set(key, value, false);
    expect(store.sizeBytes).toBeLessThanOrEqual(100_000);
  }
  expect(used.filter((key) => store.get(key) === undefined)).toEqual([]);
  expect(store.get("scanned9999")).toBe(value);
});

test("new entries get room when the store is full of used ones, and the least recently used go first", () => {
  const store = new ResultStore(100_000);
  for (const key of keys("old", 1_000)) for (const each of [key, "hot"]) store.set(each, value, true);
  const fresh = keys("new", 15);
  for (const key of fresh) store.set(key, value, false);
  expect([...fresh, "hot", "old999", "old900"].filter((key) => !store.get(key))).toEqual(["old900"]);
  store.clear();
  expect([store.size, store.sizeBytes]).toEqual([0, 0]);
});
