/** Splits cases between the test tiers: `npm test` runs every `step`th one, and `npm run test:full` the rest. */
export function casesOfTier<T>(cases: readonly T[], step: number): T[] {
  const isSample = process.env.TEST_SAMPLE !== undefined;
  return cases.filter((_, i) => (i % step === 0) === isSample);
}
