import { expect, test } from "vitest";
import { systemRuntime } from "../../base/runtime.ts";
import { CallBudget, Mark, Weight } from "./call-budget.ts";

const mebibyte = 1024 * 1024;

/** A budget that `fill` takes up to its mark for new calls. */
function budgetOf(limits = { heapBytes: 16 * mebibyte, memoryBytes: 64 * mebibyte }): CallBudget {
  return new CallBudget(systemRuntime, () => limits);
}

function fill(budget: CallBudget): () => void {
  budget.take(16 * mebibyte);
  return () => budget.release(16 * mebibyte);
}

test("a full budget refuses a call without starting it, and admits calls again once others have ended", async () => {
  const budget = budgetOf();
  const release = fill(budget);
  const refused = budget.run(() => expect.unreachable());
  await expect(refused).rejects.toMatchObject({ code: "OVERLOADED", outcome: "none" });
  expect(await budget.run(async () => "removed", Weight.call, Mark.reserve)).toBe("removed");
  release();
  expect(await budget.run(async () => "stored")).toBe("stored");
});

test("keys and values count against the memory, but not against the heap", () => {
  const budget = budgetOf();
  budget.take(0, 31 * mebibyte);
  expect(budget.isFull()).toBe(false);
  budget.take(0, mebibyte);
  expect(budget.isFull()).toBe(true);
});

test("a failed call frees its share", async () => {
  const budget = budgetOf();
  const failing = budget.run(() => Promise.reject(new Error("failed")), 16 * mebibyte);
  expect(budget.isFull()).toBe(true);
  await expect(failing).rejects.toThrow("failed");
  expect(budget.isFull()).toBe(false);
});

test("each burst measures the free memory again", () => {
  const limits = { heapBytes: 16 * mebibyte, memoryBytes: 64 * mebibyte };
  const budget = new CallBudget(systemRuntime, () => ({ ...limits }));
  const release = fill(budget);
  expect(budget.isFull()).toBe(true);
  limits.heapBytes *= 2;
  expect(budget.isFull()).toBe(true);
  release();
  fill(budget);
  expect(budget.isFull()).toBe(false);
});

test("all loads run while other calls fill the budget, but only a few at a time", async () => {
  const budget = budgetOf();
  fill(budget);
  let running = 0;
  let runningMax = 0;
  const load = async (): Promise<void> => {
    runningMax = Math.max(runningMax, ++running);
    await new Promise((resolve) => setTimeout(resolve, 5));
    running--;
  };
  await Promise.all(Array.from({ length: 5_000 }, () => budget.runLoad(load, Weight.load, true)));
  expect(runningMax * Weight.load).toBeLessThanOrEqual((Mark.reserve - 1) * 16 * mebibyte);
});
