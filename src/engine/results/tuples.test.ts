import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { expect, onTestFinished, test } from "vitest";

const here = import.meta.dirname;
const root = resolve(here, "../../..");

/** Compiles each source as if it stood in this folder, and returns the names of those that have errors. */
function failing(sources: Record<string, string>): string[] {
  const folder = mkdtempSync(join(tmpdir(), "ringcache-tuples-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const [name, text] of Object.entries(sources)) {
    const moved = text.replace(
      /from "(\.[^"]+)"/g,
      (_, path) => `from ${JSON.stringify(resolve(here, path))}`,
    );
    writeFileSync(join(folder, `${name}.mts`), moved);
  }
  const compilerOptions = {
    noEmit: true,
    allowImportingTsExtensions: true,
    rewriteRelativeImportExtensions: false,
    rootDir: resolve("/"),
    typeRoots: [join(root, "node_modules", "@types")],
  };
  const config = { extends: join(root, "tsconfig.json"), compilerOptions, include: ["*.mts"] };
  writeFileSync(join(folder, "tsconfig.json"), JSON.stringify(config));
  const tsc = join(root, "node_modules", "typescript", "bin", "tsc");
  const { stdout } = spawnSync(process.execPath, [tsc, "-p", folder], { encoding: "utf8" });
  const files = [...stdout.matchAll(/^(\S+)\(\d+,\d+\): error/gm)].map(([, path]) => basename(path!, ".mts"));
  return [...new Set(files)].sort();
}

test("swapping any two neighbouring fields of a result fails the type check", () => {
  const unchanged = readFileSync(join(here, "tuples.ts"), "utf8");
  const swaps = [...unchanged.matchAll(/(?=(f\.\w+)(,\s+)(f\.\w+))\b/g)].map(
    ({ 1: a, 2: comma, 3: b, index }) => {
      const swapped =
        unchanged.slice(0, index) + unchanged.slice(index).replace(a! + comma + b, b! + comma + a);
      return [`swap-${index}`, swapped] as const;
    },
  );
  expect(swaps.length).toBeGreaterThan(40);
  expect(failing({ unchanged, ...Object.fromEntries(swaps) })).toEqual(swaps.map(([name]) => name).sort());
});

test("a result can be read only by field name, and only as the result of its own operation", () => {
  const using = (expression: string): string => `
    import type { ResultsOf } from "../keyspace/operation.ts";
    import { Code, ofKey } from "../keyspace/operation.ts";
    import { succeeded } from "./result.ts";
    import * as tuples from "./tuples.ts";
    const parts = [ofKey(Code.inspect, Buffer.of(1)), ofKey(Code.entry, Buffer.of(1))] as const;
    declare const results: ResultsOf<typeof parts>;
    export const all = [tuples, succeeded];
    export const ttlMs: number = ${expression};`;
  const sources = {
    byName: using("tuples.entryTuple.decode(succeeded(results[1])!).ttlMs"),
    byPosition: using("succeeded(results[1])![1]!"),
    otherPart: using("tuples.entryTuple.decode(succeeded(results[0])!).ttlMs"),
    uncheckedFailure: using("tuples.entryTuple.decode(results[1]!).ttlMs"),
  };
  expect(failing(sources)).toEqual(["byPosition", "otherPart", "uncheckedFailure"]);
});
