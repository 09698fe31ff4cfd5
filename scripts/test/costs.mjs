// @ts-check
/** `tests/costs.json`: the seconds that each file outside the quick tier adds to a run on two cores. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { root } from "../setup.mjs";

/** @typedef {Record<string, number>} Costs */
/** @typedef {{ file: string, cpuSeconds: number, wallSeconds: number }} Timing From `tests/support/cpu-time.ts`. */

const costsFile = join(root, "tests", "costs.json");
const cores = 2;

/** @returns {Costs} */
export function readCosts() {
  return JSON.parse(readFileSync(costsFile, "utf8"));
}

/**
 * Replaces the costs of the measured files, and drops those of deleted ones.
 *
 * @param {import("./tiers.mjs").Stage} stage
 * @param {Timing[]} timings
 */
export function recordCosts({ workers, isBackground }, timings) {
  const costs = readCosts();
  for (const { file, cpuSeconds, wallSeconds } of timings) {
    // A file occupies both the cores and a worker. In the background, its wall time depends on the other stages.
    costs[file] = Math.ceil(Math.max(cpuSeconds / cores, isBackground ? 0 : wallSeconds / workers));
  }
  const files = Object.keys(costs).filter((file) => existsSync(join(root, file)));
  writeFileSync(costsFile, `${JSON.stringify(costs, files.sort(), 2)}\n`);
}

/**
 * @param {Timing[]} timings
 * @returns {string} A table, with the most CPU time first.
 */
export function rankTimings(timings) {
  const rows = timings
    .toSorted((a, b) => b.cpuSeconds - a.cpuSeconds)
    .map(({ cpuSeconds, wallSeconds, file }) => {
      const figures = [cpuSeconds, wallSeconds].map((seconds) => seconds.toFixed(1).padStart(8));
      return `${figures.join("")}  ${file}\n`;
    });
  return `   CPU s  wall s  file\n${rows.join("")}`;
}
