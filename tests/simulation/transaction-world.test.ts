import { expect, test } from "vitest";
import { casesOfTier } from "../support/tier.ts";
import { TransactionWorld } from "./simulator.ts";

const seeds = Array.from({ length: 48 }, (_, i) => i + 1);

test.each(casesOfTier(seeds, 8))(
  "commands across slots keep their isolation guarantee: seed %i",
  async (seed) => {
    expect(await new TransactionWorld(seed).run()).toEqual([]);
  },
);
