import { expect, test } from "vitest";
import { systemRuntime } from "../../base/runtime.ts";
import { Budget } from "./budget.ts";

/** The share of 100,000 calls that hit, if each run of `callsPerWrite` calls needs a catch-up of 1 ms, and perhaps a signal. */
function hitShare(statementMs: number, callsPerWrite: number, isSignalled = true): number {
  let [nowMs, hits, isCurrent] = [0, 0, false];
  const budget = new Budget({ ...systemRuntime, monotonicMs: () => nowMs });
  for (let call = 0; call < 100_000; call++, nowMs += statementMs) {
    if (call % callsPerWrite === 0) isCurrent = false;
    if (!isCurrent && isSignalled) budget.recordSignal();
    if (!isCurrent && budget.allows(statementMs)) [isCurrent] = [true, budget.spend("rows", 1)];
    if (!isCurrent) continue;
    budget.recordHit(statementMs);
    hits++;
  }
  return hits / 100_000;
}

test("extra work is done only where hits repay it", () => {
  expect(hitShare(0.2, 1)).toBeLessThan(0.01);
  expect(hitShare(0.2, 40)).toBe(1);
  expect(hitShare(10, 1)).toBe(1);
});

test("a catch-up is charged for a signal only if one has caused it", () => {
  expect(hitShare(0.2, 16, false)).toBe(1);
  expect(hitShare(0.2, 16, true)).toBeLessThan(0.5);
});
