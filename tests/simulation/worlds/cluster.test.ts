import { expect, test } from "vitest";
import { testSeeds } from "../../support/seed.ts";
import { casesOfTier } from "../../support/tier.ts";
import { disableDiagnostics, OperatorWorld, profiles, runScenario } from "../simulator.ts";

disableDiagnostics();

/** To run more seeds: `npm run sim -- --seeds 1000`. */
const seeds = (length: number): number[] => casesOfTier(testSeeds(length), 8);

test.each(seeds(40))("all faults combined: seed %i", async (seed) => {
  const report = await runScenario(seed);
  expect(report.violations).toEqual([]);
});

test.each(seeds(6))("with too little memory: seed %i", async (seed) => {
  const report = await runScenario(seed, { profile: profiles.lowMemory });
  expect(report.violations).toEqual([]);
});

test.each(seeds(6))("appends and atomic batches: seed %i", async (seed) => {
  const report = await runScenario(seed, { profile: profiles.atomicBatches });
  expect(report.violations).toEqual([]);
});

test.each(seeds(8))("with disks: seed %i", async (seed) => {
  const report = await runScenario(seed, { profile: profiles.disks });
  expect(report.violations).toEqual([]);
});

test.each(seeds(4))("with nodes on their own threads: seed %i", async (seed) => {
  const report = await runScenario(seed, { profile: profiles.threadsAndEverything });
  expect(report.violations).toEqual([]);
});

test("an atomic write shows none of its keys while a paused near cache still has an old value of one", async () => {
  expect((await runScenario(78, { profile: profiles.threads })).violations).toEqual([]);
});

test.each(seeds(40))("an operator destroys no last copy: seed %i", async (seed) => {
  expect(await new OperatorWorld(seed).run()).toEqual([]);
});

test("the same seed gives the same run", async () => {
  for (const profile of [profiles.everything, profiles.disks]) {
    const runs = [await runScenario(9, { profile }), await runScenario(9, { profile })];
    expect(runs[0]!.hash).toBe(runs[1]!.hash);
    expect(runs[0]!.lines).toEqual(runs[1]!.lines);
  }
});
