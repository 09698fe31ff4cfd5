/** Treats a signal that is about to end the process as an exit, because Node emits no `exit` event for it. */
import cluster from "node:cluster";
import { constants } from "node:os";
import { microtask } from "../base/runtime.ts";
import { runExitHandlers } from "./process-exit.ts";

/**
 * The signals of a closed terminal (SIGHUP) and a nodemon restart (SIGUSR2). Unlike SIGTERM and SIGINT, they mean a
 * shutdown only if the application has no listener.
 */
const alwaysWatched: readonly NodeJS.Signals[] =
  process.platform === "win32" ? ["SIGHUP"] : ["SIGHUP", "SIGUSR2"];
/** SIGQUIT is watched only if it has another listener, so that it can still kill a process with a stuck event loop. */
const watched: readonly NodeJS.Signals[] = [...alwaysWatched, "SIGQUIT"];
const fatal: readonly NodeJS.Signals[] = [...watched, "SIGTERM", "SIGINT", "SIGKILL"];

/** The kernel discards signals to PID 1, a container's first process, unless that process has a listener. */
const survivesSignals = process.pid === 1;

let watcherCount = 0;
const finishers = new Set<() => Promise<void> | undefined>();
let stopIntercepting: (() => void) | undefined;

/**
 * Runs the exit handlers before a signal kills the process. A signal without another listener, and the end of a
 * `node:cluster` primary, first wait for `finish`, which must not reject. Call the returned function once to stop watching.
 */
export function watchFatalSignals(finish?: () => Promise<void> | undefined): () => void {
  if (finish !== undefined) finishers.add(finish);
  if (watcherCount++ === 0) {
    for (const signal of watched) listen(signal);
    cluster.worker?.on("disconnect", onDisconnect);
  }
  return () => {
    if (finish !== undefined) finishers.delete(finish);
    if (--watcherCount > 0) return;
    for (const signal of watched) process.off(signal, onSignal);
    cluster.worker?.off("disconnect", onDisconnect);
    stopIntercepting?.();
    stopIntercepting = undefined;
  };
}

/**
 * Wraps `process.kill` once a signal has arrived. Listeners such as those of signal-exit and NestJS end the process by
 * raising the signal again. A further listener can't catch that, because many do so only if no other listener is left.
 * Returns a function that undoes this.
 */
export function interceptRaisedSignals(mayBlock: boolean): () => void {
  const { kill } = process;
  const intercepting: typeof kill = (pid, signal) => {
    const name = fatal.find((one) => one === (signal ?? "SIGTERM") || constants.signals[one] === signal);
    const isFatal = name !== undefined && process.listenerCount(name) === 0 && !survivesSignals;
    // Don't delay SIGKILL, which is a watchdog's last resort.
    if (Number(pid) === process.pid && isFatal) runExitHandlers(mayBlock && name !== "SIGKILL");
    return kill.call(process, pid, signal);
  };
  process.kill = intercepting;
  return () => {
    if (process.kill === intercepting) process.kill = kill;
  };
}

/** A `node:cluster` worker exits as soon as its primary has ended, unless the disconnection counts as intended. */
function onDisconnect(): void {
  if (finishers.size === 0 || cluster.worker!.exitedAfterDisconnect) return;
  cluster.worker!.exitedAfterDisconnect = true;
  void finishAll().then(() => process.exit());
}

function finishAll(): Promise<unknown> {
  return Promise.all(Array.from(finishers, (finish) => finish()));
}

function listen(signal: NodeJS.Signals): void {
  const isWanted = alwaysWatched.includes(signal) || process.listenerCount(signal) > 0;
  if (isWanted && watcherCount > 0 && !survivesSignals) process.prependListener(signal, onSignal);
}

/** Ignores an application's `process.emit("SIGHUP")`, which unlike a real signal passes no signal name. */
function onSignal(signal: NodeJS.Signals): void {
  if (!watched.includes(signal)) return;
  stopIntercepting ??= interceptRaisedSignals(true);
  // Nodemon's recipe is a `once` listener that raises the signal again, which then comes back here.
  if (process.rawListeners(signal).some((listener) => "listener" in listener)) return;
  // The other listeners must find the process as it would be without ringcache.
  process.off(signal, onSignal);
  microtask(() => listen(signal));
  if (process.listenerCount(signal) > 0) return;
  const raise = (): void => {
    process.off(signal, onSignal);
    process.kill(process.pid, signal);
  };
  if (finishers.size === 0) raise();
  else void finishAll().then(raise);
}
