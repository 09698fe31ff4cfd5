import { expect, test } from "vitest";
import { testSeeds } from "../../support/seed.ts";
import { OrderWorld } from "../simulator.ts";

test("invalidations keep their order with the caller's other operations through faults and moves", async () => {
  for (const seed of testSeeds(10)) expect(await new OrderWorld(seed).run(), `seed ${seed}`).toEqual([]);
});
