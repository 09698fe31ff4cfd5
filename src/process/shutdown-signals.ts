/**
 * Hands a node's partitions over on SIGTERM and SIGINT, before the application's own shutdown begins.
 *
 * An application's listener may end the process at any moment, by `process.exit` or by raising the signal again, and
 * nothing asynchronous can run after that. So its listeners are replaced by placeholders, and receive the signal after
 * the handover. All state is in the listener list, which several caches and copies of this module can share.
 */
import { constants } from "node:os";
import { keptAlive, microtask, type Runtime } from "../base/runtime.ts";
import { interceptRaisedSignals } from "./fatal-signals.ts";
import { extendExit, failProcess, hasProcessFailed, runExitHandlers } from "./process-exit.ts";

const signals = ["SIGTERM", "SIGINT"] as const;
type Signal = (typeof signals)[number];

/** The application's shutdown begins after this long, even if the handover is still running. */
const delayMsMax = 10_000;
/** After this long, a stalled handover is abandoned. */
const stalledAfterMs = 3_000;
/** A background handover that is idle for this long stops delaying the application's shutdown. PM2 allows 1.6 s. */
const idleMsMax = 400;
const checkEveryMs = 50;
/**
 * A repeated signal within this time is ignored, because process managers and `npm run` forward signals that
 * the terminal has also sent.
 */
const duplicateMs = 1_000;

const isOwn = Symbol.for("ringcache.shutdown-listener");
const replaced = Symbol.for("ringcache.replaced-listener");

interface Listener {
  (signal: Signal): void;
  /** The original listener, which `process.off` and `process.listeners` see, as with the wrappers of `once`. */
  readonly listener?: Listener;
  readonly [isOwn]?: true;
  readonly [replaced]?: Listener;
}

export interface HandoverProgress {
  /** The handover can't continue, because the node has lost the coordination store. */
  readonly isStalled: boolean;
  /** Changes whenever the handover advances. Undefined for a node on this thread, whose handover an exit would end. */
  readonly backgroundProgress?: number | undefined;
}

export interface Stoppable {
  readonly runtime: Runtime;
  /** Hands over the node's partitions but keeps executing operations. */
  drain(): Promise<void>;
  /** Called instead of `drain` if the signal will end the process. Closes the node, or leaves that to its exit handler. */
  terminate(): Promise<void>;
  readonly closed: Promise<void>;
  readonly handle: HandoverProgress;
  /** Unsaved entries are being written to the application's database, which its listeners may close. */
  readonly isSaving?: boolean;
}

export class ShutdownSignals {
  readonly #target: Stoppable;
  readonly #listeners = { SIGTERM: this.#listenerOf("SIGTERM"), SIGINT: this.#listenerOf("SIGINT") };
  #state: "listening" | "handing over" | "released" = "listening";
  #signalledAtMs = 0;

