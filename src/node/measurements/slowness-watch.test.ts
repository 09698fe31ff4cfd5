import { expect, test, vi } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { silentLog } from "../../telemetry/log.ts";
import { SlownessWatch } from "./slowness-watch.ts";

/** A thread that stalls at the end of each cycle. */
interface Pattern {
  readonly cycleMs: number;
  readonly stallMs: number;
  readonly isBusy?: boolean;
  /** What the control group reports for each cycle, as one throttled period. */
  readonly throttledMs?: number;
}

const calm: Pattern = { cycleMs: 1_000, stallMs: 0 };
const throttled: Pattern = { cycleMs: 100, stallMs: 75, isBusy: true, throttledMs: 75 };

function watched({ hasRequests = true, isShared = true } = {}) {
  const totals = { durationMs: 0, periods: 0, cpuMs: 0, executed: 0 };
  const runtime = Object.assign(new ManualRuntime(), { loopBusyMs: () => 0 });
  const warn = vi.fn();
  const watch = new SlownessWatch({
    node: "a",
    runtime,
    log: { ...silentLog, warn },
    throttling: () => ({ ...totals }),
    threadCpuMs: () => totals.cpuMs,
    executed: () => totals.executed,
    isShared: () => isShared,
  });
  watch.start();
  async function run(seconds: number, { cycleMs, stallMs, isBusy, throttledMs = 0 }: Pattern): Promise<void> {
    for (let elapsedMs = 0; elapsedMs < seconds * 1_000; elapsedMs += cycleMs) {
      await runtime.advance(cycleMs - stallMs);
      runtime.stall(stallMs);
      if (isBusy) totals.cpuMs += stallMs;
      if (throttledMs > 0) totals.periods++;
      totals.durationMs += throttledMs;
      if (hasRequests) totals.executed++;
    }
    // Runs the probe that the last stall has delayed.
    await runtime.advance(0);
  }
  return { watch, warn, run, runtime };
}

test.each<[string, Pattern, number, string]>([
  ["cpu_limit", throttled, 75, "its CPU limit"],
  ["cpu_limit", { cycleMs: 100, stallMs: 0, throttledMs: 60 }, 60, "its CPU limit"],
  ["event_loop", { cycleMs: 500, stallMs: 270, isBusy: true }, 50, "its event loop"],
  ["paused", { cycleMs: 4_000, stallMs: 2_000 }, 50, "its process is paused"],
])(
  "lasting stalls are logged once, with their share and the cause %s",
  async (cause, pattern, percent, text) => {
    const { watch, warn, run } = watched();
    await run(600, pattern);
    expect(watch.read().cause).toBe(cause);
    expect(Math.abs(watch.read().stalledMs / 6_000 - percent)).toBeLessThan(3);
    expect(watch.warnings()).toEqual([expect.stringMatching(`^a is stalled \\d+% of the time.*: ${text}`)]);
    expect(warn).toHaveBeenCalledExactlyOnceWith(
      { event: "node-slow", cause, stalledPercent: expect.any(Number) },
      expect.any(String),
    );
  },
);

test("the warning outlasts a short calm, and ends with a longer one", async () => {
  const { watch, run } = watched();
  await run(40, throttled);
  await run(12, calm);
  expect(watch.warnings()).toHaveLength(1);
  await run(20, calm);
  expect([watch.warnings(), watch.read().cause]).toEqual([[], null]);
});

test.each<[string, number, Pattern]>([
  ["a throttled warm-up of 20 s", 20, throttled],
  ["one throttled period a second on eight cores", 60, { cycleMs: 1_000, stallMs: 0, throttledMs: 400 }],
  ["one pause of ten minutes", 600, { cycleMs: 600_000, stallMs: 600_000 }],
  ["a timer delay of up to 15 ms", 40, { cycleMs: 50, stallMs: 15 }],
  ["a garbage collection of 100 ms every 2 s", 120, { cycleMs: 2_000, stallMs: 100, isBusy: true }],
])("%s causes no warning", async (_, seconds, pattern) => {
  const { warn, run } = watched();
  await run(seconds, pattern);
  await run(40, calm);
  expect(warn).not.toHaveBeenCalled();
});

test.each([{ hasRequests: false }, { isShared: false }])(
  "a node with %o delays nobody, so its stalls are only counted",
  async (options) => {
    const { watch, warn, run } = watched(options);
    await run(45, throttled);
    expect(warn).not.toHaveBeenCalled();
    expect(watch.read().stalledMs).toBeGreaterThan(0);
  },
);

test("a closed watch has no timer, even if its node becomes ready afterwards", () => {
  const { watch, runtime } = watched();
  watch.close();
  watch.start();
  expect(runtime.timers).toBe(0);
});
