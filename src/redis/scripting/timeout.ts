/**
 * Enforces `--script-timeout`. Unlike in Redis, a command may need a round trip to another node. So that a script's success
 * doesn't depend on the network, each command extends its timeout, up to a number that ends endless loops.
 * Its longest wait for a result doesn't count, so a failover doesn't cause a timeout. Nor does its wait for a thread.
 */
import type { Runtime, Timer } from "../../base/runtime.ts";

const commandMs = 3;
/** The longest extension, as a multiple of the timeout. */
const extensionMax = 10;
/**
 * The command limit per millisecond of the timeout, which makes 40,000 commands by default. A script with
 * more gets no extension at all.
 */
const commandsPerMs = 10;
/** The number of checks per timeout or request deadline, whichever is shorter. */
const checks = 5;
/** A series of scripts that each take this long can keep other clients waiting beyond their deadline. */
const slowMs = 50;

export interface TimeoutListener {
  timedOut(): void;
  /**
   * Called at each check that finds the script still running and not stuck on a command, and at the end of a
   * slow script.
   */
  isSlow(): void;
}

export class ScriptTimeout {
  /** The number of commands that the script has called. */
  commands = 0;
  readonly #runtime: Runtime;
  readonly #timeoutMs: number;
  readonly #listener: TimeoutListener;
  #startMs: number;
  readonly #intervalMs: number;
  #timer: Timer;
  /** Undefined: no command is in flight. */
  #sentAtMs: number | undefined;
  #longestWaitMs = 0;
  /** Undefined unless the timeout is paused. */
  #pausedAtMs: number | undefined;

  constructor(runtime: Runtime, timeoutMs: number, requestDeadlineMs: number, listener: TimeoutListener) {
    this.#runtime = runtime;
    this.#timeoutMs = timeoutMs;
    this.#listener = listener;
    this.#startMs = runtime.monotonicMs();
    this.#intervalMs = Math.min(timeoutMs, requestDeadlineMs) / checks;
    this.#timer = runtime.after(this.#intervalMs, this.#check);
  }

  /** Excludes pauses. */
  get elapsedMs(): number {
    return (this.#pausedAtMs ?? this.#runtime.monotonicMs()) - this.#startMs;
  }

  set isPaused(isPaused: boolean) {
    const nowMs = this.#runtime.monotonicMs();
    this.#startMs += nowMs - (this.#pausedAtMs ?? nowMs);
    this.#pausedAtMs = isPaused ? nowMs : undefined;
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

  end(): void {
    this.#timer.cancel();
    if (this.elapsedMs - this.#longestWaitMs >= slowMs) this.#listener.isSlow();
  }

  readonly #check = (): void => {
    const { leftMs } = this;
    if (leftMs <= 0) {
      this.#listener.timedOut();
      return;
    }
    this.#timer = this.#runtime.after(
      this.#pausedAtMs === undefined ? Math.min(leftMs, this.#intervalMs) : this.#intervalMs,
      this.#check,
    );
    if (this.#waitMs < this.#intervalMs / 2) this.#listener.isSlow();
  };
}
