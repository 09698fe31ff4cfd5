// @ts-check
/** The tests that are repeated on macOS: unit tests, and real nodes with their stores. */
import { inTests, isInSuite } from "./map.mjs";
import { filesOf, fullStages } from "./tiers.mjs";

export const portableSuites = [
  ...["src/", "tests/cli/", "tests/cluster/", "tests/coordination/", "tests/persistence/", "tests/storage/"],
  ...[
    "tests/http/semantics",
    "tests/library/library",
    "tests/operations/monitoring/",
    "tests/repository/bench",
  ],
  ...inTests("docs", "examples", "recovery-runbooks", "runbooks", "walkthrough"),
  ...inTests("package", "bundlers", "start"),
  ...inTests("security", "credentials/", "tls/"),
];

/**
 * @param {import("./tiers.mjs").TestFile[]} all
 * @returns {string[]} The files of those suites, without simulations and fault scenarios.
 */
export function portableFiles(all) {
  return filesOf(fullStages, all).filter(
    (file) => /(?<!\.sim)\.test\.ts$/.test(file) && portableSuites.some((suite) => isInSuite(file, suite)),
  );
}
