import type { Runtime, Timer } from "../../../base/runtime.ts";

/** A timer that fires at least this late indicates a blocked event loop. */
const blockedMsMin = 10;
const graceMsMax = 100;

/**
 * A runtime that postpones late timers to prevent false timeouts. After the event loop was blocked, timers would fire
 * before the node's replies are read, and before queued requests are sent.
 */
export function patientRuntime(runtime: Runtime): Runtime {
  const after = (delayMs: number, fn: () => void): Timer => {
    const dueAtMs = runtime.monotonicMs() + delayMs;
    let timer = runtime.after(delayMs, () => {
      const lateMs = runtime.monotonicMs() - dueAtMs;
      if (lateMs < blockedMsMin) fn();
      else timer = runtime.after(Math.min(lateMs, graceMsMax), fn);
    });
    return { cancel: () => timer.cancel() };
  };
  return { ...runtime, after };
}
