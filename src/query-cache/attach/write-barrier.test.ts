import { expect, test } from "vitest";
import { systemRuntime } from "../../base/runtime.ts";
import { Effect } from "../analysis/effect.ts";
import { WriteBarrier } from "./write-barrier.ts";

test("after one wait has timed out, writes wait only briefly once a second, until a catch-up succeeds", async () => {
  let [nowMs, isUp] = [0, false];
  const runtime = {
    ...systemRuntime,
    monotonicMs: () => nowMs,
    after(delayMs: number, fn: () => void) {
      const timer = setImmediate(() => {
        nowMs += delayMs;
        fn();
      });
      return { cancel: () => clearImmediate(timer) };
    },
  };
  const syncRows = () => (isUp ? Promise.resolve() : Promise.reject(new Error("down")));
  const barrier = new WriteBarrier({ lagMs: Infinity, expire() {}, syncRows } as never, runtime);
  const write = async () => {
    const startMs = nowMs;
    await barrier.wait(Effect.rows, Infinity);
    await new Promise(setImmediate);
    return nowMs - startMs;
  };
  expect([await write(), await write(), await write()]).toEqual([1_010, 100, 0]);
  nowMs += 1_000;
  expect([await write(), await write()]).toEqual([100, 0]);
  isUp = true;
  expect(await write()).toBe(0);
  isUp = false;
  expect(await write()).toBe(1_010);
});
