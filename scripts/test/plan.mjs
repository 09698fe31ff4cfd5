// @ts-check
/** Turns the arguments of `main.mjs` into what it runs. `docs/contributing/testing.md` describes them. */
import { commitOf } from "../revision.mjs";
import { fail } from "../setup.mjs";
import { changedPaths, touchedFiles } from "./changes.mjs";
import { readCosts } from "./costs.mjs";
import { portableFiles } from "./portable.mjs";
import { coreFiles, slicedFiles, sliceOfCommit, slicesOf } from "./slices.mjs";
import { extendedStages, filesOf, fullStages, listTestFiles, quickStages, slowStages } from "./tiers.mjs";

/** @typedef {import("./tiers.mjs").Stage} Stage */

/**
 * @typedef {object} Plan
 * @property {import("./summary.mjs").Tier} tier
 * @property {{ stage: Stage, args: string[] }[]} runs With their arguments for Vitest.
 * @property {boolean} [hasChecks] Types, lint and the package are checked first.
 * @property {string[]} [files] The selected files, unless the whole tier runs.
 * @property {string} [note] How they were selected.
 */

/**
 * @param {string[]} commandLine
 * @returns {Plan}
 */
export function planOf(commandLine) {
  const [mode, ...args] = commandLine;
  switch (mode) {
    case "--ci":
      return slicePlan(args);
    case "--changed":
      return changePlan(args);
    case "--portable": {
      const all = listTestFiles();
      return selection(fullStages, all, portableFiles(all), args);
    }
    case "--full":
      return {
        tier: "full",
        hasChecks: args.length === 0,
        runs: fullStages.map((stage) => ({ stage, args })),
      };
    case "--extended":
      return { tier: "extended", runs: extendedStages.map((stage) => ({ stage, args })) };
    default:
      return {
        tier: "quick",
        hasChecks: true,
        runs: quickStages.map((stage) => ({ stage, args: commandLine })),
      };
  }
}

/** @type {(args: string[]) => Plan} */
function slicePlan([given, ...args]) {
  const all = listTestFiles();
  const slices = slicesOf(slicedFiles(all), readCosts());
  const number = given === undefined ? sliceOfCommit(commitOf("HEAD") ?? "", slices.length) : Number(given);
  const slice = slices[number - 1];
  if (slice === undefined) return fail(`specify a slice from 1 to ${slices.length}: npm run test:ci -- 1`);
  const note = `The core and slice ${number} of ${slices.length}. To repeat them on this commit: npm run test:ci -- ${number}`;
  return { ...selection(slowStages, all, [...coreFiles, ...slice.files.sort()], args), note };
}

/** @type {(args: string[]) => Plan} */
function changePlan([base, ...args]) {
  if (base === undefined) return fail("specify the revision to compare with: npm run test:changed -- main");
  if (commitOf(base) === undefined) return fail(`there is no revision "${base}" in this clone.`);
  const [all, paths] = [listTestFiles(), changedPaths(base)];
  const files = touchedFiles(paths, filesOf(fullStages, all));
  const note = `Paths changed since ${base}: ${paths.length}. Test files of the full tier that they touch: ${files.length}.`;
  return { ...selection(fullStages, all, files, args), note };
}

/** @type {(stages: Stage[], all: import("./tiers.mjs").TestFile[], files: string[], args: string[]) => Plan} */
function selection(stages, all, files, args) {
  const runs = stages.flatMap((stage) => {
    const own = filesOf([stage], all).filter((file) => files.includes(file));
    // Without a file, Vitest would run all of them.
    return own.length === 0 ? [] : [{ stage, args: [...own, ...args] }];
  });
  return { tier: "full", runs, files };
}
