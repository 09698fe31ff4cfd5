/**
 * Runs in its own process, because fake timers would also count timers that other test files have left
 * running.
 */
import { expect, onTestFinished, test, vi } from "vitest";
import { createTestCache } from "../../src/testing.ts";

test("a test cache works under fake timers", async () => {
  vi.useFakeTimers({
    toFake: ["setTimeout", "setImmediate", "setInterval", "queueMicrotask", "Date", "performance"],
  });
  onTestFinished(() => void vi.useRealTimers());
  const cache = await createTestCache<number>();
  expect(await cache.getOrSet("a", () => 1, { ttl: "1m" })).toBe(1);
  cache.advance("1m");
  expect([...(await cache.getOrSetMany(["a"], () => [["a", 2]]))]).toEqual([["a", 2]]);
  expect(vi.getTimerCount()).toBe(0);
  await cache.close();
});
