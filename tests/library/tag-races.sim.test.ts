import { expect, test } from "vitest";
import { tagRaces } from "../simulation/worlds/tag-races.ts";

test("an invalidated entry is gone everywhere, although a slow node had not seen its removal", async () => {
  for (let seed = 1; seed <= 20; seed++) expect(await tagRaces(seed), `seed ${seed}`).toEqual([]);
});
