/** The library's calls while the budget for unfinished calls is full. */
import { expect, onTestFinished, test, vi } from "vitest";
import { createTestCache } from "../testing.ts";
import { CallBudget, Mark } from "./node/call-budget.ts";

/** Fills the budget up to `mark`, or empties it. */
function fillTo(mark: Mark | 0): void {
  const spy = vi.spyOn(CallBudget.prototype, "isFull");
  spy.mockImplementation((asked = Mark.calls) => asked <= mark);
  onTestFinished(() => spy.mockRestore());
}

test("a refused write never takes effect, and the accepted ones keep their order", async () => {
  await using cache = await createTestCache({ compress: { aboveBytes: 10 } });
  const first = cache.set("key", "first".repeat(100));
  fillTo(Mark.calls);
  const refused = cache.set("key", "refused");
  const removal = cache.delete("key");
  await expect(refused).rejects.toMatchObject({ code: "OVERLOADED", outcome: "none" });
  expect(await Promise.all([first, removal])).toEqual([undefined, true]);
  fillTo(0);
  expect(await cache.get("key")).toBeUndefined();
});

test("a lock is released although new calls and reads are refused", async () => {
  await using cache = await createTestCache();
  await cache.withLock("job", () => fillTo(Mark.requests));
  fillTo(0);
  expect(await cache.lock("job", { ttl: 10 })).toBeDefined();
});

test("under overload, loads run their factory as in an outage, unless they ask for the error", async () => {
  await using cache = await createTestCache();
  const factory = vi.fn(async () => "loaded");
  fillTo(Mark.calls);
  const loads = Array.from({ length: 10 }, () => cache.getOrSet("key", factory));
  expect(await Promise.all(loads)).toEqual(Array(10).fill("loaded"));
  expect(factory).toHaveBeenCalledOnce();
  expect(await cache.getOrSet("outer", () => cache.getOrSet("inner", factory))).toBe("loaded");
  expect([...(await cache.getOrSetMany(["many"], async () => [["many", 1]]))]).toEqual([["many", 1]]);
  const strict = cache.getOrSet("key", factory, { whenUnavailable: "throw" });
  await expect(strict).rejects.toMatchObject({ code: "OVERLOADED" });
});
