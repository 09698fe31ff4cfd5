import { expect, test } from "vitest";
import { Span } from "../../storage/span.ts";
import { HotKeys } from "./hot-keys.ts";

/** Samples an operation in the same way as a partition. */
function use(hotKeys: HotKeys, key: string): void {
  if (--hotKeys.left === 0) hotKeys.add(new Span().of(Buffer.from(key)));
}

test("hot keys and their rates are found among many cold keys, and decay once requests stop", () => {
  const hotKeys = new HotKeys(0);
  const [hot, warm] = ["hot", `warm:${"x".repeat(200)}`];
  for (let second = 1; second <= 60; second++) {
    for (let i = 0; i < 10_000; i++) {
      use(hotKeys, i % 10 === 0 ? hot : i % 20 === 1 ? warm : `cold:${(second * 7_919 + i * 104_729) % 1e6}`);
    }
    hotKeys.read(second * 1_000);
  }
  const found = hotKeys.read(60_001);
  expect(found.map(({ key }) => key)).toEqual([hot, `${warm.slice(0, 128)}…`]);
  const [first, second] = found.map(({ operationsPerSecond }) => operationsPerSecond);
  expect(first).toBeGreaterThan(700);
  expect(first).toBeLessThan(1_300);
  expect(second).toBeGreaterThan(300);
  expect(second).toBeLessThan(700);
  expect(hotKeys.read(400_000)).toEqual([]);
});

test("hot-key rates are accurate right after startup", () => {
  const hotKeys = new HotKeys(0);
  for (let i = 0; i < 20_000; i++) use(hotKeys, "only");
  const [only] = hotKeys.read(1_000);
  expect(only!.operationsPerSecond).toBeGreaterThan(15_000);
  expect(only!.operationsPerSecond).toBeLessThan(25_000);
});
