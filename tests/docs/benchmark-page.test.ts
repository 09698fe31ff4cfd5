/** Keeps the published figures equal to `bench/results.json`. Regenerate them with `npx vitest run benchmark-page -u`. */
import { join } from "node:path";
import { expect, test } from "vitest";
import { files, root, textOf } from "../../site/pages.ts";
import { chart } from "./benchmark-chart.ts";
import { blocks } from "./benchmark-tables.ts";

const block = /(?<=^<!-- results: ([\w ]+) -->\n).*?(?=^<!-- end -->)/gms;
const namesIn = (file: string) => [...textOf(file).matchAll(block)].map(([, name]) => name);

test("each table of results appears once in the manual", () => {
  expect(files.flatMap(namesIn).sort()).toEqual(Object.keys(blocks).sort());
});

test.each(files.filter((file) => namesIn(file).length > 0))("%s shows the stored results", async (file) => {
  const page = textOf(file).replace(block, (_, name) => `\n${blocks[name]}\n\n`);
  await expect(page).toMatchFileSnapshot(join(root, file));
});

test("the chart shows the stored results", async () => {
  await expect(chart()).toMatchFileSnapshot(join(root, "docs/images/web-requests.svg"));
});

/** The cells of each table row of a page. */
const rowsOf = (file: string): string[][] =>
  [...textOf(file).matchAll(/^\|(.*)\|$/gm)].map(([, row]) => row!.split("|").map((cell) => cell.trim()));
const numberIn = (text: string): number => Number.parseFloat(text.replaceAll(",", ""));
const benchmarks = "docs/explanation/benchmarks.md";

test("every published ratio is the quotient of the figures beside it, and is above 1 if ringcache is better", () => {
  const figures =
    /([\d.,]+)([^\d|/(]*) [|/] ([\d.,]+)([^\d|(]*)(?: \| | \()([\d.,]+)(?:\)| \|$| \| [\d.]+ \/)/gm;
  const all = [...textOf(benchmarks).split("## Memory and hit ratio")[0]!.matchAll(figures)];
  expect(all.length).toBeGreaterThan(100);
  const wrong = all.filter(([, ours, , theirs, unit, ratio]) => {
    const quotient = numberIn(ours!) / numberIn(theirs!);
    const expected = /[mµ]s|MB/.test(unit!) ? 1 / quotient : quotient;
    return Math.abs(numberIn(ratio!) - expected) > Math.max(0.0051, expected / 19);
  });
  expect(wrong.map(([text]) => text)).toEqual([]);
});

test("the README repeats the ratios of the benchmarks page, including its worst row", () => {
  const ratios = rowsOf(benchmarks).map(([label, ...cells]) => [
    label,
    ...cells.slice(0, 4).map((cell) => /\((.*)\)/.exec(cell)?.[1] ?? cell),
  ]);
  const headline = rowsOf("README.md").filter((row) => row.length === 5 && /^\d/.test(row[1]!));
  expect(ratios).toEqual(expect.arrayContaining(headline));
  expect(headline.map(([label]) => label)).toContain("A crowd of 10,000 users");
});
