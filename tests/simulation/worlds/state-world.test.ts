import { expect, test } from "vitest";
import { testSeeds } from "../../support/seed.ts";
import { StateWorld } from "../simulator.ts";

test("state follows its partition through moves, failing hooks and faults", async () => {
  for (const seed of testSeeds(18)) expect(await new StateWorld(seed).run(), `seed ${seed}`).toEqual([]);
});
