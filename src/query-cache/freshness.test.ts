import { expect, test } from "vitest";
import { RingcacheError } from "../base/errors.ts";
import { systemRuntime } from "../base/runtime.ts";
import { Freshness } from "./freshness.ts";

const turn = () => new Promise(setImmediate);

async function setUp() {
  const clock = { nowMs: 0, suspendedMs: 0 };
  const runtime = {
    ...systemRuntime,
    random: () => 0,
    monotonicMs: () => clock.nowMs,
    wallMs: () => clock.nowMs + clock.suspendedMs,
  };
  const runs: { resolve(state: string): void; reject(error: Error): void }[] = [];
  const rowRuns: ((isEnough: boolean) => void)[] = [];
  const shared = { ageMs: undefined as number | undefined, signal: 0, seen: 0 };
  const freshness: Freshness<string> = new Freshness(
    {
      catchUp: () => new Promise<string>((resolve, reject) => runs.push({ resolve, reject })),
      catchUpOnRows: () => new Promise((resolve) => rowRuns.push(resolve)),
      confirm: async () => shared.ageMs,
    },
    {
      isUnchanged: () => shared.seen === shared.signal,
      async observe() {
        if (shared.seen !== shared.signal) freshness.suspend("rows");
        shared.seen = shared.signal;
      },
    },
    runtime,
    1_000,
  );
  const readAt = async (nowMs: number) => {
    clock.nowMs = nowMs;
    const state = freshness.asOf(freshness.beginRead());
    await turn();
    return state;
  };
  const finish = async (state: string) => {
    await turn();
    runs.at(-1)!.resolve(state);
    await turn();
  };
  await readAt(0);
  return { clock, shared, runs, rowRuns, freshness, readAt, finish };
}

test("maxLag counts from the start of a catch-up, and the next one starts before that has passed", async () => {
  const { runs, readAt, finish } = await setUp();
  expect(await readAt(400)).toBeUndefined();
  await finish("a");
  expect([await readAt(599), runs.length]).toEqual(["a", 1]);
  expect([await readAt(600), await readAt(1_000), await readAt(1_001), runs.length]).toEqual([
    "a",
    "a",
    undefined,
    2,
  ]);
});

test("a waiting read rejects a catch-up that started too early", async () => {
  const { freshness, readAt, finish } = await setUp();
  await readAt(1_500);
  const waiting = freshness.wait(500, Infinity);
  await finish("early");
  await finish("recent");
  expect(await waiting).toBe("recent");
});

test("calls of sync share the next catch-up, never the running one", async () => {
  const { freshness, runs, finish } = await setUp();
  const synced = Promise.all([1, 2, 3].map(() => freshness.sync().then(() => freshness.state)));
  await finish("running");
  await finish("next");
  expect([await synced, runs.length]).toEqual([["next", "next", "next"], 2]);
});

test("after a failure, reads don't wait, and retries are paced", async () => {
  const { freshness, runs, readAt } = await setUp();
  const error = new RingcacheError("DATABASE_UNAVAILABLE", "down");
  runs[0]!.reject(error);
  await turn();
  expect([await readAt(100), await freshness.wait(100, Infinity), runs.length]).toEqual([
    undefined,
    error,
    1,
  ]);
  expect([await readAt(300), await freshness.wait(300, Infinity), runs.length]).toEqual([
    undefined,
    error,
    2,
  ]);
});

test("a catch-up from before the machine was suspended doesn't count", async () => {
  const { clock, readAt, finish } = await setUp();
  await finish("a");
  clock.suspendedMs = 60_000;
  expect(await readAt(10)).toBeUndefined();
});

test("neither a failure before an idle period nor a blocked event loop counts as an outage", async () => {
  const { clock, freshness, runs, readAt, finish } = await setUp();
  runs[0]!.reject(new Error("down"));
  await turn();
  await readAt(3_000);
  clock.nowMs = 9_000;
  const waiting = freshness.wait(2_000, Infinity);
  await finish("a");
  expect(await waiting).toBe("a");
});

test("only a catch-up that starts after a suspension ends it, and reads share the running one", async () => {
  const { clock, runs, rowRuns, freshness, readAt, finish } = await setUp();
  await finish("a");
  const waitAt = async (nowMs: number) => {
    clock.nowMs = nowMs;
    void freshness.wait(freshness.beginRead(), Infinity);
    await turn();
  };
  clock.nowMs = 10;
  freshness.suspend("rows");
  expect([await readAt(10), rowRuns.length]).toEqual([undefined, 0]);
  for (const nowMs of [11, 12]) await waitAt(nowMs);
  freshness.suspend("rows");
  rowRuns[0]!(true);
  await turn();
  expect([await readAt(13), rowRuns.length]).toEqual([undefined, 1]);
  await waitAt(14);
  rowRuns[1]!(true);
  await turn();
  expect([await readAt(15), runs.length]).toEqual(["a", 1]);
  freshness.suspend("catalog");
  await waitAt(16);
  expect([await readAt(17), rowRuns.length, runs.length]).toEqual([undefined, 2, 2]);
  await finish("b");
  expect(await readAt(18)).toBe("b");
});

test("a signal that is sent during a catch-up needs another", async () => {
  const { clock, shared, freshness, rowRuns, readAt, finish } = await setUp();
  shared.signal++;
  await finish("a");
  expect(await readAt(10)).toBeUndefined();
  const waiting = freshness.wait(freshness.beginRead(), Infinity);
  await turn();
  [clock.nowMs, shared.signal] = [11, 2];
  rowRuns[0]!(true);
  expect([await waiting, await readAt(12)]).toEqual(["a", undefined]);
});

test("another process's check counts towards maxLag with its age, but not if it is old or the catalog may have changed", async () => {
  const { shared, runs, freshness, readAt, finish } = await setUp();
  await finish("a");
  shared.ageMs = 400;
  await readAt(600);
  expect([freshness.lagMs, runs.length]).toEqual([400, 1]);
  shared.ageMs = 550;
  expect([await readAt(1_200), await readAt(1_201), runs.length]).toEqual(["a", undefined, 2]);
  await finish("b");
  shared.ageMs = 0;
  freshness.suspend("catalog");
  expect([await readAt(1_850), runs.length]).toEqual([undefined, 3]);
});

test("a read that waits during a suspension of rows starts no complete catch-up", async () => {
  const { clock, runs, rowRuns, freshness, finish } = await setUp();
  await finish("a");
  clock.nowMs = 10;
  freshness.suspend("rows");
  const waiting = freshness.wait(freshness.beginRead(), Infinity);
  await turn();
  rowRuns[0]!(true);
  expect([await waiting, runs.length, rowRuns.length]).toEqual(["a", 1, 1]);
});

test("a change of the catalog counts for a read that began before it was noticed", async () => {
  const { clock, freshness, finish } = await setUp();
  await finish("a");
  const neededMs = freshness.beginRead();
  clock.nowMs = 10;
  freshness.suspend("catalog");
  expect(freshness.asOf(neededMs)).toBeUndefined();
});
