import { expect, test } from "vitest";
import { FastTime } from "./fast-time.ts";

test("the estimate ignores queues in which a run is only rarely fast, but follows work that has become slower", () => {
  const time = new FastTime();
  let nowMs = 0;
  for (; nowMs < 600_000; nowMs += 10)
    expect(time.record(nowMs % 10_000 === 0 ? 1 : 10, nowMs)).toBeLessThan(1.2);
  for (; nowMs < 900_000; nowMs += 10) time.record(10, nowMs);
  expect(time.ms).toBe(10);
});
