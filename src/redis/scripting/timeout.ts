/**
 * Enforces `--script-timeout`. Unlike in Redis, a command may need a round trip to another node. So that a script's success
 * doesn't depend on the network, each command extends its timeout, up to a number that ends endless loops.
 * Its longest wait doesn't count either, so a failover doesn't cause a timeout.
 */
import type { Runtime, Timer } from "../../base/runtime.ts";

const commandMs = 3;
/** In timeouts. */
const extensionMax = 10;
/** Per millisecond of the timeout: 40,000 by default. A script with more gets no extension at all. */
const commandsPerMs = 10;
/** Per timeout or request deadline, whichever is shorter. */
const checks = 5;

export interface TimeoutListener {
  timedOut(): void;
  /** Called at each check that finds it still running, and not stuck on a command. */
  isSlow(): void;
}

export class ScriptTimeout {
  /** How many the script has called. */
  commands = 0;
  readonly #runtime: Runtime;
  readonly #timeoutMs: number;
  readonly #listener: TimeoutListener;
  readonly #startMs: number;
  readonly #intervalMs: number;
  #timer: Timer;
  /** Undefined: no command is in flight. */
  #sentAtMs: number | undefined;
  #longestWaitMs = 0;

  constructor(runtime: Runtime, timeoutMs: number, requestDeadlineMs: number, listener: TimeoutListener) {
    this.#runtime = runtime;
    this.#timeoutMs = timeoutMs;
    this.#listener = listener;
    this.#startMs = runtime.monotonicMs();
    this.#intervalMs = Math.min(timeoutMs, requestDeadlineMs) / checks;
    this.#timer = runtime.after(this.#intervalMs, this.#check);
  }

  get elapsedMs(): number {
    return this.#runtime.monotonicMs() - this.#startMs;
  }

  get leftMs(): number {
    const counted = this.commands > this.#timeoutMs * commandsPerMs ? 0 : this.commands;
    const extensionMs = Math.min(counted * commandMs, extensionMax * this.#timeoutMs);
    return this.#timeoutMs + extensionMs + Math.max(this.#longestWaitMs, this.#waitMs) - this.elapsedMs;
  }

  commandsSent(): void {
    this.#sentAtMs = this.#runtime.monotonicMs();
  }

  commandsAnswered(): void {
    this.#longestWaitMs = Math.max(this.#longestWaitMs, this.#waitMs);
    this.#sentAtMs = undefined;
  }

  get #waitMs(): number {
    return this.#sentAtMs === undefined ? 0 : this.#runtime.monotonicMs() - this.#sentAtMs;
  }

  cancel(): void {
    this.#timer.cancel();
  }

  readonly #check = (): void => {
    const { leftMs } = this;
    if (leftMs <= 0) {
      this.#listener.timedOut();
      return;
    }
    this.#timer = this.#runtime.after(Math.min(leftMs, this.#intervalMs), this.#check);
    if (this.#waitMs < this.#intervalMs / 2) this.#listener.isSlow();
  };
}
