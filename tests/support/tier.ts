/** Splits the cases of a test file between the tiers that `docs/contributing/testing.md` describes. */

/** `npm test` runs every `step`th case, and the full tier adds the rest. */
export function casesOfTier<T>(cases: readonly T[], step: number): T[] {
  const isSample = process.env.TEST_SAMPLE !== undefined;
  return cases.filter((_, i) => (i % step === 0) === isSample);
}
