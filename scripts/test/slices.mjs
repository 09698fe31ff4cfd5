// @ts-check
/** Gives CI a fixed budget: after `npm test` it runs a core of files, and one slice of the others. */
import { filesOf, slowStages } from "./tiers.mjs";

/** In the seconds of `tests/costs.json`. */
export const sliceSecondsMax = 420;

/** These run for every commit. */
export const coreFiles = [
  "tests/coordination/contract.test.ts",
  "tests/coordination/postgres/contract.test.ts",
  "tests/cluster/membership/failover.chaos.ts",
  "tests/persistence/blackout.chaos.ts",
  "tests/package/install.test.ts",
  "tests/docs/walkthrough.test.ts",
  "tests/docs/recipes/recipes.test.ts",
  "tests/docs/recipes/redis-libraries.test.ts",
  "tests/releases/rolling.upgrade.ts",
  "tests/releases/pool.upgrade.ts",
];

/**
 * @param {import("./tiers.mjs").TestFile[]} all
 * @returns {string[]}
 */
export function slicedFiles(all) {
  return filesOf(slowStages, all).filter((file) => !coreFiles.includes(file));
}

/**
 * Divides the files into as many slices as the budget needs. Each file, from the most expensive down, joins the
 * cheapest slice (longest-processing-time-first scheduling). A file that exceeds the budget stays alone.
 *
 * @param {string[]} files
 * @param {import("./costs.mjs").Costs} costs
 * @returns {{ files: string[], seconds: number }[]}
 */
export function slicesOf(files, costs) {
  /** @type {(file: string) => number} */
  const costOf = (file) => costs[file] ?? 0;
  const ranked = files.toSorted().sort((a, b) => costOf(b) - costOf(a));
  for (let length = 1; ; length++) {
    const slices = Array.from({ length }, () => ({ files: /** @type {string[]} */ ([]), seconds: 0 }));
    for (const file of ranked) {
      const cheapest = slices.reduce((best, slice) => (slice.seconds < best.seconds ? slice : best));
      cheapest.files.push(file);
      cheapest.seconds += costOf(file);
    }
    if (slices.every((slice) => slice.seconds <= sliceSecondsMax || slice.files.length === 1)) return slices;
  }
}

/**
 * @param {string} commit A hash.
 * @param {number} count
 * @returns {number} From 1 to `count`.
 */
export function sliceOfCommit(commit, count) {
  return (Number.parseInt(commit.slice(0, 8), 16) % count) + 1;
}
