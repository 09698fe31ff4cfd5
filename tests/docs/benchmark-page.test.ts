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
