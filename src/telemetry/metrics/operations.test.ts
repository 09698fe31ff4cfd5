import { expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { countOf } from "./histogram.ts";
import { Kind, OperationCounters, operationKinds, outcomes, Path, sampleShare, Via } from "./operations.ts";

const runtime = new ManualRuntime();

test("every operation kind has a metric label", () => {
  expect(operationKinds).toHaveLength(Object.keys(Kind).length + 1);
  expect(Object.values(Kind).map((kind) => operationKinds[kind])).toEqual([
    "get",
    "set",
    "delete",
    "has",
    "compare_and_set",
    "run",
  ]);
});

test("operations are counted by API, kind and outcome, with unlisted errors as other", () => {
  const counters = new OperationCounters(runtime);
  for (const via of Object.values(Via)) {
    for (const kind of Object.values(Kind)) {
      counters.answered(via, kind);
      counters.failed(via, kind, "OVERLOADED");
      counters.failed(via, kind, "INTERNAL");
    }
  }
  const places = counters.read().counts;
  for (const via of Object.values(Via)) {
    expect(places[via]![0]!.every((count) => count === 0)).toBe(true);
    for (const kind of Object.values(Kind)) {
      const counted = outcomes.filter((_, i) => places[via]![kind]![i] === 1);
      expect(counted).toEqual(["ok", "overloaded", "other"]);
    }
  }
});

test("local operations are timed at the sampling rate, at varying intervals", () => {
  const counters = new OperationCounters(runtime);
  const gaps: number[] = [];
  let last = -1;
  const operations = 320_000;
  for (let i = 0; i < operations; i++) {
    if (!counters.takesSample()) continue;
    counters.sampled(Via.http, runtime.monotonicMs());
    gaps.push(i - last);
    last = i;
  }
  expect(gaps.length / (operations / sampleShare)).toBeCloseTo(1, 1);
  expect(new Set(gaps).size).toBeGreaterThan(sampleShare);
  // Samples are weighted, so the histogram's count approximates the number of operations.
  expect(countOf(counters.read().latency[Via.http]![Path.local]!) / operations).toBeCloseTo(1, 1);
});
