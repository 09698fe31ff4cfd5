import { expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { Pacer } from "./pacer.ts";

test("runs at once for the first request, and once for all that follow within the interval", async () => {
  const runtime = new ManualRuntime();
  const ranAtMs: number[] = [];
  const startMs = runtime.nowMs;
  const pacer = new Pacer(runtime, 100, () => ranAtMs.push(runtime.nowMs - startMs));
  for (let i = 0; i < 25; i++) {
    pacer.request();
    await runtime.advance(10);
  }
  expect(ranAtMs).toEqual([0, 100, 200]);
  await runtime.advance(500);
  expect(ranAtMs).toEqual([0, 100, 200, 300]);
  pacer.request();
  pacer.request();
  pacer.stop();
  await runtime.advance(500);
  expect(ranAtMs).toEqual([0, 100, 200, 300, 750]);
});
