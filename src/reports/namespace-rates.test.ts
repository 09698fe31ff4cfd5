import { expect, test } from "vitest";
import { NamespaceCounts } from "../telemetry/metrics/namespaces.ts";
import type { NamespaceReading } from "../telemetry/metrics/snapshot.ts";
import { NamespaceRates } from "./namespace-rates.ts";

const reading = (namespace: string, hits: number, misses: number): NamespaceReading => {
  return { ...new NamespaceCounts(namespace).reading(), hits, misses, loads: misses };
};

test("the most read namespaces are reported with their hit ratios until reads stop", () => {
  const rates = new NamespaceRates();
  const after = (seconds: number): NamespaceReading[] =>
    Array.from({ length: 20 }, (_, i) => reading(`n${i}`, 3 * i * seconds, i * seconds));
  for (let second = 1; second < 300; second++) rates.take(after(second), 1);
  const shown = rates.take(after(300), 1);
  expect(shown.map(({ namespace }) => namespace)).toEqual(
    [19, 18, 17, 16, 15, 14, 13, 12, 11, 10].map((i) => `n${i}`),
  );
  expect(shown[0]).toEqual({ namespace: "n19", reads_per_second: 76, hit_ratio: 0.75, loads_per_second: 19 });
  expect(rates.take(after(300), 15)[0]!.reads_per_second).toBe(38);
  expect(rates.take(after(300), 15)).toEqual([]);
  expect(rates.take(after(300), 600)).toEqual([]);
  expect(rates.usage()).toHaveLength(20);
});

test("a process younger than the window reports its true rate", () => {
  const rates = new NamespaceRates();
  rates.take([{ ...reading("users", 90, 10), nearHits: 50 }], 1);
  rates.take([{ ...reading("users", 180, 20), nearHits: 100 }], 1);
  expect(rates.usage()).toEqual([
    {
      namespace: "users",
      total: { reads: 200, hits: 180, near_hits: 100, stale: 0, misses: 20, loads: 20 },
      per_second: { reads: 100, hits: 90, near_hits: 50, stale: 0, misses: 10, loads: 10 },
    },
  ]);
});
