import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import {
  changedPaths,
  isTestFile,
  mappedSuites,
  projectPaths,
  touchedFiles,
} from "../../scripts/test/changes.mjs";
import { readCosts } from "../../scripts/test/costs.mjs";
import { isInSuite, suitesByPath } from "../../scripts/test/map.mjs";
import { portableSuites } from "../../scripts/test/portable.mjs";
import {
  coreFiles,
  slicedFiles,
  sliceOfCommit,
  sliceSecondsMax,
  slicesOf,
} from "../../scripts/test/slices.mjs";
import {
  extendedStages,
  filesOf,
  fullStages,
  listTestFiles,
  quickStages,
} from "../../scripts/test/tiers.mjs";

const [all, paths, costs] = [listTestFiles(), projectPaths(), readCosts()];
const full = filesOf(fullStages, all);

test("every test file belongs to a tier", () => {
  const stages = [...fullStages, ...extendedStages];
  expect(filesOf(stages, all)).toEqual(paths.filter(isTestFile).sort());
  expect(all.filter(({ project }) => !stages.some(({ projects }) => projects.includes(project)))).toEqual([]);
});

test("no test that observes process warnings shares its process with other files", () => {
  const observers = all.filter(
    ({ file, project }) =>
      project === "unit" && /emitWarning|process\.on(ce)?\("warning"/.test(readFileSync(file, "utf8")),
  );
  expect(observers, "add them to `warningObservers` in vitest.config.ts").toEqual([]);
});

test("the quick tier, the core and the slices make up the full tier", () => {
  const sliced = slicesOf(slicedFiles(all), costs).flatMap(({ files }) => files);
  expect([...new Set([...filesOf(quickStages, all), ...coreFiles, ...sliced])].sort()).toEqual(full);
});

test("every sliced file has a recorded cost that fits in a slice", () => {
  const missing = slicedFiles(all).filter((file) => costs[file] === undefined);
  expect(missing, `run: npm run test:full -- --record ${missing.join(" ")}`).toEqual([]);
  expect(
    slicedFiles(all).filter((file) => costs[file]! > sliceSecondsMax),
    "split these files",
  ).toEqual([]);
});

test("any number of files makes balanced slices within the budget, whatever their order", async () => {
  const lists = fc.array(fc.integer({ min: 1, max: sliceSecondsMax }), {
    minLength: 1,
    maxLength: 60,
    size: "max",
  });
  await fc.assert(
    fc.property(lists, (seconds) => {
      const given = Object.fromEntries(seconds.entries());
      const files = Object.keys(given).sort();
      const slices = slicesOf(files, given);
      const sums = slices.map((slice) => slice.files.reduce((sum, file) => sum + given[file]!, 0));
      expect(slices.flatMap((slice) => slice.files).sort()).toEqual(files);
      expect(Math.max(...sums)).toBeLessThanOrEqual(sliceSecondsMax);
      expect(Math.max(...sums) - Math.min(...sums)).toBeLessThanOrEqual(Math.max(...seconds));
      expect(slicesOf(files.toReversed(), given)).toEqual(slices);
    }),
  );
});

test("commits select every slice", () => {
  const commits = ["fffffffc", "fffffffd", "fffffffe", "ffffffff"].map((start) => start.padEnd(40, "a"));
  expect(commits.map((commit) => sliceOfCommit(commit, 3))).toEqual([1, 2, 3, 1]);
});

test("the map of changes covers every path, and names only existing paths and suites", () => {
  const unmatched = (prefixes: string[], among: string[]) =>
    prefixes.filter((prefix) => !among.some((path) => path.startsWith(prefix)));
  // Scratch files outside `src` don't count.
  const tracked = new Set(execFileSync("git", ["ls-files"], { encoding: "utf8" }).split("\n"));
  const mapped = paths.filter(
    (path) => path.startsWith("src/") || (tracked.has(path) && !path.startsWith("tests/")),
  );
  expect(mapped.filter((path) => !isTestFile(path) && mappedSuites(path) === undefined)).toEqual([]);
  expect(unmatched(Object.keys(suitesByPath), paths)).toEqual([]);
  const suites = [...Object.values(suitesByPath).flat(), ...portableSuites];
  expect(suites.filter((suite) => !full.some((file) => isInSuite(file, suite)))).toEqual([]);
});

test.each([
  [
    "src/coordination/postgres/new.ts",
    "tests/coordination/postgres/postgres.chaos.ts",
    "tests/coordination/folder/folder.chaos.ts",
  ],
  [
    "src/coordination/postgres/new.ts",
    "tests/coordination/postgres/contract.test.ts",
    "tests/redis/scripting/lua.test.ts",
  ],
  ["src/ring/ring.ts", "tests/persistence/disk.chaos.ts", "tests/persistence/backup.test.ts"],
  ["src/ring/ring.test.ts", "src/ring/ring.test.ts", "src/ring/join.test.ts"],
  ["tests/support/shared-child.mjs", "tests/releases/pool.upgrade.ts", "tests/redis/scripting/lua.test.ts"],
  [
    "tests/releases/compatibility/fixtures/0.5.0/backup",
    "tests/releases/compatibility/stored-files.test.ts",
    "tests/cli/dev.test.ts",
  ],
])("a change of %s runs %s, but not %s", (path, touched, untouched) => {
  expect(touchedFiles([path], [touched, untouched])).toEqual([touched]);
});

test("a path that the map lacks runs everything", () => {
  expect(touchedFiles(["src/unknown/file.ts"], full)).toEqual(full);
});

test("a change includes commits, renames, edits and new files, but not later commits of the base", () => {
  const cwd = mkdtempSync(join(tmpdir(), "ringcache-git-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const env = { PATH: process.env.PATH };
  const git = (...args: string[]) =>
    execFileSync("git", ["-c", "user.name=test", "-c", "user.email=test@example.com", ...args], {
      cwd,
      env,
      stdio: "pipe",
    });
  const commit = (...names: string[]) => {
    for (const name of names) writeFileSync(join(cwd, name), name);
    git("add", ".");
    git("commit", "-m", "Change");
  };
  git("init", "-b", "base");
  commit("edited", "old", "untouched");
  commit("later");
  git("switch", "-c", "work", "HEAD~");
  git("mv", "old", "renamed");
  commit();
  for (const name of ["edited", "new ü"]) writeFileSync(join(cwd, name), "");
  expect(changedPaths("base", cwd)).toEqual(["edited", "old", "renamed", "new ü"]);
});
