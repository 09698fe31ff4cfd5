/** Checks that the `features` benchmark has a case for everything public, or states why it has none. */
import { globSync } from "node:fs";
import { basename, join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, test } from "vitest";
import { root, textOf } from "../../site/pages.ts";
import { descriptions, entryDescriptions } from "../../src/http/openapi/operations.ts";
import { commandDefinitions } from "../../src/redis/commands/index.ts";

interface Benchmark {
  readonly areas: readonly { readonly name: string; readonly cases: readonly { readonly name: string }[] }[];
  readonly untimed: Readonly<Record<string, readonly string[]>>;
}

const load = <T>(path: string): Promise<T> => import(pathToFileURL(join(root, path)).href);
const { areas, untimed } = await load<Benchmark>("bench/features/areas.mjs");
const caseNames = areas.flatMap(({ cases }) => cases.map(({ name }) => name));

/** For each public name, the words of which a case's name must contain one. */
type Surface = [name: string, words: string[]][];

/** The exported functions, and the methods of exported classes and interfaces, except those that users implement. */
function librarySurface(): Surface {
  const declarations = globSync("dist/**/*.d.cts", { cwd: root }).map(textOf).join("\n");
  const names = textOf("tests/package/public-api.txt")
    .split("\n")
    .filter((line) => /^\w/.test(line) && !/^(\w+(Options|Context)|Serializer|TablePool):/.test(line))
    .flatMap((line) => {
      const [name = "", ...members] = line.split(/:? /);
      if (name === "default" || new RegExp(`declare function ${name}[(<]`).test(declarations)) return [name];
      const bodies = declarations.match(new RegExp(`(class|interface) ${name}\\b.*?^}`, "gms"))?.join() ?? "";
      const methods = members.filter((member) => new RegExp(`^\\t${member}\\??[(<]`, "m").test(bodies));
      return methods.map((method) => `${name}.${method}`);
    });
  return names.map((name) => [name, [name]]);
}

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
  const surface = [...librarySurface(), ...httpSurface(), ...(await redisSurface())];
  const missing = surface.filter(([, words]) => !words.some(hasCase)).map(([name]) => name);
  const excused = Object.values(untimed).flatMap((lines) => lines.flatMap((line) => line.split(" ")));
  expect(surface.map(([name]) => name)).toEqual(expect.arrayContaining(["Cache.get", "/get", "hashes"]));
  expect([...new Set(missing)].sort()).toEqual(excused.sort());
});

test("the cases of the features benchmark have distinct names", () => {
  expect([...new Set(caseNames)]).toEqual(caseNames);
});
