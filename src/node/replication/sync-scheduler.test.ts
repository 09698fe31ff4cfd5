import { expect, test } from "vitest";
import type { Runtime } from "../../base/runtime.ts";
import { SyncScheduler } from "./sync-scheduler.ts";

/** An event loop that the test advances tick by tick. */
class Loop {
  nowMs = 0;
  #soon: (() => void)[] = [];
  readonly runtime = {
    monotonicMs: () => this.nowMs,
    soon: (fn: () => void) => void this.#soon.push(fn),
  } as unknown as Runtime;

  /** Runs a tick in which other work takes `othersMs`. */
  async tick(othersMs: number): Promise<void> {
    this.nowMs += othersMs;
    const fns = this.#soon;
    this.#soon = [];
    for (const fn of fns) fn();
    await new Promise((resolve) => setImmediate(resolve));
  }
}

/** Starts `syncs` syncs whose chunks take `chunkMs` each. The result counts the finished chunks. */
function startSyncs(loop: Loop, syncs: number, chunkMs: number, isUrgent = false): { chunks: number } {
  const pace = new SyncScheduler(loop.runtime, () => isUrgent);
  const done = { chunks: 0 };
  const sync = async (): Promise<void> => {
    for (;;) {
      await pace.acquire();
      const fromMs = loop.nowMs;
      loop.nowMs += chunkMs;
      done.chunks++;
      pace.worked(fromMs);
    }
  };
  for (let i = 0; i < syncs; i++) void sync();
  return done;
}

test("on an idle node, syncs together work for a millisecond per tick, however many there are", async () => {
  for (const syncs of [1, 8]) {
    const loop = new Loop();
    const done = startSyncs(loop, syncs, 0.25);
    for (let i = 0; i < 100; i++) await loop.tick(0.01);
    expect(done.chunks / 400).toBeCloseTo(1, 1);
  }
});

test("on a busy node, syncs get half of the time, or four fifths while a node leaves", async () => {
  for (const [isUrgent, share] of [
    [false, 0.5],
    [true, 0.8],
  ] as const) {
    const loop = new Loop();
    const done = startSyncs(loop, 8, 0.5, isUrgent);
    for (let i = 0; i < 1_000; i++) await loop.tick(0.25);
    expect((done.chunks * 0.5) / loop.nowMs).toBeCloseTo(share, 1);
  }
});
