/** Keeps the manual's pages short, and its lists complete. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { menu, root, textOf } from "../../site/pages.ts";

test("the README has at most 8 KB", () => {
  expect(Buffer.byteLength(textOf("README.md"))).toBeLessThanOrEqual(8_000);
});

test.each(menu.Guides!)("%s has at most 10 KB, and begins with an example", (file) => {
  expect(Buffer.byteLength(textOf(file))).toBeLessThanOrEqual(10_000);
  expect(textOf(file).slice(0, 400)).toContain("\n```");
});

test("the troubleshooting page has a heading for each warning code, and for no other", () => {
  // In the command's source and in `register/environment.ts`, such names are environment variables.
  const codes = readdirSync(join(root, "src"), { recursive: true, encoding: "utf8" })
    .filter((path) => /(?<!\.test)\.ts$/.test(path) && !/^(cli|register.environment)/.test(path))
    .flatMap((path) => textOf(`src/${path}`).match(/(?<=")RINGCACHE_[A-Z_]+(?=")/g) ?? []);
  expect(textOf("docs/troubleshooting.md").match(/(?<=^### )RINGCACHE_\w+$/gm)).toEqual(
    [...new Set(codes)].sort(),
  );
});

test("each release in the changelog, except the first, begins with what the user must do", () => {
  const releases = textOf("CHANGELOG.md").split(/^## /m).slice(1, -1);
  expect(new Set(releases.map((text) => /^### (.*)/m.exec(text)?.[1]))).toEqual(
    new Set(["What you must do"]),
  );
});
