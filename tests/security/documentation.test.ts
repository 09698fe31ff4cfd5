/** Checks that docs/contributing/testing.md links to existing tests for each network interface. */
import { existsSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";

const page = new URL("README.md", import.meta.url);

test("each cell of the security matrix links to an existing test, or says why there is none", () => {
  const rows = readFileSync(page, "utf8")
    .split("\n")
    .filter((line) => /^\| (HTTP|dashboard|Redis|other nodes|to NATS)\b/.test(line));
  expect(rows).toHaveLength(5);
  const without: string[] = [];
  for (const row of rows) {
    const [api, ...cells] = row
      .split("|")
      .map((cell) => cell.trim())
      .filter((cell) => cell !== "");
    expect(cells).toHaveLength(5);
    for (const cell of cells) {
      const links = [...cell.matchAll(/\]\(([^)]+)\)/g)].map(([, path]) => path!);
      if (links.length === 0) without.push(`${api}: ${cell}`);
      for (const path of links) {
        expect(path).toMatch(/\.test\.ts$/);
        expect([path, existsSync(new URL(path, page))]).toEqual([path, true]);
      }
    }
  }
  expect(without).toEqual([
    "dashboard: as HTTP",
    "other nodes: a node may do everything",
    "to NATS: NATS's own",
  ]);
});
