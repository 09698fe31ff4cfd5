import { expect, onTestFinished, test, vi } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { FaultWarnings } from "./default-log.ts";

function setUp() {
  const emitted = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => emitted.mockRestore());
  const runtime = new ManualRuntime();
  return { runtime, log: new FaultWarnings(runtime), warnings: emitted.mock.calls };
}

test("a lasting fault warns once, with its cause and remedy, and a transient one never", () => {
  const { log, warnings } = setUp();
  log.warn({ event: "node-died" }, "node-2 is dead");
  for (let i = 0; i < 3; i++) log.error({ event: "disk-failed", error: "ENOSPC" }, "the disk has failed");
  expect(warnings).toEqual([
    [
      "the disk has failed (ENOSPC). Check the health and the free space of the data folder's disk.",
      { type: "RingcacheWarning", code: "RINGCACHE_DATA" },
    ],
  ]);
});

test("the warning of an internal error shows its stack", () => {
  const { log, warnings } = setUp();
  const err = new TypeError("bug");
  log.error({ event: "defect-survived", err }, "a request failed");
  expect(warnings).toMatchObject([[expect.stringContaining("report"), { detail: err.stack }]]);
});

test("an outage warns only if it doesn't end soon", async () => {
  const { log, runtime, warnings } = setUp();
  const fail = (): void => {
    log.warn({ event: "store-disconnected" }, "disconnected");
    log.warn({ event: "unreachable", members: ["node-2"] }, "node-2 is unreachable");
  };
  fail();
  await runtime.advance(20_000);
  log.info({ event: "store-reconnected" });
  log.warn({ event: "unreachable", members: [] }, "all are reachable");
  await runtime.advance(60_000);
  expect(warnings).toEqual([]);
  fail();
  await runtime.advance(30_000);
  expect(warnings).toHaveLength(2);
});

test.each([
  [60_000, 0],
  [10_000, 1],
])("a retry every %i ms causes %i warnings", async (everyMs, count) => {
  const { log, runtime, warnings } = setUp();
  for (let i = 0; i < 10; i++) {
    log.warn({ event: "fill-retry" }, "a sync failed");
    await runtime.advance(everyMs);
  }
  expect(warnings).toHaveLength(count);
});
