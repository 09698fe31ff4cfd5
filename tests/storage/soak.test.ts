import { expect, test } from "vitest";
import { SoakWorld } from "./soak-world.ts";

const soakMs = 5_000;
const operationsMin = 100_000;

test("stores that share a memory match their models exactly after seconds of random operations", () => {
  const world = new SoakWorld(1);
  const endMs = performance.now() + soakMs;
  do world.run(5_000);
  while (performance.now() < endMs || world.counts.operations < operationsMin);
  world.audit();
  // Check that the run exercised eviction, expiry and moves.
  const { evicted, expired, moves } = world.counts;
  expect(Math.min(evicted, expired, moves)).toBeGreaterThan(0);
  world.end();
});
