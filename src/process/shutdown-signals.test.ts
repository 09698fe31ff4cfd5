import { expect, onTestFinished, test } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { ShutdownSignals } from "./shutdown-signals.ts";

/** The virtual time after which the application's listener gets the signal, during a handover that never ends. */
async function delayMsOf(progressAt: (nowMs: number) => number | undefined): Promise<number> {
  const runtime = new ManualRuntime();
  const startMs = runtime.monotonicMs();
  const never = () => new Promise<void>(() => {});
  const handle = {
    isStalled: false,
    get backgroundProgress() {
      return progressAt(runtime.monotonicMs() - startMs);
    },
  };
  const others = process.listeners("SIGTERM");
  onTestFinished(() => {
    for (const listener of others) process.on("SIGTERM", listener);
  });
  let delayMs = Number.NaN;
  process.removeAllListeners("SIGTERM").once("SIGTERM", () => (delayMs = runtime.monotonicMs() - startMs));
  new ShutdownSignals({ runtime, handle, drain: never, terminate: never, closed: Promise.resolve() });
  process.emit("SIGTERM", "SIGTERM");
  for (let i = 0; i < 220; i++) await runtime.advance(50);
  return delayMs;
}

test.each([
  ["makes no progress", () => 0, 400],
  ["stops after two seconds", (nowMs: number) => Math.min(nowMs, 2_000), 2_400],
  ["keeps advancing", (nowMs: number) => nowMs, 10_000],
  ["would end with the process", () => undefined, 10_000],
])("how long the application's listener waits for a handover that %s", async (_, progressAt, delayMs) => {
  expect(await delayMsOf(progressAt)).toBe(delayMs);
});
