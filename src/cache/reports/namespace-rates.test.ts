import { expect, test } from "vitest";
import type { NamespaceReading } from "../../telemetry/metrics/namespaces.ts";
import { NamespaceRates } from "./namespace-rates.ts";

const reading = (namespace: string, hits: number, misses: number): NamespaceReading => {
  return { namespace, hits, misses, stale: 0, loads: misses, failedLoads: 0, unstored: 0, waits: 0 };
};

test("the namespaces that are read most, with what they find, until nobody reads them any more", () => {
  const rates = new NamespaceRates();
  const after = (seconds: number): NamespaceReading[] =>
    Array.from({ length: 20 }, (_, i) => reading(`n${i}`, 3 * i * seconds, i * seconds));
  for (let second = 1; second < 300; second++) rates.take(after(second), 1);
  const shown = rates.take(after(300), 1);
  expect(shown.map(({ namespace }) => namespace)).toEqual(
    [19, 18, 17, 16, 15, 14, 13, 12, 11, 10].map((i) => `n${i}`),
  );
  expect(shown[0]).toEqual({ namespace: "n19", reads_per_second: 76, hit_ratio: 0.75, loads_per_second: 19 });
  expect(rates.take(after(300), 30)[0]!.reads_per_second).toBeCloseTo(76 / Math.E, 0);
  expect(rates.take(after(300), 600)).toEqual([]);
});
