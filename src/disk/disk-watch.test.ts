import { expect, test } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { DiskWatch } from "./disk-watch.ts";

test("the sync lag is the age of the oldest unsynced write, and 0 when all are durable", async () => {
  const runtime = new ManualRuntime();
  const files = { written: 0, durable: 0, pending: new Set<Promise<void>>() };
  const journal = { waitingBytes: 0 };
  const watch = new DiskWatch({ disk: { freeBytes: async () => 7 }, runtime, journal, files });
  await runtime.advance(10_000);
  expect([watch.lagMs, watch.freeBytes]).toEqual([0, 7]);
  // Something is written every second, and a sync hangs.
  for (let second = 1; second <= 20; second++) {
    files.written += 100;
    await runtime.advance(1_000);
  }
  expect(watch.lagMs).toBe(20_000);
  files.durable = 1_500;
  expect(watch.lagMs).toBe(5_000);
  files.durable = files.written;
  expect(watch.lagMs).toBe(0);
  // Data that hasn't reached the kernel counts too.
  journal.waitingBytes = 8;
  await runtime.advance(500);
  expect(watch.lagMs).toBe(500);
  watch.close();
});
