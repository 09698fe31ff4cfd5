/** Finishes the work of the process's nodes when it ends without a shutdown. Nothing asynchronous runs any more by then. */
import { systemRuntime } from "../../base/runtime.ts";

/** Shorter than the 10 s after which Docker kills a container. */
const exitMsMax = 8_000;

const isDeno = process.versions.deno !== undefined;

/**
 * `drain` precedes the application's `exit` listeners, any of which may end the process at once. `leave` follows those that
 * were added before the node started, so that their writes arrive.
 */
export type ExitStep = "drain" | "leave";

/** Blocks until the step is done, or for at most `timeoutMs`. */
export type ExitHandler = (step: ExitStep, timeoutMs: number) => void;

/** One per node, with the time that it has used. Module-level because an exit ends all nodes of the process. */
const handlers = new Map<ExitHandler, number>();
let extendedUntilMs = 0;

/** Calls `handler` on `process.exit()`, an uncaught exception and an empty event loop. Returns a function that undoes this. */
export function onProcessExit(handler: ExitHandler): () => void {
  if (handlers.size === 0) {
    process.prependListener("exit", drain);
    if (isDeno) process.on("uncaughtExceptionMonitor", failing);
  }
  process.off("exit", leave).on("exit", leave);
  handlers.set(handler, 0);
  return () => {
    if (!handlers.delete(handler) || handlers.size > 0) return;
    process.off("exit", drain);
    process.off("exit", leave);
    process.off("uncaughtExceptionMonitor", failing);
  };
}

/** Adds the rest of `durationMs`, counted from now, to the time for which an exit may block. */
export function extendExit(durationMs: number): void {
  extendedUntilMs = systemRuntime.monotonicMs() + durationMs;
}

/** For a process that is about to end without an `exit` event. Unless it `mayBlock`, lost writes are only reported. */
export function prepareToDie(mayBlock: boolean): void {
  run("leave", mayBlock);
  handlers.clear();
}

function drain(): void {
  run("drain", true);
}

function leave(): void {
  run("leave", true);
}

function run(step: ExitStep, mayBlock: boolean): void {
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
function failing(_: Error, origin: NodeJS.UncaughtExceptionOrigin): void {
  const isHandled =
    process.listenerCount("uncaughtException") > 0 || process.hasUncaughtExceptionCaptureCallback?.();
  if (origin === "unhandledRejection" && !isHandled) prepareToDie(true);
}
