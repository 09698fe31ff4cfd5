/** Starts a node while the application already runs, and retries until it has joined. */
import { type ErrorCode, messageOf, RingcacheError } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import { type JoinStatus, notJoinedMessage } from "./joining.ts";

/** How long loads wait for a join that has neither succeeded nor failed, and readiness for one that makes no progress. */
const graceMs = 3_000;
/** The wait for progress is counted in checks, so that a blocked event loop doesn't use it up. */
const checkEveryMs = 250;
const retryMsMin = 100;
const retryMsMax = 1_000;
const refusedRetryMs = 10_000;

/** These need an operator, so calls don't wait for the next attempt. */
const refusalCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "OPTION_INVALID",
  "COORDINATION_REFUSED",
  "PARTITIONS_MISMATCH",
  "RELEASE_REFUSED",
  "DATA_DIR_FOREIGN",
  "DATA_DIR_TOO_NEW",
  "DATA_CORRUPT",
]);

export interface JoinAttempt {
  readonly signal: AbortSignal;
  /** The attempt replaces this once it has reached the coordination store. */
  isProgressing: () => boolean;
}

export interface BackgroundJoinOptions<Started> {
  readonly runtime: Runtime;
  readonly log: Log;
  /** One attempt. It leaves nothing open if it fails, and rejects soon after its signal aborts. */
  start(attempt: JoinAttempt): Promise<Started>;
  joined(started: Started): void;
  changed(status: JoinStatus): void;
}

export class BackgroundJoin<Started> {
  readonly #options: BackgroundJoinOptions<Started>;
  readonly #reported = new Set<string>();
  readonly #grace: Timer;
  #check: Timer | undefined;
  #retry: Timer | undefined;
  /** These three belong to the latest attempt. */
  #attempt!: JoinAttempt;
  #abort!: AbortController;
  #ended!: Promise<void>;
  #isStopped = false;

  constructor(options: BackgroundJoinOptions<Started>) {
    this.#options = options;
    this.#grace = options.runtime.after(graceMs, () => this.#report(false));
    this.#checkProgress(0);
    this.#run(retryMsMin);
  }

  /** Gives up. Resolves when no attempt is running; the last one may have succeeded. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#abort.abort();
    this.#cancelTimers();
    await this.#ended;
  }

  #run(retryMs: number): void {
    const { joined, runtime, start } = this.#options;
    const succeeded = (started: Started): void => {
      this.#cancelTimers();
      joined(started);
    };
    const failed = (error: unknown): void => {
      if (this.#isStopped) return;
      const refusal = error instanceof RingcacheError && refusalCodes.has(error.code) ? error : undefined;
      this.#warn(error, this.#report(true, error, refusal));
      const again = (): void => this.#run(Math.min(2 * retryMs, retryMsMax));
      this.#retry = runtime.after(refusal === undefined ? retryMs : refusedRetryMs, again);
    };
    this.#abort = new AbortController();
    this.#attempt = { signal: this.#abort.signal, isProgressing: () => false };
    this.#ended = start(this.#attempt).then(succeeded, failed);
  }

  #checkProgress(idleMs: number): void {
    this.#check = this.#options.runtime.after(checkEveryMs, () => {
      if (this.#attempt.isProgressing()) this.#checkProgress(0);
      else if (idleMs + checkEveryMs < graceMs) this.#checkProgress(idleMs + checkEveryMs);
      else this.#report(true);
    });
  }

  /** Returns the message of the status. */
  #report(isStuck: boolean, cause?: unknown, refusal?: RingcacheError): string {
    if (isStuck) this.#cancelTimers();
    const message = cause === undefined ? notJoinedMessage : `${notJoinedMessage}: ${messageOf(cause)}`;
    const error = new RingcacheError("NOT_READY", message, { cause });
    this.#options.changed({ isOverdue: true, isStuck, error, refusal });
    return message;
  }

  #warn(error: unknown, message: string): void {
    const code = error instanceof RingcacheError ? error.code : "INTERNAL";
    if (this.#reported.has(code)) return;
    this.#reported.add(code);
    this.#options.log.warn({ event: "join-failed", code, error: messageOf(error) }, message);
    // Also emit a process warning: the log is silent by default, and the application works without its cache,
    // so the failure could go unnoticed.
    process.emitWarning(message, { type: "RingcacheWarning", code });
  }

  #cancelTimers(): void {
    for (const timer of [this.#grace, this.#check, this.#retry]) timer?.cancel();
  }
}
