import { expect, test } from "vitest";
import { testSeeds } from "../../support/seed.ts";
import { BackedWorld } from "../simulator.ts";

test("every acknowledged write of a backed cache reaches the database, and no read returns an older value", async () => {
  for (const seed of testSeeds(12)) expect(await new BackedWorld(seed).run(), `seed ${seed}`).toEqual([]);
});
