import { expect, test } from "vitest";
import { clusterHitRatios, hitRatio } from "./hit-ratio.ts";

test("a hit ratio is rounded to neither 0 nor 1", () => {
  const ratios = [0, 1, 500_000, 999_999, 1_000_000].map((hits) => hitRatio(hits, 1_000_000));
  expect([...ratios, hitRatio(0, 0)]).toEqual([0, 0.000_1, 0.5, 0.999_9, 1, null]);
});

test("the history of the cluster's hit ratio weights processes of different ages", () => {
  expect(
    clusterHitRatios([
      { hit_ratio: [null, 1, 1], reads_per_second: [0, 5, 19] },
      { hit_ratio: [0], reads_per_second: [1] },
    ]),
  ).toEqual([null, 1, 0.95]);
});
