import { repeat } from "./closed-loop.mjs";

/**
 * Makes `count` calls, 16 at a time, each with ten keys of its own. Resolves with the sum of the results that are numbers.
 *
 * @type {(count: number, call: (keys: string[]) => Promise<unknown>) => Promise<number>}
 */
export async function inBatches(count, call) {
  let total = 0;
  await repeat(count, 16, async (batch) => {
    const result = await call(Array.from({ length: 10 }, (_, i) => `key:${10 * batch + i}`));
    if (typeof result === "number") total += result;
  });
  return total;
}
