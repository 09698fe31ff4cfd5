/**
 * Hands a node's partitions over on SIGTERM and SIGINT, before the application's own shutdown begins.
 *
 * An application's listener may end the process at any moment, by `process.exit` or by raising the signal again, and
 * nothing asynchronous can run after that. So its listeners are replaced by placeholders, and receive the signal after
 * the handover. All state is in the listener list, which several caches and copies of this module can share.
 */
import { constants } from "node:os";
import { keptAlive, microtask, type Runtime } from "../../base/runtime.ts";

const signals = ["SIGTERM", "SIGINT"] as const;
type Signal = (typeof signals)[number];

/** The application's shutdown begins after this long, even if the handover is still running. */
const delayMsMax = 10_000;
/** After this long, a stalled handover is abandoned. */
const stalledAfterMs = 3_000;
const stalledCheckMs = 250;
/**
 * A repeated signal within this time is ignored, because process managers and `npm run` forward signals that
 * the terminal has also sent.
 */
const duplicateMs = 1_000;

const isOwn = Symbol.for("ringcache.shutdown-listener");
const replaced = Symbol.for("ringcache.replaced-listener");

interface Listener {
  (signal: Signal): void;
  /** As on the wrappers of `once`: `process.off` and `process.listeners` see this function instead. */
  readonly listener?: Listener;
  readonly [isOwn]?: true;
  readonly [replaced]?: Listener;
}

export interface Stoppable {
  readonly runtime: Runtime;
  /** Hands over the node's partitions but keeps executing operations. */
  drain(): Promise<void>;
  close(): Promise<void>;
  /** The handover can't continue, because the node has lost the coordination store. */
  readonly isStalled: boolean;
}

export class ShutdownSignals {
  readonly #target: Stoppable;
  #state: "listening" | "handing over" | "released" = "listening";
  #signalledAtMs = 0;

  constructor(target: Stoppable) {
    this.#target = target;
    for (const signal of signals) process.on(signal, this.#onSignal);
    process.on("newListener", this.#onNewListener);
    this.#holdListeners();
  }

  /** The cache has closed. A signal that is being handled is still passed on. */
  close(): void {
    if (this.#state === "listening") this.#release();
  }

  readonly #onNewListener = (event: string | symbol): void => {
    // The event is emitted before the listener is added.
    if (signals.includes(event as Signal)) microtask(() => this.#holdListeners());
  };

  readonly #onSignal: Listener = Object.assign(
    (signal: Signal): void => {
      const nowMs = this.#target.runtime.monotonicMs();
      if (this.#state === "listening") {
        this.#state = "handing over";
        this.#signalledAtMs = nowMs;
        this.#handOver(signal);
      } else if (nowMs - this.#signalledAtMs >= duplicateMs) this.#passOn(signal);
    },
    { [isOwn]: true } as const,
  );

  #handOver(signal: Signal): void {
    const { runtime } = this.#target;
    const hasOwnShutdown = applicationListeners(signal).length > 0;
    // Not in a promise reaction, so that a listener's exception stays an uncaught exception.
    const passOn = (): void => runtime.soon(() => this.#passOn(signal));
    if (hasOwnShutdown) runtime.after(delayMsMax, passOn);
    const check = (): void => {
      if (this.#target.isStalled) passOn();
      else if (this.#state !== "released") runtime.after(stalledCheckMs, check);
    };
    runtime.after(stalledAfterMs, check);
    keptAlive(runtime, hasOwnShutdown ? this.#target.drain() : this.#target.close()).then(passOn, passOn);
  }

  #passOn(signal: Signal): void {
    if (this.#state === "released" || !this.#release() || process.emit(signal, signal)) return;
    process.kill(process.pid, signal);
    // The first process of a container ignores signals that it has no listener for.
    process.exit(128 + constants.signals[signal]);
  }

  /** Returns whether the application's listeners were restored, which the last cache in the process does. */
  #release(): boolean {
    this.#state = "released";
    process.off("newListener", this.#onNewListener);
    const isOther = (listener: Listener): boolean => listener[isOwn] === true && listener !== this.#onSignal;
    const isLast = !signals.some((signal) => listenersOf(signal).some(isOther));
    for (const signal of signals) {
      if (isLast) replaceListeners(signal, (listener) => listener[replaced] ?? listener);
      process.off(signal, this.#onSignal);
    }
    return isLast;
  }

  #holdListeners(): void {
    for (const signal of signals) {
      // The application may have removed all listeners, including this one.
      if (!listenersOf(signal).includes(this.#onSignal)) continue;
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
