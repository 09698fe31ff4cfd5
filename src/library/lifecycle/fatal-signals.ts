/** Treats a signal that is about to end the process as an exit, because Node emits no `exit` event for it. */
import { constants } from "node:os";
import { microtask } from "../../base/runtime.ts";
import { prepareToDie } from "./process-exit.ts";

/**
 * A closed terminal and a restart by nodemon. Unlike SIGTERM and SIGINT, they mean a shutdown only if the application
 * has no listener.
 */
const alwaysWatched: readonly NodeJS.Signals[] =
  process.platform === "win32" ? ["SIGHUP"] : ["SIGHUP", "SIGUSR2"];
/** SIGQUIT is watched only beside another listener, so that it can still end a process whose event loop is stuck. */
const watched: readonly NodeJS.Signals[] = [...alwaysWatched, "SIGQUIT"];
const fatal: readonly NodeJS.Signals[] = [...watched, "SIGTERM", "SIGINT", "SIGKILL"];

/** The kernel discards the signals of a container's first process, unless it has a listener. */
const survivesSignals = process.pid === 1;

let nodes = 0;
let stopIntercepting: (() => void) | undefined;

/** Returns a function that undoes this. Call that once. */
export function watchFatalSignals(): () => void {
  if (nodes++ === 0) for (const signal of watched) listen(signal);
  return () => {
    if (--nodes > 0) return;
    for (const signal of watched) process.off(signal, signalled);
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
    // SIGKILL is a watchdog's last resort.
    if (Number(pid) === process.pid && isFatal) prepareToDie(mayBlock && name !== "SIGKILL");
    return kill.call(process, pid, signal);
  };
  process.kill = intercepting;
  return () => {
    if (process.kill === intercepting) process.kill = kill;
  };
}

function listen(signal: NodeJS.Signals): void {
  const isWanted = alwaysWatched.includes(signal) || process.listenerCount(signal) > 0;
  if (isWanted && nodes > 0 && !survivesSignals) process.prependListener(signal, signalled);
}

/** Unlike a real signal, an application's `process.emit("SIGHUP")` passes no name. */
function signalled(signal: NodeJS.Signals): void {
  if (!watched.includes(signal)) return;
  stopIntercepting ??= interceptRaisedSignals(true);
  // Nodemon's recipe is a `once` listener that raises the signal again, which then comes back here.
  if (process.rawListeners(signal).some((listener) => "listener" in listener)) return;
  // The other listeners must find the process as it would be without ringcache.
  process.off(signal, signalled);
  microtask(() => listen(signal));
  if (process.listenerCount(signal) === 0) process.kill(process.pid, signal);
}
