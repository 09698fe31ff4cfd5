/** Splits the cases of a test file between the tiers that `docs/contributing/testing.md` describes. */

/** `npm test` runs every `step`th case, and the full tier adds the rest. */
export function casesOfTier<T>(cases: readonly T[], step: number): T[] {
  const isSample = process.env.TEST_SAMPLE !== undefined;
  return cases.filter((_, i) => (i % step === 0) === isSample);
}

/** `npm run test:full` runs the last two releases, and `npm run test:extended` the earlier ones. */
export function releasesOfTier<T>(releases: readonly T[]): T[] {
  return process.env.TEST_EARLIER_RELEASES === undefined ? releases.slice(-2) : releases.slice(0, -2);
}
