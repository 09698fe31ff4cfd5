/** Applies one deadline and one abort mechanism to all steps of a node's startup. */

import { backoff } from "../base/backoff.ts";
import { isTransientStoreError, RingcacheError } from "../base/errors.ts";
import type { Runtime, Timer } from "../base/runtime.ts";
import type { Log } from "../telemetry/log.ts";

const retryDelayMs = backoff({ firstMs: 50, maxMs: 1_000 });
/** How often startup considers logging what it is waiting for. A faster startup logs nothing. */
const progressLogMs = 2_000;

export interface StartupOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly timeoutMs: number;
  /** Rewords a pending step for messages. */
  readonly describe?: ((waitsFor: string) => string) | undefined;
}

export class Startup {
  readonly #runtime: Runtime;
  readonly #log: Log;
  readonly #timeoutMs: number;
  readonly #describe: (waitsFor: string) => string;
  #deadline: Timer;
  /** The deadline, on the monotonic clock. */
  #endsAtMs: number;
  readonly #failure: Promise<never>;
  isAborted = false;
  /** The last attempt to use the coordination store has failed. */
  isStoreFailing = false;
  /** Returns why the partition map is unavailable, or an empty string. Messages prefer this to the pending step. */
  cause: () => string = () => "";
  /** Why the node can't be admitted at present, or an empty string. Startup continues, because that may change. */
  refusal: () => string = () => "";
  #fail: (error: RingcacheError) => void = () => {};
  #isOver = false;
  #retry: Timer | undefined;
  #progressTimer: Timer;
  #lastLogged = "";
  /** The latest error from the coordination store. */
  #lastFailure: RingcacheError | undefined;
  /** The pending step; empty while the node does local work. */
  #waitsFor = "the coordination store";

  constructor({ runtime, log, timeoutMs, describe = (waitsFor) => waitsFor }: StartupOptions) {
    this.#describe = describe;
    this.#runtime = runtime;
    this.#log = log;
    this.#failure = new Promise((_resolve, reject) => {
      this.#fail = reject;
    });
    // Avoid an unhandled rejection if no step is waiting.
    this.#failure.catch(() => {});
    this.#timeoutMs = timeoutMs;
    this.#endsAtMs = runtime.monotonicMs() + timeoutMs;
    this.#deadline = this.#armDeadline();
    this.#progressTimer = this.#scheduleProgressLog();
  }

  /** Reports an error from the coordination store. A permanent error aborts startup. */
  readonly storeFailed = (error: RingcacheError): void => {
    if (this.#isOver) return;
    if (error.code === "COORDINATION_REFUSED") {
      this.#end(error);
      return;
    }
    this.#lastFailure = error;
    this.isStoreFailing = true;
  };

  /** Describes the step that startup is waiting for; empty during local work, and once startup has ended. */
  get awaited(): string {
    if (this.#isOver || this.#waitsFor === "") return "";
    const cause = this.cause();
    return cause === "" ? this.#describe(this.#waitsFor) : `the partition map, because ${cause}`;
  }

  /** Aborts startup. Pending steps reject with CLOSED. */
  abort(): void {
    if (!this.#isOver) this.isAborted = true;
    this.#end(new RingcacheError("CLOSED", "startup was aborted"));
  }

  /** Stops all timers. Call it when startup has succeeded or failed. */
  close(): void {
    this.#isOver = true;
    this.#deadline.cancel();
    this.#retry?.cancel();
    this.#progressTimer.cancel();
  }

  /** Settles as `step` does, or rejects as soon as the start can't succeed any more. */
  within<T>(waitsFor: string, step: Promise<T>): Promise<T> {
    this.#waitsFor = waitsFor;
    return Promise.race([this.#failure, step]);
  }

  /** Like {@link within}, but pauses the deadline. For finite local work that logs its own progress. */
  async untimed<T>(step: Promise<T>): Promise<T> {
    const fromMs = this.#runtime.monotonicMs();
    this.#deadline.cancel();
    try {
      return await this.within("", step);
    } finally {
      this.#endsAtMs += this.#runtime.monotonicMs() - fromMs;
      if (!this.#isOver) this.#deadline = this.#armDeadline();
    }
  }

  /** Retries `step` with backoff while it returns undefined or fails with a transient store error. */
  async until<T>(waitsFor: string, step: () => Promise<T | undefined>): Promise<T> {
    for (let retries = 0; ; retries++) {
      try {
        const result = await this.within(waitsFor, step());
        this.isStoreFailing = false;
        if (result !== undefined) return result;
      } catch (error) {
        if (this.#isOver || !isTransientStoreError(error)) throw error;
        this.storeFailed(error);
      }
      const pause = new Promise<void>((resolve) => {
        this.#retry = this.#runtime.after(retryDelayMs(retries), resolve);
      });
      await this.within(waitsFor, pause);
    }
  }

  /** Logs what startup is waiting for, and again whenever that or the store's last error changes. */
  #scheduleProgressLog(): Timer {
    return this.#runtime.after(progressLogMs, () => {
      this.#progressTimer = this.#scheduleProgressLog();
      const what = this.#waitsFor;
      if (what === "") return;
      const error = this.#lastFailure?.message;
      const text = `startup is waiting for ${this.awaited}${error === undefined ? "" : `: ${error}`}`;
      if (text === this.#lastLogged) return;
      this.#lastLogged = text;
      this.#log.warn({ event: "start-waits", for: what, ...(error !== undefined && { error }) }, text);
    });
  }

  #armDeadline(): Timer {
    return this.#runtime.after(this.#endsAtMs - this.#runtime.monotonicMs(), () => this.#timedOut());
  }

  #timedOut(): void {
    const last = this.#lastFailure;
    const why = last === undefined ? "" : `; last error: ${last.message}`;
    const message = `startup timed out after ${this.#timeoutMs} ms waiting for ${this.awaited}${why}`;
    this.#end(new RingcacheError("DEADLINE_EXCEEDED", message, { cause: last }));
  }

  #end(error: RingcacheError): void {
    if (this.#isOver) return;
    this.close();
    this.#fail(error);
  }
}
