/** Finishes the nodes' work synchronously when the process exits without a graceful shutdown. */
import { systemRuntime } from "../base/runtime.ts";

/** How long one node may block an exit. Shorter than the 10 s after which Docker kills a container. */
const exitMsMax = 8_000;

const isDeno = process.versions.deno !== undefined;

/**
 * `drain` precedes the application's `exit` listeners, any of which may end the process at once. `leave` follows those
 * that were added before the node started, so that their writes arrive.
 */
export type ExitStep = "drain" | "leave";

/** Blocks until the step is done, or for at most `timeoutMs`. */
export type ExitHandler = (step: ExitStep, timeoutMs: number) => void;

/** Each node's exit handler, and how many ms it has blocked. Module-level because an exit ends all nodes. */
const handlers = new Map<ExitHandler, number>();
let extendedUntilMs = 0;
let hasFailed = false;

/** Calls `handler` on `process.exit()`, an uncaught exception or an empty event loop. Returns an undo function. */
export function onProcessExit(handler: ExitHandler): () => void {
  if (handlers.size === 0) {
    process.prependListener("exit", drain);
    if (isDeno) process.on("uncaughtExceptionMonitor", onUncaughtError);
  }
  process.off("exit", leave).on("exit", leave);
  handlers.set(handler, 0);
  return () => {
    if (!handlers.delete(handler) || handlers.size > 0) return;
    process.off("exit", drain);
    process.off("exit", leave);
    process.off("uncaughtExceptionMonitor", onUncaughtError);
  };
}

/** Exempts the next `durationMs` from the limit on how long an exit may block. */
export function extendExit(durationMs: number): void {
  extendedUntilMs = systemRuntime.monotonicMs() + durationMs;
}

/** Makes the exit code 1, unless it reports a failure already. */
export function failProcess(): void {
  hasFailed = true;
  if (!Number(process.exitCode)) process.exitCode = 1;
}

/** Whether the process should exit with its code, instead of letting a signal end it. */
export function hasProcessFailed(): boolean {
  return hasFailed;
}

/** Runs the handlers when no `exit` event will come. Without `mayBlock`, they only report lost writes. */
export function runExitHandlers(mayBlock: boolean): void {
  runStep("leave", mayBlock);
  handlers.clear();
}

function drain(): void {
  runStep("drain", true);
}

function leave(): void {
  runStep("leave", true);
}

function runStep(step: ExitStep, mayBlock: boolean): void {
  for (const [handler, usedMs] of handlers) {
    const nowMs = systemRuntime.monotonicMs();
    const countedFromMs = Math.max(nowMs, extendedUntilMs);
    handler(step, mayBlock ? countedFromMs - nowMs + Math.max(exitMsMax - usedMs, 0) : 0);
    handlers.set(handler, usedMs + Math.max(systemRuntime.monotonicMs() - countedFromMs, 0));
  }
}

/**
 * Deno ends without an `exit` event after an uncaught error. Only a rejection is certain to be fatal at this point: a
 * listener of the global `error` event may still handle an exception, and the application would have lost its node.
 */
function onUncaughtError(_: Error, origin: NodeJS.UncaughtExceptionOrigin): void {
  const isHandled =
    process.listenerCount("uncaughtException") > 0 || process.hasUncaughtExceptionCaptureCallback?.();
  if (origin === "unhandledRejection" && !isHandled) runExitHandlers(true);
}

interface Warning {
  readonly message: string;
  readonly name?: string;
  readonly code?: string | undefined;
  readonly detail?: string | undefined;
}

/** Emits a warning synchronously. `process.emitWarning` and some loggers wait for a tick that never comes. */
export function warnAtExit({
  message,
  name = "RingcacheWarning",
  code = "RINGCACHE_EXIT",
  detail,
}: Warning): void {
  process.emit("warning", Object.assign(new Error(message), { name, code, detail }));
}
