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
  6: `countCalls findFlags handBack invalidateTags nearHints provisionalClusters stateFiles volatileTag`,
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
