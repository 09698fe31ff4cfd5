import { expect, test } from "vitest";
import { systemRuntime } from "../../base/runtime.ts";
import { Effect } from "../analysis/effect.ts";
import { WriteBarrier } from "./write-barrier.ts";

test("after one wait has timed out, writes wait only briefly once a second, until a signal succeeds", async () => {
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
  const signals = { send: () => (isUp ? Promise.resolve() : Promise.reject(new Error("down"))) };
  const freshness = { lagMs: Infinity, suspend() {} };
  const backend = { host: { handle: {} } };
  const barrier = new WriteBarrier(
    { backend, signals, local: freshness, shared: freshness } as never,
    runtime,
  );
  const write = async () => {
    const startMs = nowMs;
    await barrier.wait(Effect.rows, false, Infinity);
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
