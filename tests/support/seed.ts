/** Property tests and simulations generate the same inputs in every run. `TEST_SEED=700 npm test` tries others. */
import * as fc from "fast-check";

export const testSeed = Number(process.env.TEST_SEED || 1);
if (!Number.isSafeInteger(testSeed)) throw new Error("TEST_SEED must be an integer");

export function testSeeds(length: number): number[] {
  return Array.from({ length }, (_, i) => testSeed + i);
}

fc.configureGlobal({ seed: testSeed });
