import { expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import { Clocks } from "./clocks.ts";

function world() {
  const runtime = new ManualRuntime();
  const lines: { members?: unknown }[] = [];
  const write = (fields: object): void => void lines.push(fields);
  const log: Log = { debug: write, info: write, warn: write, error: write };
  const clocks = new Clocks(runtime, log);
  /** Simulates a ping reply from a clock that is `aheadMs` ahead, with equal delays in both directions. */
  const reported = (id: string, aheadMs: number, rttMs: number): void => {
    const askedAtMs = runtime.nowMs;
    runtime.nowMs += rttMs;
    clocks.record(id, runtime.wallMs() - rttMs / 2 + aheadMs, askedAtMs);
  };
  return { runtime, clocks, told: reported, warned: () => lines.splice(0).map(({ members }) => members) };
}

test("the most precise measurement is kept until it expires or a clock is changed", () => {
  const { runtime, clocks, told: reported } = world();
  reported("b", 200, 4);
  expect(clocks.aheadMs()).toEqual({ b: 200 });
  reported("b", 203, 100);
  expect(clocks.aheadMs()).toEqual({ b: 200 });
  reported("b", -5_000, 100);
  expect(clocks.aheadMs()).toEqual({ b: -5_000 });
  runtime.nowMs += 61_000;
  reported("b", -5_010, 300);
  expect(clocks.aheadMs()).toEqual({ b: -5_010 });
});

test("an offset that certainly exceeds a second is logged once, and again when it is resolved", () => {
  const { clocks, told: reported, warned } = world();
  reported("b", 1_400, 1_000);
  expect(warned()).toEqual([]);
  reported("b", 1_400, 2);
  reported("c", -3_600_000, 2);
  reported("c", -3_600_000, 1);
  expect(warned()).toEqual([["b"], ["b", "c"]]);
  expect(clocks.warnings("a")).toEqual([
    "the clock of b is 1.4 s ahead of that of a",
    "the clock of c is 3600.0 s behind that of a",
  ]);
  reported("b", 10, 2);
  clocks.retain(new Set(["b"]));
  expect(warned()).toEqual([["c"], []]);
});
