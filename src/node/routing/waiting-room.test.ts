import { beforeEach, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { type Waiter, WaitingRoom } from "./waiting-room.ts";

let runtime: ManualRuntime;
let room: WaitingRoom;
let events: string[];

beforeEach(() => {
  runtime = new ManualRuntime();
  room = new WaitingRoom(runtime);
  events = [];
});

function waiter(name: string, partition = 0, deadlineInMs = 100, sizeBytes = 1): Waiter {
  return {
    partition,
    sizeBytes,
    deadlineAtMs: runtime.monotonicMs() + deadlineInMs,
    retry: () => void events.push(`retry ${name}`),
    expire: () => void events.push(`expire ${name}`),
    close: () => void events.push(`close ${name}`),
  };
}

test("waking a partition retries its waiters once, in arrival order", () => {
  for (const name of ["a", "b", "c"]) room.enter(waiter(name));
  room.enter(waiter("d", 1));
  room.wake(0);
  room.wake(0);
  expect(events).toEqual(["retry a", "retry b", "retry c"]);
  expect(room.count).toBe(1);
  room.wakeAll();
  expect(events.at(-1)).toBe("retry d");
  expect(room.count).toBe(0);
});

test("a waiter that re-enters during a wake waits for the next wake", () => {
  const again: Waiter = {
    ...waiter("again"),
    retry: () => {
      events.push("again");
      room.enter(again);
    },
  };
  room.enter(again);
  room.enter(waiter("b"));
  room.wake(0);
  expect(events).toEqual(["again", "retry b"]);
  expect(room.count).toBe(1);
});

test("a waiter expires shortly after its deadline, and an empty waiting room has no timer", async () => {
  room.enter(waiter("short", 0, 100));
  room.enter(waiter("long", 0, 1_000));
  await runtime.advance(99);
  expect(events).toEqual([]);
  await runtime.advance(11);
  expect(events).toEqual(["expire short"]);
  await runtime.advance(1_000);
  expect(events).toEqual(["expire short", "expire long"]);
  expect(room.count).toBe(0);
  expect(runtime.timers).toBe(0);
});

test("a waiter is retried after its delay, unless its deadline comes first", async () => {
  room.enter(waiter("soon", 0, 1_000), 20);
  room.enter(waiter("late", 1, 10), 20);
  await runtime.advance(31);
  expect(events).toEqual(["expire late", "retry soon"]);
});

test("the waiting room limits waiters and bytes, and has room again after a waiter leaves", () => {
  const half = 128 * 1024 * 1024;
  expect(room.enter(waiter("a", 0, 100, half))).toBe(true);
  expect(room.enter(waiter("b", 1, 100, half))).toBe(true);
  expect(room.enter(waiter("c", 2, 100, 1))).toBe(false);
  room.wake(0);
  expect(room.enter(waiter("c", 2, 100, 1))).toBe(true);
  room.wakeAll();
  const isIn = Array.from({ length: 65_536 }, (_, i) => room.enter(waiter("x", i % 7, 100, 0)));
  expect(isIn.indexOf(false)).toBe(-1);
  expect(room.enter(waiter("x", 0, 100, 0))).toBe(false);
  room.wake(3);
  expect(room.enter(waiter("x", 0, 100, 0))).toBe(true);
});

test("closing the waiting room closes current and later waiters", () => {
  room.enter(waiter("a"));
  room.close();
  expect(room.enter(waiter("b"))).toBe(true);
  expect(events).toEqual(["close a", "close b"]);
  expect(room.count).toBe(0);
  expect(runtime.timers).toBe(0);
});
