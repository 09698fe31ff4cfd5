import { spawnSync } from "node:child_process";
import { cpSync, rmSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { runInNewContext } from "node:vm";
import { expect, onTestFinished, test } from "vitest";
import { applyEdits, mutatedSources } from "./edits.mjs";

const root = fileURLToPath(new URL("../../..", import.meta.url));
const source =
  "function f(x) { if (x > 0) x += 1; else x = 0; return x + 2 * x; } function g(x) { return 2 * x; }";

test("an edit changes the result only while its mutant is active, also inside another edit", () => {
  const edited = applyEdits(source, [
    { name: "expression", file: "f.ts", within: "f", code: "2*x", becomes: "$& + 100" },
    { name: "outer", file: "f.ts", code: "x + 2 * x", becomes: "x" },
    { name: "statement", file: "f.ts", code: "x += 1;", becomes: "" },
    { name: "body", file: "f.ts", within: "f", becomes: "x = 9; $&" },
  ]);
  const resultWith = (name?: string) => runInNewContext(`${edited} f(1)`, { activeMutant: { name } });
  expect([undefined, "expression", "outer", "statement", "body"].map(resultWith)).toEqual([6, 106, 2, 3, 30]);
});

test.each([
  ["3 * x", 0],
  ["x + 2", 0],
  ["2 * x", 2],
])("an edit of %s fails the build, because it matches %i whole expressions", (code, count) => {
  expect(() => applyEdits(source, [{ name: "bug", file: "f.ts", code, becomes: "0" }])).toThrow(
    `The mutant bug must match \`${code}\` in src/f.ts once, not ${count} times.`,
  );
});

// A mutant that threw because of an outdated name would count as found.
test("every edit matches the sources once, and uses only names and signatures that exist", () => {
  const folder = join(root, ".artefacts", "mutated");
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  for (const name of ["src", "tsconfig.json"])
    cpSync(join(root, name), join(folder, name), { recursive: true });
  for (const [path, text] of mutatedSources()) writeFileSync(join(folder, relative(root, path)), text);
  writeFileSync(join(folder, "src/control.ts"), "export const value = outdatedName;");
  const args = [join(root, "node_modules/typescript/bin/tsc"), "--noEmit", "--rootDir", root];
  const { stdout } = spawnSync(process.execPath, args, { cwd: folder, encoding: "utf8" });
  // Other errors are expected, because the added branches prevent type narrowing.
  const errors = stdout.match(/^.*(Cannot find name|does not exist|Expected [\d-]+ arguments).*$/gm);
  expect(errors).toEqual([expect.stringContaining("outdatedName")]);
});
