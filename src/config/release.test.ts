import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { thisRelease } from "./release.ts";

test("the advertised release matches the version in package.json", () => {
  const text = readFileSync(new URL("../../package.json", import.meta.url), "utf8");
  expect(thisRelease.release).toBe((JSON.parse(text) as { version: string }).version);
});
