/** Checks that `docs/reference/redis.md` lists what is tested, with the tested versions. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { commandDefinitions } from "../../src/redis/commands/index.ts";

const textOf = (path: string): string => readFileSync(new URL(`../../${path}`, import.meta.url), "utf8");

test("docs/reference/redis.md lists each client and package at its installed version", () => {
  const { devDependencies } = JSON.parse(textOf("package.json")) as {
    devDependencies: Record<string, string>;
  };
  const rows = [...textOf("docs/reference/redis.md").matchAll(/^\| `([^`]+)` \| ([\d.]+) \| (.*) \|$/gm)];
  const wanted = rows.map(([, name]) => [name, devDependencies[name!]?.replace(/^npm:.*@/, "")]);
  expect(rows.map(([, name, version]) => [name, version])).toEqual(wanted);
  expect(rows.length).toBe(16);
  const beside = rows.flatMap(([, , , text]) => [...text!.matchAll(/`([^`]+)` (\d+\.\d+\.\d+)/g)]);
  expect(beside.map(([, name, version]) => [name, version])).toEqual(
    beside.map(([, name]) => [name, devDependencies[name!]]),
  );
  expect(beside.length).toBe(4);
});

test("docs/reference/redis.md lists every unsupported command of Redis 7.2", () => {
  const all = JSON.parse(textOf("tests/redis/commands-of-7.2.json")) as Record<string, readonly string[]>;
  const rows = Object.entries(all).flatMap(([group, names]) => {
    const missing = names.filter((name) => commandDefinitions[name]?.handle === undefined);
    const words = missing.map((name) => name.replace("|", " ").toUpperCase());
    return missing.length === 0 ? [] : [`| ${group} | ${words.join(", ")} |`];
  });
  const [, table = ""] =
    /^\| group \| missing \|\n\|---\|---\|\n((?:\|.*\n)+)/m.exec(textOf("docs/reference/redis.md")) ?? [];
  expect(table.trimEnd().split("\n")).toEqual(rows);
});
