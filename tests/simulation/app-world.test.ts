import { expect, test } from "vitest";
import { AppWorld } from "./simulator.ts";

test("applications never read a value that was changed, invalidated or cleared before the read began", async () => {
  for (let seed = 1; seed <= 4; seed++) expect(await new AppWorld(seed).run(), `seed ${seed}`).toEqual([]);
});
