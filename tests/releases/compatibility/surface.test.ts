import { expect, test } from "vitest";
import { currentSurface } from "./surface.ts";

// Update the list with `npx vitest run surface -u`. A name that the manual has taught must not disappear.
test("the exports, commands, flags, routes, fields, metrics, log events and error codes are the listed ones", async () => {
  await expect(`${(await currentSurface()).join("\n")}\n`).toMatchFileSnapshot("surface.txt");
});
