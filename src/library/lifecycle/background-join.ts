/** `join: "background"`: starts the node while the application already runs, and holds its operations until then. */
import { type ErrorCode, messageOf, RingcacheError } from "../../base/errors.ts";
import { keptAlive, type Runtime, type Timer } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";

/** How long loads wait for a join that has neither succeeded nor failed. */
const graceMs = 3_000;
const retryMsMin = 100;
const retryMsMax = 1_000;
const refusedRetryMs = 10_000;
const waitersMax = 16_384;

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

export interface BackgroundJoinOptions<Started> {
  readonly runtime: Runtime;
  readonly log: Log;
  /** One attempt. It leaves nothing open if it fails, and rejects soon after `signal` aborts. */
  start(signal: AbortSignal): Promise<Started>;
}

/** Called once, without an error if the node has joined. */
type Waiter = (error?: RingcacheError) => void;

export class BackgroundJoin<Started> {
  /** Resolves when the first attempt has ended or has taken too long. */
  readonly firstAttempt: Promise<void>;
  /** The cache counts as unavailable: loads fall back instead of waiting. */
  isOverdue = false;
  readonly #options: BackgroundJoinOptions<Started>;
  /** Aborts the latest attempt. */
  #abort: AbortController | undefined;
  #isStopped = false;
  readonly #waiters = new Set<Waiter>();
  readonly #reported = new Set<string>();
  readonly #grace: Timer;
  #endGrace!: () => void;
  #attempt: Promise<void> | undefined;
  #retry: Timer | undefined;
  #lastFailure: unknown;
  /** While set, calls fail with it at once. */
  #refusal: RingcacheError | undefined;

  constructor(options: BackgroundJoinOptions<Started>) {
    this.#options = options;
    this.firstAttempt = new Promise((resolve) => {
      this.#endGrace = resolve;
    });
    this.#grace = options.runtime.after(graceMs, () => this.#becomeOverdue());
  }

  /** Makes attempts until one succeeds. `joined` is called before the waiters. */
  run(joined: (started: Started) => void, retryMs: number = retryMsMin): void {
    const succeeded = (started: Started): void => {
      joined(started);
      this.#grace.cancel();
      this.#endGrace();
      this.#release();
    };
    const failed = (error: unknown): void => {
      if (this.#isStopped) return;
      this.#failed(error);
      const again = (): void => this.run(joined, Math.min(2 * retryMs, retryMsMax));
      this.#retry = this.#options.runtime.after(
        this.#refusal === undefined ? retryMs : refusedRetryMs,
        again,
      );
    };
    this.#abort = new AbortController();
    this.#attempt = this.#options.start(this.#abort.signal).then(succeeded, failed);
  }

  /** Why the cache can't be used yet. */
  error(): RingcacheError {
    if (this.#isStopped) return this.#refusal!;
    const cause = this.#lastFailure;
    const why = cause === undefined ? "" : `: ${messageOf(cause)}`;
    return new RingcacheError("NOT_READY", `the cache has not joined its cluster${why}`, { cause });
  }

  /** Waiters are called in FIFO order, which preserves the order of operations. */
  wait(deadlineMs: number | undefined, waiter: Waiter): void {
    if (this.#refusal !== undefined || this.#waiters.size >= waitersMax) {
      waiter(this.#refusal ?? this.error());
      return;
    }
    const end: Waiter = (error) => {
      timer?.cancel();
      this.#waiters.delete(end);
      waiter(error);
    };
    const timer =
      deadlineMs === undefined ? undefined : this.#options.runtime.after(deadlineMs, () => end(this.error()));
    this.#waiters.add(end);
  }

  /** Resolves when the node has joined. Rejects after `deadlineMs`, if given, and when the join is refused or stopped. */
  joined(deadlineMs?: number): Promise<void> {
    const joined = new Promise<void>((resolve, reject) => {
      this.wait(deadlineMs, (error) => (error === undefined ? resolve() : reject(error)));
    });
    return keptAlive(this.#options.runtime, joined);
  }

  /** Gives up, and fails calls with `reason`. Resolves when no attempt is running; the last one may have succeeded. */
  async stop(reason: RingcacheError): Promise<void> {
    this.#refusal = reason;
    this.#isStopped = true;
    this.#abort?.abort();
    this.#retry?.cancel();
    this.#becomeOverdue();
    this.#release(this.#refusal);
    await this.#attempt;
  }

  #failed(error: unknown): void {
    this.#lastFailure = error;
    this.#becomeOverdue();
    this.#refusal = error instanceof RingcacheError && refusalCodes.has(error.code) ? error : undefined;
    if (this.#refusal !== undefined) this.#release(this.#refusal);
    const code = error instanceof RingcacheError ? error.code : "INTERNAL";
    if (this.#reported.has(code)) return;
    this.#reported.add(code);
    const { message } = this.error();
    this.#options.log.warn({ event: "join-failed", code, error: messageOf(error) }, message);
    // Also emit a process warning: the log is silent by default, and the application works without its cache,
    // so the failure could go unnoticed.
    process.emitWarning(message, { type: "RingcacheWarning", code });
  }

  #becomeOverdue(): void {
    this.isOverdue = true;
    this.#grace.cancel();
    this.#endGrace();
  }

  #release(error?: RingcacheError): void {
    for (const waiter of this.#waiters) waiter(error);
  }
}
