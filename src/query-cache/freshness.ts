/** Schedules catch-ups. A read may use the cache only within `maxLag` of the start of the last complete one. */
import { RingcacheError } from "../base/errors.ts";
import { type Runtime, raceTimeout, settledWithin, sleep } from "../base/runtime.ts";
import { ResumeGuard } from "../library/near/resume-guard.ts";

/** Once reads have waited this long for a catch-up, it counts as failed until it ends. */
const waitMsMax = 1_000;
/** The first catch-up also connects, and waits for the node to join. */
const firstWaitMsMax = 3_000;
const waitStepMs = 100;
const retryMs = 250;
/** Catch-ups that only end a suspension are paced to this share of the time, however often it recurs. */
const resumeShareMax = 0.1;

export interface CatchUps<State> {
  complete(isSync: boolean): Promise<State>;
  /** Reads only the log. Resolves with false if a complete catch-up is needed instead. */
  rows(): Promise<boolean>;
}

export class Freshness<State> {
  /** The result of the last complete catch-up. */
  state: State | undefined;
  /** Set if the latest catch-up has failed or is overdue. */
  failure: RingcacheError | undefined;
  /** How long the last complete catch-up took. */
  durationMs = 0;
  readonly #catchUps: CatchUps<State>;
  readonly #runtime: Runtime;
  readonly #maxLagMs: number;
  readonly #resumes: ResumeGuard;
  /** When the last complete catch-up started. */
  #asOfMs = Number.NEGATIVE_INFINITY;
  #expiredAtMs = Number.NEGATIVE_INFINITY;
  #refreshAtMs = Number.NEGATIVE_INFINITY;
  /** When the process last learned of a commit that may have changed the catalog, or only rows. */
  readonly #suspendedAtMs = { catalog: Number.NEGATIVE_INFINITY, rows: Number.NEGATIVE_INFINITY };
  #resumeAtMs = Number.NEGATIVE_INFINITY;
  /** The start of the latest {@link syncRows}, its outcome, and the one that will follow it. */
  #rowsStartedAtMs = Number.NEGATIVE_INFINITY;
  #latestRows: Promise<unknown> = Promise.resolve();
  #queuedRows: Promise<void> | undefined;
  #running: { readonly done: Promise<void>; doneOrOverdue?: Promise<void> } | undefined;
  /** The catch-up that follows the running one, for all calls of {@link sync} since that one started. */
  #queued: Promise<void> | undefined;

  constructor(catchUps: CatchUps<State>, runtime: Runtime, maxLagMs: number) {
    this.#catchUps = catchUps;
    this.#runtime = runtime;
    this.#maxLagMs = maxLagMs;
    this.#resumes = new ResumeGuard(runtime, maxLagMs);
  }

  /** The time since the last complete catch-up started. Infinite before the first. */
  get lagMs(): number {
    return this.#runtime.monotonicMs() - this.#asOfMs;
  }

