/** Keeps the manual's pages short, and its lists complete. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { files, menu, root, textOf } from "../../site/pages.ts";
import { unwatchedCauses } from "../../src/query-cache/refusals.ts";
import { installBlock } from "../support/recipes.ts";

test("the README has at most 8 KB", () => {
  expect(Buffer.byteLength(textOf("README.md"))).toBeLessThanOrEqual(8_000);
});

test.each(menu.Guides!)("%s has at most 10 KB, and begins with an example", (file) => {
  expect(Buffer.byteLength(textOf(file))).toBeLessThanOrEqual(10_000);
  expect(textOf(file).replace(installBlock, "").slice(0, 400)).toContain("\n```");
});

test.each([
  ["express-and-fastify", "express fastify"],
  ["nestjs", "@nestjs/cache-manager cache-manager keyv @nestjs/throttler"],
  ["nextjs", ""],
  ["nuxt", ""],
  ["fetch", "undici"],
  ["sessions", "express-session @fastify/cookie @fastify/session"],
  ["rate-limits", "express-rate-limit @fastify/rate-limit"],
  ["redis-clients", "ioredis"],
  ["queries", "pg"],
  ["query-results", "pg"],
  ["cache-hooks", "pg"],
])("the guide %s begins by installing the README's package and its own", (guide, packages) => {
  const ringcache = /^npm install (\S+)$/m.exec(textOf("README.md"))![1];
  const words = installBlock.exec(textOf(`docs/guides/${guide}.md`))?.[0].split(/\s+/);
  expect(words).toEqual(expect.arrayContaining(`${ringcache} ${packages}`.trim().split(" ")));
});

test("every command in the manual that starts a server says start, and names its coordination store", () => {
  const starts = files
    .filter((file) => file !== "CHANGELOG.md" && !menu.Contributing!.includes(file))
    .flatMap((file) => textOf(file).match(/(?<=^ *|npx |`)ringcache (start )?-(?!-help)[^`\n]*/gm) ?? []);
  expect(starts.length).toBeGreaterThan(10);
  expect(starts.filter((line) => !/^ringcache start .*--coordination /.test(line))).toEqual([]);
});

test("the troubleshooting page has a heading for each warning code, and for no other", () => {
  // In the command's source, `config/variables/` and `register/environment.ts`, such names are environment variables.
  const codes = readdirSync(join(root, "src"), { recursive: true, encoding: "utf8" })
    .filter(
      (path) => /(?<!\.test)\.ts$/.test(path) && !/^(cli|config.variables|register.environment)/.test(path),
    )
    .flatMap((path) => textOf(`src/${path}`).match(/(?<=")RINGCACHE_[A-Z_]+(?=")/g) ?? []);
  expect(textOf("docs/troubleshooting.md").match(/(?<=^### )RINGCACHE_\w+$/gm)).toEqual(
    [...new Set(codes)].sort(),
  );
});

/** The reasons in the first column of the table under "A query isn't cached". */
function documentedMissReasons(): string[] {
  const [section] = /(?<=^## A query isn't cached$).*?(?=^## )/ms.exec(textOf("docs/troubleshooting.md"))!;
  return [...section.matchAll(/^\| (`[^|]+)\|/gm)].flatMap(([, cell]) =>
    [...cell!.matchAll(/`([^`]+)`/g)].map(([, reason]) => reason!),
  );
}

test("the troubleshooting page explains every reason for which a table has no triggers", () => {
  const documented = documentedMissReasons();
  const missing = Object.values(unwatchedCauses).filter(
    (cause) => !documented.some((reason) => cause.startsWith(reason)),
  );
  expect(missing).toEqual([]);
});

test("the query cache still reports every reason that the troubleshooting page explains", () => {
  const source = readdirSync(join(root, "src/query-cache"), { recursive: true, encoding: "utf8" })
    .filter((path) => /(?<!\.test)\.ts$/.test(path))
    .map((path) => textOf(`src/query-cache/${path}`))
    .join();
  expect(documentedMissReasons().filter((reason) => !source.includes(reason))).toEqual([]);
});

test("each release in the changelog, except the first, begins with what the user must do", () => {
  const releases = textOf("CHANGELOG.md").split(/^## /m).slice(1, -1);
  expect(new Set(releases.map((text) => /^### (.*)/m.exec(text)?.[1]))).toEqual(
    new Set(["What you must do"]),
  );
});
