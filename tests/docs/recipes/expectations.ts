/** Checks that several tests make of a running recipe. */
import { expect } from "vitest";
import type { RecipeProcess } from "./recipe-process.ts";

/** Checks the TTL that `write` gives the key. The bounds widen with the time that the calls take. */
export async function expectTtl(
  app: RecipeProcess,
  write: string,
  key: string,
  minMs: number,
  maxMs = minMs,
) {
  const beforeMs = Date.now();
  await app.evaluate(write);
  const { expiresAt } = await app.evaluate<{ expiresAt: number }>(`cache.entry("${key}")`);
  const elapsedMs = Date.now() - beforeMs;
  expect(expiresAt - beforeMs).toBeGreaterThan(minMs - elapsedMs - 1_000);
  expect(expiresAt - beforeMs).toBeLessThan(maxMs + 2 * elapsedMs + 1_000);
}

const uses = 10;

/** The first uses fill the near cache, and its lease can lapse on a busy machine, so this waits for a clean series. */
export async function expectCost(
  app: RecipeProcess,
  use: string | (() => Promise<unknown>),
  operations: number,
) {
  const perUse = async (): Promise<number> => {
    const before = await app.operations();
    for (let i = 0; i < uses; i++) await (typeof use === "string" ? app.evaluate(use) : use());
    return ((await app.operations()) - before) / uses;
  };
  await expect.poll(perUse, { message: String(use) }).toBe(operations);
}
