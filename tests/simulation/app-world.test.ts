import { expect, test } from "vitest";
import { AppWorld } from "./simulator.ts";

test("applications are never told what was changed, ended or cleared before they asked", async () => {
  for (let seed = 1; seed <= 3; seed++) expect(await new AppWorld(seed).run(), `seed ${seed}`).toEqual([]);
});
