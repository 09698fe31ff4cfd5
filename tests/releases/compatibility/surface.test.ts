import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { checkout } from "./dev-cluster.ts";
import { surfaceOf } from "./surface.ts";

const fixtures = new URL("fixtures/", import.meta.url);

test("no released export, command, flag, route, field, metric, log event or error code has disappeared", async () => {
  const present = new Set(await surfaceOf(checkout));
  for (const version of readdirSync(fixtures)) {
    const released = readFileSync(new URL(`${version}/surface.txt`, fixtures), "utf8")
      .trim()
      .split("\n");
    expect
      .soft(
        released.filter((line) => !present.has(line)),
        `missing since ${version}`,
      )
      .toEqual([]);
  }
});
