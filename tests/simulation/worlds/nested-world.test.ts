import { expect, test } from "vitest";
import { testSeeds } from "../../support/seed.ts";
import { NestedWorld } from "../simulator.ts";

test("no nested load keeps a value that was removed together with its own entry", async () => {
  for (const seed of testSeeds(6)) expect(await new NestedWorld(seed).run(), `seed ${seed}`).toEqual([]);
});
