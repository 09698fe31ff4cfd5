import * as fc from "fast-check";
import { expect, test } from "vitest";
import { withoutComments } from "./comments.ts";
import { loadParser } from "./parser.ts";

const parse = await loadParser();
const treeOf = (sql: string) =>
  JSON.stringify(parse(sql), (name, value) =>
    /location|^stmt_len|_start$|_end$/.test(name) ? undefined : value,
  );

test("removing comments changes neither the syntax tree nor whether there is one", async () => {
  const fragments = fc.constantFrom(
    ...["'a'", "E'\\''", "e'a'", "'\\'", "'", "''", '"', '"a"', "$$", "$t$", "$1", "a", "e", "1", "U&", "\\"],
    ...[
      "/*",
      "*/",
      "/* c */",
      "/*'*/",
      "/*+ h */",
      "--",
      "-- c\n",
      "--'\r",
      " ",
      "\n",
      "\u00a0",
      ",",
      "-",
      "*",
      "/",
    ],
  );
  let shortened = 0;
  const property = fc.property(fc.array(fragments, { maxLength: 7 }), (list) => {
    const sql = `SELECT ${list.join("")}`;
    const [stripped, tree] = [withoutComments(sql), treeOf(sql)];
    if (stripped !== sql && tree !== undefined) shortened++;
    return treeOf(stripped) === tree;
  });
  await fc.assert(property, { numRuns: 10_000 });
  expect(shortened).toBeGreaterThan(500);
});
