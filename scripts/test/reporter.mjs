// @ts-check
/** Writes results for `summary.mjs` to the file named by TEST_RESULTS. Vitest's JSON reporter omits skip reasons. */
import { writeFileSync } from "node:fs";

export default class ResultsReporter {
  /** @param {readonly import("vitest/node").TestModule[]} modules */
  onTestRunEnd(modules) {
    writeFileSync(String(process.env.TEST_RESULTS), JSON.stringify(modules.flatMap(resultsOf)));
  }
}

/**
 * An assertion's message abbreviates the value, and the summary may be all that is kept of a run.
 * @param {{ message: string, actual?: unknown } | undefined} error
 * @returns {string | undefined}
 */
function describe(error) {
  return typeof error?.actual === "string" ? `${error.message}; actual: ${error.actual}` : error?.message;
}

/**
 * @param {import("vitest/node").TestModule} module
 * @returns {import("./summary.mjs").TestResult[]}
 */
function resultsOf(module) {
  const { name: project, globalConfig } = module.project;
  /** @type {import("./summary.mjs").TestResult[]} */
  const results = [];
  for (const test of module.children.allTests()) {
    const name = `${module.relativeModuleId} > ${test.fullName}`;
    const result = test.result();
    if (result.state !== "skipped") {
      const state = result.state === "passed" ? "passed" : "failed";
      results.push({ name, project, state, error: describe(result.errors?.[0]) });
    } else if (result.note !== undefined || globalConfig.testNamePattern === undefined) {
      results.push({ name, project, state: "skipped", reason: result.note });
    }
  }
  // A failed import or hook belongs to no test.
  if (module.state() === "failed" && !results.some(({ state }) => state === "failed")) {
    results.push({ name: module.relativeModuleId, project, state: "failed" });
  }
  return results;
}
