import { expect, test } from "vitest";
import type { Runtime } from "../../base/runtime.ts";
import { chunkBytes, SyncWindow } from "./sync-window.ts";

const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

class Clock {
  nowMs = 0;
  readonly runtime = { monotonicMs: () => this.nowMs } as Runtime;
}

/**
 * Simulates syncs that always have more to send. The receiver has a round-trip time of `roundTripMs`, and processes
 * one message per `workMs`.
 */
class Node {
  readonly clock = new Clock();
  readonly window = new SyncWindow(this.clock.runtime);
  readonly #answers: { readonly atMs: number; readonly left: (isAnswered: boolean) => void }[] = [];
  answered = 0;
  isOver = false;
  readonly roundTripMs: number;
  readonly workMs: number;

  constructor(roundTripMs: number, workMs: number) {
    this.roundTripMs = roundTripMs;
    this.workMs = workMs;
  }

  get inFlight(): number {
    return this.#answers.length;
  }

  async sync(): Promise<void> {
    for (;;) {
      await this.window.enter();
      this.window.leave(this.isOver);
      if (this.isOver) return;
      const freeMs = (this.#answers.at(-1)?.atMs ?? 0) + this.workMs;
      const atMs = Math.max(this.clock.nowMs + this.roundTripMs + this.workMs, freeMs);
      this.#answers.push({ atMs, left: this.window.sent(chunkBytes) });
    }
  }

  async answer(count: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      const { atMs, left } = this.#answers.shift()!;
      this.clock.nowMs = atMs;
      this.answered++;
      left(true);
      await tick();
    }
  }
}

test("a nearby receiver has only a few milliseconds of work in flight, however many syncs are running", async () => {
  const node = new Node(0.1, 0.5);
  for (let i = 0; i < 8; i++) void node.sync();
  await tick();
  await node.answer(500);
  expect(node.inFlight).toBeGreaterThanOrEqual(3);
  expect(node.inFlight * node.workMs).toBeLessThan(5);
});

test("a burst of replies from a busy receiver doesn't inflate the sync window", async () => {
  const clock = new Clock();
  const window = new SyncWindow(clock.runtime);
  for (let i = 0; i < 100; i++) {
    const sent: ((isAnswered: boolean) => void)[] = [];
    for (let chunk = 0; chunk < 6; chunk++) {
      clock.nowMs += 0.5;
      sent.push(window.sent(chunkBytes));
    }
    clock.nowMs += 0.1;
    for (const left of sent) left(true);
  }
  let entered = 0;
  const enterAll = async (): Promise<void> => {
    for (;;) {
      await window.enter();
      entered++;
    }
  };
  void enterAll();
  await tick();
  expect(entered).toBeGreaterThanOrEqual(3);
  expect(entered).toBeLessThan(9);
});

test("the sync window grows to keep a distant receiver busy", async () => {
  const node = new Node(20, 0.5);
  for (let i = 0; i < 8; i++) void node.sync();
  await tick();
  await node.answer(500);
  const fromMs = node.clock.nowMs;
  await node.answer(200);
  expect(node.clock.nowMs - fromMs).toBeLessThan(200 * node.workMs * 1.2);
});

test("at most 8 MiB of sync data is in flight", async () => {
  const node = new Node(1_000, 0.01);
  for (let i = 0; i < 8; i++) void node.sync();
  await tick();
  for (let i = 0; i < 500; i++) {
    await node.answer(1);
    expect(node.inFlight * chunkBytes).toBeLessThanOrEqual(8 * 1024 * 1024);
  }
});

test("a sync that is cancelled while waiting passes its room in the window to the next", async () => {
  const window = new SyncWindow(new Clock().runtime);
  const sent: ((isAnswered: boolean) => void)[] = [];
  for (let i = 0; i < 4; i++) {
    await window.enter();
    window.leave(false);
    sent.push(window.sent(chunkBytes));
  }
  const woken: string[] = [];
  void window.enter().then(() => {
    woken.push("cancelled");
    window.leave(true);
  });
  void window.enter().then(() => woken.push("next"));
  await tick();
  expect(woken).toEqual([]);
  sent[0]!(false);
  await tick();
  expect(woken).toEqual(["cancelled", "next"]);
});

test("a sync that ends without using its room in the window wakes the next", async () => {
  const window = new SyncWindow(new Clock().runtime);
  const entered: number[] = [];
  const enter = async (sync: number): Promise<void> => {
    await window.enter();
    entered.push(sync);
  };
  for (let sync = 0; sync < 8; sync++) void enter(sync);
  await tick();
  const first = entered.length;
  expect(first).toBeLessThan(8);
  // All of them fail before they send anything.
  for (let sync = 0; sync < 8; sync++) {
    window.leave(false);
    window.wake();
    await tick();
  }
  expect(entered).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
});
