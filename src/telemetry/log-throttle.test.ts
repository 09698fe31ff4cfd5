import { expect, test } from "vitest";
import { LogThrottle } from "./log-throttle.ts";

test("a log throttle admits one line per interval, which counts the occurrences since the previous line", () => {
  const throttle = new LogThrottle(100);
  const timesMs = [0, 1, 99, 100, 199, 250, 349, 350];
  expect(timesMs.map((nowMs) => throttle.admit(nowMs))).toEqual([1, 0, 0, 3, 0, 2, 0, 2]);
});

test("a log throttle admits several lines per interval, which only the first of them begins", () => {
  const throttle = new LogThrottle(100, 2);
  const timesMs = [0, 90, 95, 99, 100, 101, 102];
  expect(timesMs.map((nowMs) => throttle.admit(nowMs))).toEqual([1, 1, 0, 0, 3, 1, 0]);
});

test("a log throttle is idle before its first line and after each interval", () => {
  const throttle = new LogThrottle(100);
  expect(throttle.isIdle(0)).toBe(true);
  throttle.admit(0);
  throttle.admit(50);
  expect([throttle.isIdle(99), throttle.isIdle(100)]).toEqual([false, true]);
});