  /** Returns the earliest catch-up start that a new read accepts. Starts a background catch-up after half of `maxLag`. */
  beginRead(): number {
    const nowMs = this.#runtime.monotonicMs();
    if (nowMs >= this.#refreshAtMs && this.#running === undefined) {
      // A failure from before an idle period says nothing about the present.
      if (nowMs > this.#refreshAtMs + waitMsMax) this.failure = undefined;
      void this.#start(false);
    }
    const { catalog, rows } = this.#suspendedAtMs;
    if (this.#asOfMs < Math.max(catalog, rows) && nowMs >= this.#resumeAtMs) this.#endSuspension(nowMs);
    // The monotonic clock stands still while the machine sleeps, so after that, earlier catch-ups prove nothing.
    if (!this.#resumes.trustsLeases(nowMs)) return nowMs;
    return Math.max(nowMs - this.#maxLagMs, this.#expiredAtMs, catalog);
  }

  /** Makes reads need a catch-up that starts after this call. For `rows`, one by {@link syncRows} is enough. */
  suspend(changed: "catalog" | "rows"): void {
    this.#suspendedAtMs[changed] = this.#runtime.monotonicMs();
  }

  /** Makes reads need a catch-up that starts after this call. The next read starts one. */
  expire(): void {
    this.#expiredAtMs = this.#runtime.monotonicMs();
    if (this.failure === undefined) this.#refreshAtMs = this.#expiredAtMs;
  }

  /** The state, unless its catch-up started before `neededMs`, or hits are suspended. */
  asOf(neededMs: number): State | undefined {
    return this.#asOfMs >= Math.max(neededMs, this.#suspendedAtMs.rows) ? this.state : undefined;
  }

  /** Waits up to `limitMs` for a catch-up that started at or after `neededMs`. In an outage, returns the error at once. */
  async wait(neededMs: number, limitMs: number): Promise<State | RingcacheError> {
    const untilMs = this.#runtime.monotonicMs() + limitMs;
    const suspendedAtMs = this.#suspendedAtMs.rows;
    while (this.#asOfMs < neededMs) {
      const leftMs = untilMs - this.#runtime.monotonicMs();
      if (this.failure !== undefined || leftMs <= 0) return this.failure ?? slowError();
      if (this.#running === undefined) void this.#start(false);
      const running = this.#running!;
      running.doneOrOverdue ??= Promise.race([running.done, this.#failWhenOverdue(running)]);
      await settledWithin(this.#runtime, running.doneOrOverdue, leftMs);
    }
    if (this.#asOfMs >= suspendedAtMs) return this.state!;
    if (this.failure !== undefined) return this.failure;
    const resumed = this.syncRows().then(
      () => this.state!,
      (error: RingcacheError) => error,
    );
    const leftMs = Math.min(waitMsMax, untilMs - this.#runtime.monotonicMs());
    return await raceTimeout<State | RingcacheError>(this.#runtime, resumed, leftMs, slowError);
  }

  /** Resolves or rejects with the outcome of a catch-up that starts after this call. */
  sync(): Promise<void> {
    if (this.#running === undefined) return this.#start(true);
    const next = (): Promise<void> => {
      this.#queued = undefined;
      return this.sync();
    };
    this.#queued ??= this.#running.done.then(next, next);
    return this.#queued;
  }

  /** Like {@link sync} for commits that have changed only rows. It doesn't count towards `maxLag`. */
  syncRows(): Promise<void> {
    const run = async (): Promise<void> => {
      this.#queuedRows = undefined;
      this.#rowsStartedAtMs = this.#runtime.monotonicMs();
      if (!(await this.#catchUps.rows().catch(() => false))) await this.sync();
      if (this.#suspendedAtMs.rows <= this.#rowsStartedAtMs)
        this.#suspendedAtMs.rows = Number.NEGATIVE_INFINITY;
    };
    this.#queuedRows ??= this.#latestRows.then(run, run);
    this.#latestRows = this.#queuedRows;
    return this.#queuedRows;
  }

  /** Starts the catch-up that a suspension needs, unless one may be on its way. */
  #endSuspension(nowMs: number): void {
    const isRows = this.#asOfMs >= this.#suspendedAtMs.catalog;
    if (this.#running !== undefined || this.failure !== undefined) return;
    if (isRows && this.#rowsStartedAtMs >= this.#suspendedAtMs.rows) return;
    const pause = (): void => {
      const endMs = this.#runtime.monotonicMs();
      this.#resumeAtMs = Math.min(nowMs + (endMs - nowMs) / resumeShareMax, endMs + retryMs);
    };
    this.#resumeAtMs = Infinity;
    (isRows ? this.syncRows() : this.#start(false)).then(pause, pause);
  }

  /** Counts short timers instead of elapsed time, so that a blocked event loop doesn't look like an outage. */
  async #failWhenOverdue(running: object): Promise<void> {
    for (
      let leftMs = this.state === undefined ? firstWaitMsMax : waitMsMax;
      leftMs > 0;
      leftMs -= waitStepMs
    ) {
      await sleep(this.#runtime, waitStepMs);
      if (this.#running !== running) return;
    }
    this.failure = slowError();
  }

  #start(isSync: boolean): Promise<void> {
    const done = this.#run(isSync);
    // Reads get the error from `this.failure`.
    done.catch(() => {});
    this.#running = { done };
    return done;
  }

  async #run(isSync: boolean): Promise<void> {
    const startedAtMs = this.#runtime.monotonicMs();
    try {
      this.state = await this.#catchUps.complete(isSync);
      this.failure = undefined;
      this.#asOfMs = startedAtMs;
      this.durationMs = this.lagMs;
      this.#refreshAtMs = startedAtMs + (startedAtMs < this.#expiredAtMs ? 0 : this.#maxLagMs / 2);
    } catch (error) {
      this.failure = error as RingcacheError;
      this.#refreshAtMs = this.#runtime.monotonicMs() + retryMs;
      throw error;
    } finally {
      this.#running = undefined;
    }
  }
}

function slowError(): RingcacheError {
  return new RingcacheError(
    "DATABASE_UNAVAILABLE",
    "catching up is taking too long, because the database or the cache is slow",
  );
}