  constructor(target: Stoppable) {
    this.#target = target;
    for (const signal of signals) process.on(signal, this.#listeners[signal]);
    process.on("newListener", this.#onNewListener);
    this.#holdListeners();
  }

  /** Stops listening when the cache closes. A signal that is being handled still reaches the application. */
  close(): void {
    if (this.#state === "listening") this.#release();
  }

  readonly #onNewListener = (event: string | symbol): void => {
    // The event is emitted before the listener is added.
    if (signals.includes(event as Signal)) microtask(() => this.#holdListeners());
  };

  #listenerOf(signal: Signal): Listener {
    const listener = (name: Signal | undefined): void => {
      // An application's `process.emit("SIGINT")` passes no name, and doesn't end a process without listeners.
      if (name === undefined && applicationListeners(signal).length === 0) return;
      const nowMs = this.#target.runtime.monotonicMs();
      if (this.#state === "listening") {
        this.#state = "handing over";
        this.#signalledAtMs = nowMs;
        this.#handOver(signal);
      } else if (nowMs - this.#signalledAtMs >= duplicateMs) this.#passOn(signal, false);
    };
    return Object.assign(listener, { [isOwn]: true } as const);
  }

  #handOver(signal: Signal): void {
    const { runtime } = this.#target;
    const hasOwnShutdown = applicationListeners(signal).length > 0;
    const passOn = (): void => {
      // If the process exits at once, the handover and the wait for other applications keep their remaining time.
      if (this.#state !== "released") extendExit(this.#signalledAtMs + delayMsMax - runtime.monotonicMs());
      // Leave the promise callback first, so that a listener's exception stays an uncaught exception.
      runtime.soon(() => this.#passOn(signal, true));
    };
    keptAlive(runtime, hasOwnShutdown ? this.#target.drain() : this.#target.terminate()).then(
      passOn,
      (error) => {
        if (error?.code === "SAVE_FAILED" || error?.code === "HOOK_FAILED") failProcess();
        passOn();
      },
    );
    this.#supervise(hasOwnShutdown, passOn);
  }

  /** Calls `passOn` if the signal shouldn't wait for the handover any longer. */
  #supervise(hasOwnShutdown: boolean, passOn: () => void): void {
    const { runtime, handle } = this.#target;
    let last = { progress: handle.backgroundProgress, atMs: 0 };
    const check = (): void => {
      if (this.#state === "released") return;
      const waitedMs = runtime.monotonicMs() - this.#signalledAtMs;
      const progress = handle.backgroundProgress;
      if (progress === undefined || progress !== last.progress) last = { progress, atMs: waitedMs };
      if (this.#target.isSaving === true) runtime.after(checkEveryMs, check);
      else if (handle.isStalled && waitedMs >= stalledAfterMs) passOn();
      else if (hasOwnShutdown && (waitedMs >= delayMsMax || waitedMs - last.atMs >= idleMsMax)) passOn();
      else runtime.after(checkEveryMs, check);
    };
    check();
  }

  /** Delivers the signal to the application. With `mayBlock`, the end of the process waits for the handover. */
  #passOn(signal: Signal, mayBlock: boolean): void {
    if (this.#state === "released") return;
    void this.#target.closed.then(interceptRaisedSignals(mayBlock));
    if (!this.#release() || process.emit(signal, signal)) return;
    runExitHandlers(mayBlock);
    if (hasProcessFailed()) process.exit();
    process.kill(process.pid, signal);
    // The first process of a container ignores signals that it has no listener for.
    process.exit(128 + constants.signals[signal]);
  }

  /** Removes this cache's listeners. The process's last cache also restores the application's, and returns true. */
  #release(): boolean {
    this.#state = "released";
    process.off("newListener", this.#onNewListener);
    const isOther = (listener: Listener): boolean =>
      listener[isOwn] === true && !Object.values(this.#listeners).includes(listener);
    const isLast = !signals.some((signal) => listenersOf(signal).some(isOther));
    for (const signal of signals) {
      if (isLast) replaceListeners(signal, (listener) => listener[replaced] ?? listener);
      process.off(signal, this.#listeners[signal]);
    }
    return isLast;
  }

  #holdListeners(): void {
    for (const signal of signals) {
      // The application may have removed all listeners, including this one.
      if (!listenersOf(signal).includes(this.#listeners[signal])) continue;
      if (applicationListeners(signal).every((listener) => replaced in listener)) continue;
      replaceListeners(signal, (listener) => (replaced in listener ? listener : placeholderOf(listener)));
    }
  }
}

function listenersOf(signal: Signal): Listener[] {
  return process.rawListeners(signal) as Listener[];
}

function applicationListeners(signal: Signal): Listener[] {
  return listenersOf(signal).filter((listener) => listener[isOwn] !== true);
}

/** Keeps the order of the application's listeners. */
function replaceListeners(signal: Signal, replace: (listener: Listener) => Listener): void {
  const listeners = applicationListeners(signal);
  for (const listener of listeners) process.off(signal, listener);
  for (const listener of listeners) process.on(signal, replace(listener));
}

function placeholderOf(listener: Listener): Listener {
  return Object.assign(() => {}, { listener: listener.listener ?? listener, [replaced]: listener });
}
