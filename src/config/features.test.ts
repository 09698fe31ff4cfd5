import { readdirSync, readFileSync } from "node:fs";
import { expect, expectTypeOf, test } from "vitest";
import { Feature, supports } from "./features.ts";
import { thisRelease } from "./release.ts";

const released = {
  2: `batchedVersions clientNodes collections entryMetadata frames invalidation locks longCoordinatorTerm
    mapDeltas nearCache patches reachBitmaps relativeExpiry relay setEach singleFlightLoads watches`,
  3: `clusterSlowLog databases describe executedCounts forcedLoads multipartMessages recovery requestOrigin
    transactions`,
  4: `bitmaps clientPolling configOverrides exemptEntries failureCauses hashFieldAccess hyperLogLogs mesh
    readLeases restoreLog scanByState scriptForwarding scriptThreads staging syncReservation tokenOptions`,
  5: `clearCached counterEntries fieldExpiryTracking flowControl knownPeers losslessWatches lostMembers
    memberRemoval nodeThread pubsubFlushAndLoss`,
  6: `countCalls findFlags handBack invalidateTags nearHints provisionalClusters stateFiles unrestorableTag`,
  7: "earlyCalls readOrLoad removalWindows standby statementReports",
  8: "leaveNotices localResults ownerInvalidations processDomains queryReports sharedWindows",
};

test("released features keep their levels, and all others have the level of this release", () => {
  const expected = Object.fromEntries(Object.keys(Feature).map((name) => [name, thisRelease.level]));
  for (const [level, names] of Object.entries(released))
    for (const name of names.split(/\s+/)) expected[name] = Number(level);
  expect(Feature).toEqual(expected);
});

test("a feature is supported from its level on, and a bare number is no feature", () => {
  expect([3, 4, 5].map((level) => supports(level, Feature.mesh))).toEqual([false, true, true]);
  expectTypeOf<number>().not.toExtend<Parameters<typeof supports>[1]>();
});

const src = new URL("../", import.meta.url);
const codeLines = readdirSync(src, { recursive: true, encoding: "utf8" })
  .filter((path) => /(?<!\.test|config.features)\.[jt]s$/.test(path))
  .flatMap((path) =>
    readFileSync(new URL(path, src), "utf8")
      .split("\n")
      .map((line) => `${path}: ${line}`),
  )
  .filter((line) => !/^\S+\s+(\/?\*|\/\/)/.test(line));

test("every feature is used", () => {
  const used = new Set(codeLines.join("\n").match(/(?<=\bFeature\.)\w+/g));
  expect(Object.keys(Feature).filter((name) => !used.has(name))).toEqual([]);
});

test.each([
  ["const meshLevel = 4", /level\w*(: number)?( =|:) [1-9]/i],
  ["(ring?.featureLevel ?? 0) >= 4", /level\S*( \?\? \d\))? ([<>]=?|[!=]==) ([1-9]|firstReleases)/i],
  ["4 <= level", /\b[1-9]\d* ([<>]=?|[!=]==) \S*level/i],
  ["level < Feature.mesh", / ([<>]=?|[!=]==) \(?Feature\.|\bFeature\.\w+ ([<>]=?|[!=]==) /],
])("no code bypasses the feature table in the form `%s`", (example, pattern) => {
  expect(example).toMatch(pattern);
  // The levels of releases, the dashboard's initial state, and a log level of Lua scripts.
  const allowed = /^config.release\.ts: .*: About = |model\.js: +featureLevel = 1;|const warningLevel/;
  expect(codeLines.filter((line) => pattern.test(line) && !allowed.test(line))).toEqual([]);
});
