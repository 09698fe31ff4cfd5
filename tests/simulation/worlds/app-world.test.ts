import { expect, test } from "vitest";
import { testSeeds } from "../../support/seed.ts";
import { AppWorld } from "../simulator.ts";

test("applications never read a value that was changed, invalidated or cleared before the read began", async () => {
  for (const seed of testSeeds(4)) expect(await new AppWorld(seed).run(), `seed ${seed}`).toEqual([]);
});
