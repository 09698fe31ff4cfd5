import { expect, test } from "vitest";
import { systemRuntime, untilCheck, untilNext } from "./runtime.ts";

test("processes with different clock origins do their periodic work at the same wall time", () => {
  for (const originMs of [0, 123, 1_700_000_000_456]) {
    const runtime = { ...systemRuntime, originMs, monotonicMs: () => 1_800_000_000_100 - originMs };
    expect([0, 2, -5].map((offsetMs) => untilNext(runtime, 1_000, offsetMs))).toEqual([900, 902, 895]);
    // A timeout is checked at the last wake-up before it, and never late.
    expect([10, 500, 1_000].map((leftMs) => Math.round(untilCheck(runtime, leftMs)))).toEqual([10, 233, 900]);
  }
});
