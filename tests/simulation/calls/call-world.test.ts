import { expect, test } from "vitest";
import { testSeeds } from "../../support/seed.ts";
import { CallWorld } from "../simulator.ts";

test("every call of the library and its adapters ends by its deadline, with its own key's value", async () => {
  for (const seed of testSeeds(8)) expect(await new CallWorld(seed).run(), `seed ${seed}`).toEqual([]);
});
