import type { Runtime, Timer } from "../../../base/runtime.ts";

/** A timer that is later than this was held up by the application. */
const blockedMsMin = 10;
const graceMsMax = 100;

/**
 * A runtime whose timers let the node's answers go first. After the event loop was blocked, timers fire before the
 * messages that arrived meanwhile are read, and before queued requests are sent. A timeout would blame the cache for that.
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
