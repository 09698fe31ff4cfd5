import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { checkout } from "./dev-cluster.ts";
import { listedNames, releasedNamesFile } from "./listed-names.ts";
import { currentSurface } from "./surface.ts";

// Update the list with `npx vitest run surface -u`.
test("the exports, commands, flags, routes, fields, metrics, log events and error codes are the listed ones", async () => {
  await expect(`${(await currentSurface()).join("\n")}\n`).toMatchFileSnapshot("surface.txt");
});

/** Each of these needs an upgrade step in the changelog. */
const removedNames: string[] = [];

test("the lists still have every public name of the last release", () => {
  const current = new Set(listedNames(checkout));
  const released = readFileSync(releasedNamesFile, "utf8").trimEnd().split("\n");
  expect(released.filter((name) => !current.has(name))).toEqual(removedNames);
});
