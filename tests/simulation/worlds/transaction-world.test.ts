import { expect, test } from "vitest";
import { testSeeds } from "../../support/seed.ts";
import { casesOfTier } from "../../support/tier.ts";
import { TransactionWorld } from "../simulator.ts";

const seeds = testSeeds(48);

test.each(casesOfTier(seeds, 8))(
  "commands across slots keep their isolation guarantee: seed %i",
  async (seed) => {
    expect(await new TransactionWorld(seed).run()).toEqual([]);
  },
);
