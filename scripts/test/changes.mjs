// @ts-check
/** Selects the test files that a change touches, for `npm run test:changed`. */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join, posix } from "node:path";
import { root } from "../setup.mjs";
import { everything, isInSuite, suitesByPath } from "./map.mjs";

/** @type {(folder: string, command: string, ...args: string[]) => string[]} */
function gitPaths(folder, command, ...args) {
  const output = execFileSync("git", [command, "-z", ...args], { cwd: folder, encoding: "utf8" });
  return output.split("\0").filter(Boolean);
}

/** @returns {string[]} The files of the working tree that git doesn't ignore. */
export function projectPaths() {
  const paths = gitPaths(root, "ls-files", "--cached", "--others", "--exclude-standard");
  return paths.filter((path) => existsSync(join(root, path)));
}

/**
 * @param {string} base
 * @param {string} [folder]
 * @returns {string[]} What has changed since the branch left `base`, committed or not. A renamed file has both names.
 */
export function changedPaths(base, folder = root) {
  return [
    ...gitPaths(folder, "diff", "--name-only", "--no-renames", "--merge-base", base, "--"),
    ...gitPaths(folder, "ls-files", "--others", "--exclude-standard"),
  ];
}

/**
 * @param {string} path
 * @returns {string[] | undefined} The suites of all entries that match, or undefined if none does.
 */
export function mappedSuites(path) {
  const entries = Object.entries(suitesByPath).filter(([prefix]) => path.startsWith(prefix));
  return entries.length === 0 ? undefined : entries.flatMap(([, suites]) => suites);
}

/** @type {(path: string) => boolean} */
export const isTestFile = (path) => /\.(test|chaos|upgrade|edges)\.ts$/.test(path);

/**
 * @param {string[]} paths
 * @param {string[]} testFiles
 * @returns {string[]} Those of `testFiles` that the paths touch. A path that isn't in the map touches all.
 */
export function touchedFiles(paths, testFiles) {
  const users = usersOfHelpers();
  const suites = paths.flatMap((path) => {
    if (isTestFile(path)) return [path];
    const mapped = mappedSuites(path);
    if (mapped !== undefined || !path.startsWith("tests/")) return mapped ?? everything;
    const reached = new Set([path]);
    for (const helper of reached) for (const user of users.get(helper) ?? []) reached.add(user);
    // A file that no test names, such as a fixture, selects all tests of its subject.
    return [...reached].some(isTestFile) ? [...reached] : [`tests/${path.split("/")[1]}/`];
  });
  return testFiles.filter((file) => suites.some((suite) => isInSuite(file, suite)));
}

/** @returns {Map<string, string[]>} By script, the tests and helpers that import it or name it in order to start it. */
function usersOfHelpers() {
  /** @type {Map<string, string[]>} */
  const users = new Map();
  for (const user of projectPaths().filter(
    (path) => isTestFile(path) || /^tests\/.*\.(ts|mjs)$/.test(path),
  )) {
    for (const [name] of readFileSync(join(root, user), "utf8").matchAll(/(?<=")[\w./-]+\.(ts|mjs)(?=")/g)) {
      const helper = name.startsWith("tests/") ? name : posix.join(posix.dirname(user), name);
      users.set(helper, [...(users.get(helper) ?? []), user]);
    }
  }
  return users;
}
