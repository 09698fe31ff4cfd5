import { expect, test } from "vitest";
import { RingcacheError } from "../base/errors.ts";
import { systemRuntime } from "../base/runtime.ts";
import { Freshness } from "./freshness.ts";

const turn = () => new Promise(setImmediate);

function setUp() {
  const clock = { nowMs: 0, suspendedMs: 0 };
  const runtime = {
    ...systemRuntime,
    monotonicMs: () => clock.nowMs,
    wallMs: () => clock.nowMs + clock.suspendedMs,
  };
  const runs: { resolve(state: string): void; reject(error: Error): void }[] = [];
  const rowRuns: ((isEnough: boolean) => void)[] = [];
  const freshness = new Freshness(
    {
      complete: () => new Promise<string>((resolve, reject) => runs.push({ resolve, reject })),
      rows: () => new Promise((resolve) => rowRuns.push(resolve)),
    },
    runtime,
    1_000,
  );
  const readAt = (nowMs: number) => {
    clock.nowMs = nowMs;
    return freshness.asOf(freshness.beginRead());
  };
  const finish = (state: string) => {
    runs.at(-1)!.resolve(state);
    return turn();
  };
  readAt(0);
  return { clock, runs, rowRuns, freshness, readAt, finish };
}

test("maxLag counts from the start of a catch-up, and the next one starts after half of it", async () => {
  const { runs, readAt, finish } = setUp();
  expect(readAt(400)).toBeUndefined();
  await finish("a");
  expect([readAt(499), runs.length]).toEqual(["a", 1]);
  expect([readAt(500), readAt(1_000), readAt(1_001), runs.length]).toEqual(["a", "a", undefined, 2]);
});

test("a waiting read rejects a catch-up that started too early", async () => {
  const { freshness, readAt, finish } = setUp();
  readAt(1_500);
  const waiting = freshness.wait(500, Infinity);
  await finish("early");
  await finish("recent");
  expect(await waiting).toBe("recent");
});

test("calls of sync share the next catch-up, never the running one", async () => {
  const { freshness, runs, finish } = setUp();
  const synced = Promise.all([1, 2, 3].map(() => freshness.sync().then(() => freshness.state)));
  await finish("running");
  await finish("next");
  expect([await synced, runs.length]).toEqual([["next", "next", "next"], 2]);
});

test("after a failure, reads don't wait, and retries are paced", async () => {
  const { freshness, runs, readAt } = setUp();
  const error = new RingcacheError("DATABASE_UNAVAILABLE", "down");
  runs[0]!.reject(error);
  await turn();
  expect([readAt(100), await freshness.wait(100, Infinity), runs.length]).toEqual([undefined, error, 1]);
  expect([readAt(300), await freshness.wait(300, Infinity), runs.length]).toEqual([undefined, error, 2]);
});

test("a catch-up from before the machine was suspended doesn't count", async () => {
  const { clock, readAt, finish } = setUp();
  await finish("a");
  clock.suspendedMs = 60_000;
  expect(readAt(10)).toBeUndefined();
});

test("neither a failure before an idle period nor a blocked event loop counts as an outage", async () => {
  const { clock, freshness, runs, readAt, finish } = setUp();
  runs[0]!.reject(new Error("down"));
  await turn();
  readAt(3_000);
  clock.nowMs = 9_000;
  const waiting = freshness.wait(2_000, Infinity);
  await finish("a");
  expect(await waiting).toBe("a");
});

test("only a catch-up that starts after a suspension ends it, and such catch-ups are paced", async () => {
  const { clock, runs, rowRuns, freshness, readAt, finish } = setUp();
  await finish("a");
  const finishRowsAt = async (nowMs: number) => {
    await turn();
    clock.nowMs = nowMs;
    rowRuns.at(-1)!(true);
    await turn();
  };
  clock.nowMs = 10;
  freshness.suspend("rows");
  expect(readAt(10)).toBeUndefined();
  await turn();
  clock.nowMs = 11;
  freshness.suspend("rows");
  await finishRowsAt(12);
  expect(readAt(29)).toBeUndefined();
  await turn();
  expect(rowRuns).toHaveLength(1);
  readAt(30);
  await finishRowsAt(31);
  expect([readAt(31), rowRuns.length, runs.length]).toEqual(["a", 2, 1]);
  freshness.suspend("catalog");
  void freshness.syncRows();
  await finishRowsAt(50);
  expect([readAt(50), runs.length]).toEqual([undefined, 2]);
  await finish("b");
  expect(readAt(51)).toBe("b");
});

test("a read that waits during a suspension of rows starts no complete catch-up", async () => {
  const { clock, runs, rowRuns, freshness, finish } = setUp();
  await finish("a");
  clock.nowMs = 10;
  freshness.suspend("rows");
  const waiting = freshness.wait(freshness.beginRead(), Infinity);
  await turn();
  rowRuns[0]!(true);
  expect([await waiting, runs.length, rowRuns.length]).toEqual(["a", 1, 1]);
});
