// @ts-check
/** The last lines of a test run: what failed, what was skipped and why, and the totals. */

/**
 * @typedef {object} TestResult
 * @property {string} name File and title.
 * @property {string} project
 * @property {"passed" | "failed" | "skipped"} state
 * @property {string} [reason] Why it was skipped.
 * @property {string} [error] Why it failed.
 */

/** @typedef {"quick" | "full" | "extended"} Tier */

/**
 * @param {TestResult} result
 * @param {Tier} tier
 * @returns {boolean}
 */
function isExpectedSkip({ project, reason }, tier) {
  // The full tier runs the optional project again. LazyFS has no package that setup:tools could install.
  return tier === "quick" ? project === "optional" : reason === "lazyfs is not installed";
}

/**
 * @param {TestResult[]} results
 * @param {{ tier: Tier, isCi: boolean }} options
 * @returns {{ lines: string[], ok: boolean }} In CI, an unexpected skip counts as a failure.
 */
export function summarize(results, { tier, isCi }) {
  const counts = { passed: 0, failed: 0, skipped: 0 };
  /** @type {Map<string, string[]>} */
  const groups = new Map();
  for (const result of results) {
    const { name, state, reason = "its suite failed" } = result;
    const isUnexpected = isCi && state === "skipped" && !isExpectedSkip(result, tier);
    counts[isUnexpected ? "failed" : state]++;
    if (state === "passed") continue;
    const heading =
      state === "failed" ? "Failed:" : `${isUnexpected ? "Unexpectedly skipped" : "Not run"} (${reason}):`;
    const cause =
      result.error === undefined ? [] : [`    ${result.error.replace(/\s+/g, " ").slice(0, 900)}`];
    groups.set(heading, [...(groups.get(heading) ?? []), `  ${name}`, ...cause]);
  }
  const { passed, failed, skipped } = counts;
  const total = `${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ""}`;
  return { lines: [...[...groups].flat(2), total], ok: failed === 0 && results.length > 0 };
}
