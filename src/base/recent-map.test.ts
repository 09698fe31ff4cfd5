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
