import { expect, test } from "vitest";
import { backoff } from "./backoff.ts";

test("a backoff grows by its factor, and stays at its maximum after any number of retries", () => {
  expect([0, 1, 2, 3, 1e6].map(backoff({ firstMs: 50, maxMs: 300 }))).toEqual([50, 100, 200, 300, 300]);
  expect([0, 1, 2].map(backoff({ firstMs: 20, maxMs: 300, factor: 1.5 }))).toEqual([20, 30, 45]);
});
