import { expect, test } from "vitest";
import { testSeeds } from "../../support/seed.ts";
import { StateWorld } from "../simulator.ts";

test("state follows its partition through moves, failing hooks and faults", async () => {
  for (const seed of testSeeds(18)) expect(await new StateWorld(seed).run(), `seed ${seed}`).toEqual([]);
});

test("a member that hands over a partition because its onOwn fails doesn't read the unloaded entries as missing", async () => {
  for (const seed of [72, 75]) expect(await new StateWorld(seed).run(), `seed ${seed}`).toEqual([]);
});
