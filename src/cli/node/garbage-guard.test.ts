import { expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { GarbageGuard } from "./garbage-guard.ts";

const megabyte = 1024 * 1024;

function watched(residentMb: number, sizeMbMax = () => 405) {
  const runtime = new ManualRuntime();
  const state = { bufferMb: 20, oldMb: 25, residentMb, polls: 0, started: 0, run: 0 };
  const collector = {
    residentBytes: () => state.residentMb * megabyte,
    bufferBytes: () => {
      state.polls++;
      return state.bufferMb * megabyte;
    },
    oldGenerationBytes: () => state.oldMb * megabyte,
    start: () => void state.started++,
    run: () => {
      state.started++;
      state.run++;
    },
  };
  new GarbageGuard(runtime, collector, () => sizeMbMax() * megabyte).collected();
  const startedAt = async (bufferMb: number): Promise<number> => {
    state.bufferMb = bufferMb;
    await runtime.advance(10);
    return state.started;
  };
  return { runtime, state, startedAt };
}

test("close to the container size, a collection starts whenever buffers have grown by 16 MB", async () => {
  const { startedAt } = watched(330);
  expect(await startedAt(35)).toBe(0);
  expect(await startedAt(40)).toBe(1);
  expect(await startedAt(50)).toBe(1);
  expect(await startedAt(5)).toBe(1);
  expect(await startedAt(30)).toBe(1);
  expect(await startedAt(35)).toBe(2);
});

test.each([
  [200, 0],
  [330, 2],
])("at %i of 405 MB, growth of the old generation runs %i collections at once", async (residentMb, run) => {
  const { runtime, state } = watched(residentMb);
  // Only 85 and 95 exceed both 80 MB and one and a half times the size after the last collection.
  for (const oldMb of [75, 85, 120, 60, 88, 95]) {
    state.oldMb = oldMb;
    await runtime.advance(100);
  }
  expect(state).toMatchObject({ started: run, run });
});

test.each([
  ["runs at once very close to the container size", 370, 35, 1],
  ["runs at once after a very large allocation", 330, 20, 1],
  ["is otherwise incremental", 330, 35, 0],
])("a collection %s", async (_, residentMb, beforeMb, run) => {
  const { state, startedAt } = watched(residentMb);
  await startedAt(beforeMb);
  expect([await startedAt(40), state.run]).toEqual([1, run]);
});

test("far from the container size, collections are left to V8", async () => {
  expect(await watched(200).startedAt(100)).toBe(0);
});

test("the container size follows a raised memory limit", async () => {
  let sizeMbMax = 405;
  const { startedAt } = watched(330, () => sizeMbMax);
  expect(await startedAt(40)).toBe(1);
  sizeMbMax = 2_000;
  expect(await startedAt(100)).toBe(1);
});

test.each([
  [100, 250],
  [200, 50],
  [520, 10],
  [10_000, 4],
])("%i MB from the container size, a busy node polls %i times a second", async (leftMb, polls) => {
  const { runtime, state } = watched(330, () => 330 + leftMb);
  state.polls = 0;
  await runtime.advance(1_000);
  expect(state.polls).toBe(polls);
});

test("garbage that grows by 4 MB a millisecond is collected as soon as it nears the container size", async () => {
  const { runtime, state } = watched(100, () => 1_000);
  while (state.started === 0) {
    state.residentMb += 4;
    state.bufferMb += 4;
    await runtime.advance(1);
  }
  expect(1_000 - state.residentMb).toBeGreaterThanOrEqual(120 - 4 * 4);
});

test("an idle node stops polling its buffer usage", async () => {
  const { runtime } = watched(330);
  await runtime.advance(2_100);
  expect(runtime.timers).toBe(0);
});
