// @ts-check
/** Which projects of `vitest.config.ts` make up each tier, and how they share the machine. */
import { execFileSync } from "node:child_process";
import { relative, sep } from "node:path";
import { binOf, root } from "../setup.mjs";

/**
 * @typedef {object} Stage One run of Vitest.
 * @property {string[]} projects
 * @property {number} workers
 * @property {boolean} [isBackground] It runs at the lowest CPU priority, beside the stages after it.
 */

/** @typedef {{ file: string, project: string }} TestFile A file whose cases are split between tiers has two projects. */

/**
 * Many tests wait for leases and timeouts, so two cores have room for a third worker.
 * @type {Stage[]}
 */
export const quickStages = [{ projects: ["unit", "standalone", "optional"], workers: 3 }];

/**
 * What the full tier adds to the quick one. CI runs the core and one slice of it.
 * @type {Stage[]}
 */
export const slowStages = [
  { projects: ["system", "optional"], workers: 3 },
  // Before the simulations: Linux shares CPU time between sessions regardless of priority, and PM2 starts its own session.
  { projects: ["exclusive"], workers: 1 },
  // Simulations run on a virtual clock, so they can use the CPU time that the remaining stages leave idle.
  { projects: ["simulation"], workers: 2, isBackground: true },
  { projects: ["scenarios"], workers: 3 },
  { projects: ["edges"], workers: 2 },
];

/** @type {Stage[]} */
export const fullStages = [{ projects: ["unit", "standalone"], workers: 3 }, ...slowStages];

/** @type {Stage[]} */
export const extendedStages = [{ projects: ["ecosystems"], workers: 1 }];

/** @returns {TestFile[]} All that Vitest finds, with paths relative to the root. */
export function listTestFiles() {
  const args = [binOf("vitest", "vitest"), "list", "--filesOnly", "--json"];
  /** @type {{ file: string, projectName: string }[]} */
  const found = JSON.parse(execFileSync(process.execPath, args, { cwd: root, encoding: "utf8" }));
  return found.map(({ file, projectName }) => ({
    file: relative(root, file).replaceAll(sep, "/"),
    project: projectName,
  }));
}

/**
 * @param {Stage[]} stages
 * @param {TestFile[]} all
 * @returns {string[]}
 */
export function filesOf(stages, all) {
  const projects = stages.flatMap((stage) => stage.projects);
  return [...new Set(all.filter(({ project }) => projects.includes(project)).map(({ file }) => file))].sort();
}
