/** Checks that the `features` benchmark has a case for everything public, or states why it has none. */
import { globSync } from "node:fs";
import { basename, join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, test } from "vitest";
import { root, textOf } from "../../site/pages.ts";
import { descriptions, entryDescriptions } from "../../src/http/openapi/operations.ts";
import { commandDefinitions } from "../../src/redis/commands/index.ts";
import { libraryMethods } from "../support/library-surface.ts";

interface Benchmark {
  readonly areas: readonly { readonly name: string; readonly cases: readonly { readonly name: string }[] }[];
  readonly untimed: Readonly<Record<string, readonly string[]>>;
}

const load = <T>(path: string): Promise<T> => import(pathToFileURL(join(root, path)).href);
const { areas, untimed } = await load<Benchmark>("bench/features/areas.mjs");
const caseNames = areas.flatMap(({ cases }) => cases.map(({ name }) => name));

/** For each public name, the words of which a case's name must contain one. */
type Surface = [name: string, words: string[]][];

function httpSurface(): Surface {
  const entries = Object.keys(entryDescriptions).map((method) => `${method} /entries`);
  return [...Object.keys(descriptions), ...entries].map((route) => [route, [route]]);
}

/** A family is a file that defines commands. */
async function redisSurface(): Promise<Surface> {
  const families: Surface = [];
  for (const file of globSync("src/redis/commands/*/*.ts", { cwd: root })) {
    const name = /^export const (\w+Commands)\b/m.exec(textOf(file))?.[1];
    if (name === undefined || name === "dataCommands") continue;
    const commands = Object.keys((await load<Record<string, object>>(file))[name]!);
    families.push([basename(file, ".ts"), commands.map((one) => one.replace("|", " ").toUpperCase())]);
  }
  expect(families.flatMap(([, commands]) => commands)).toHaveLength(Object.keys(commandDefinitions).length);
  return families;
}

function hasCase(word: string): boolean {
  const pattern = new RegExp(`(^| )${RegExp.escape(word)}($|[ ,;:?])`);
  return caseNames.some((name) => pattern.test(name));
}

test("every public method, HTTP route and family of Redis commands has a case, or a reason for having none", async () => {
  const surface = [
    ...libraryMethods().map((name): Surface[0] => [name, [name]]),
    ...httpSurface(),
    ...(await redisSurface()),
  ];
  const missing = surface.filter(([, words]) => !words.some(hasCase)).map(([name]) => name);
  const excused = Object.values(untimed).flatMap((lines) => lines.flatMap((line) => line.split(" ")));
  expect(surface.map(([name]) => name)).toEqual(expect.arrayContaining(["Cache.get", "/get", "hashes"]));
  expect([...new Set(missing)].sort()).toEqual(excused.sort());
});

test("the cases of the features benchmark have distinct names", () => {
  expect([...new Set(caseNames)]).toEqual(caseNames);
});
