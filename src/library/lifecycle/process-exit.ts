/** Hands a node's partitions over when its process ends without a shutdown, which only a node on its own thread can do. */
import { isMainThread } from "node:worker_threads";
import { microtask } from "../../base/runtime.ts";
import { warnOnce } from "../../config/options.ts";

/** Shorter than the 10 s after which Docker kills a container. */
const exitMsMax = 8_000;
/**
 * A closed terminal and a restart by nodemon. Unlike SIGTERM and SIGINT, they mean a shutdown only if the application
 * has no listener.
 */
const fatalSignals = process.platform === "win32" ? (["SIGHUP"] as const) : (["SIGHUP", "SIGUSR2"] as const);

const isDeno = process.versions.deno !== undefined;

/** One per cluster. Module-level because a signal ends all nodes of the process. */
const handOvers = new Set<(timeoutMs: number) => void>();

/**
 * Calls `handOver`, which must block until it is done, on `process.exit()`, an uncaught exception, an empty event loop
 * and fatal signals other than those of `ShutdownSignals`. Returns a function that undoes this.
 */
export function onProcessExit(handOver: (timeoutMs: number) => void): () => void {
  if (!isMainThread) {
    warnOnce(
      "sharedCache.thread",
      () =>
        "sharedCache is used in a worker thread: unless that thread calls close(), its entries may not be handed over when it ends",
    );
  }
  if (handOvers.size === 0) {
    process.on("exit", exiting);
    if (isDeno) process.on("uncaughtExceptionMonitor", failing);
    for (const signal of fatalSignals) process.prependListener(signal, signalled);
  }
  handOvers.add(handOver);
  return () => {
    if (!handOvers.delete(handOver) || handOvers.size > 0) return;
    process.off("exit", exiting);
    process.off("uncaughtExceptionMonitor", failing);
    for (const signal of fatalSignals) process.off(signal, signalled);
  };
}

function exiting(): void {
  for (const handOver of handOvers) handOver(exitMsMax);
}

/**
 * Deno ends without an `exit` event after an uncaught error. Only a rejection is certain to be fatal at this point: a
 * listener of the global `error` event may still handle an exception, and the application would have lost its node.
 */
function failing(_: Error, origin: NodeJS.UncaughtExceptionOrigin): void {
  const isHandled =
    process.listenerCount("uncaughtException") > 0 || process.hasUncaughtExceptionCaptureCallback?.();
  if (origin === "unhandledRejection" && !isHandled) exiting();
}

function signalled(signal: NodeJS.Signals): void {
  // Nodemon's recipe is a `once` listener that raises the signal again, which then comes back here.
  if (process.rawListeners(signal).some((listener) => "listener" in listener)) return;
  // Libraries such as signal-exit end the process only if theirs is the last listener, so step aside for this signal.
  process.off(signal, signalled);
  if (process.listenerCount(signal) > 0) {
    microtask(() => handOvers.size > 0 && process.prependListener(signal, signalled));
    return;
  }
  exiting();
  process.kill(process.pid, signal);
}
