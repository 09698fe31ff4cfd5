import { expect, test } from "vitest";
import { durationMs } from "./durations.ts";

test("a whole number of milliseconds stays exact when it is given in seconds", () => {
  const all = Array.from({ length: 20_000 }, (_, ms) => ms);
  expect(all.filter((ms) => durationMs(ms / 1_000) !== ms || durationMs(`${ms / 1_000}s`) !== ms)).toEqual(
    [],
  );
  expect(durationMs("999999999999999ms")).toBe(999_999_999_999_999);
});

test("a fraction of a millisecond is rounded up, so that a short duration isn't 0", () => {
  expect([1e-9, 0.0011, "0.1ms", "4.0301s"].map(durationMs)).toEqual([1, 2, 1, 4_031]);
});
