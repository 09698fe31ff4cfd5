/**
 * Schedules catch-ups. A read may use the cache only within `maxLag` of the last check of the catalog, and only if the log has
 * been read since the process last learned of a commit.
 */

import { RingcacheError } from "../base/errors.ts";
import { inNeutralContext } from "../base/neutral-context.ts";
import { NextRun } from "../base/next-run.ts";
import { type Runtime, raceTimeout, settledWithin, sleep } from "../base/runtime.ts";
import { ResumeGuard } from "../node/leases/resume-guard.ts";

/** Once reads have waited this long for a catch-up, it counts as failed until it ends. */
const waitMsMax = 1_000;
/** The first catch-up also connects, and waits for the node to join. */
const firstWaitMsMax = 3_000;
const waitStepMs = 100;
const retryMs = 250;
/**
 * Shares of `maxLag`. The process that has checked the catalog does so again after `checkAfter`. The others come later, and adopt
 * that check. The jitter leaves one process to check if several or none have done so.
 */
const lagShare = { checkAfter: 0.6, adoptAfter: 0.78, jitter: 0.12, adoptedAgeMax: 0.5 };

export interface CatchUps<State> {
  /** Checks the catalog and reads the log. */
  catchUp(isSync: boolean): Promise<State>;
  /** Reads only the log. Resolves with false if a complete catch-up is needed instead. */
  catchUpOnRows?(): Promise<boolean>;
  /** Reads only the log, and resolves with how many milliseconds earlier the state was known to hold, if at all. */
  confirm?(): Promise<number | undefined>;
}

/** See `SignalWatcher`, whose handlers call {@link Freshness.suspend}. */
export interface Watcher {
  isUnchanged(nowMs: number): boolean;
  observe(): Promise<void>;
}

/** What a commit may have changed. */
export type Changed = "catalog" | "rows";

/** Called with the duration of each catch-up that a read has started. */
type OnCatchUp = (kind: Changed | "scheduled", durationMs: number) => void;

export class Freshness<State> {
  /** The result of the last complete catch-up. */
  state: State | undefined;
  /** Set if the latest catch-up has failed or is overdue. */
  failure: RingcacheError | undefined;
  readonly #catchUps: CatchUps<State>;
  readonly #watcher: Watcher;
  readonly #runtime: Runtime;
  readonly #maxLagMs: number;
  readonly #onCatchUp: OnCatchUp | undefined;
  readonly #resumes: ResumeGuard;
  readonly #rows = new NextRun(() => this.#runOnRows());
  /** Up to when each kind of change is known to have been handled, and when the process last learned of such a commit. */
  readonly #asOfMs = { catalog: Number.NEGATIVE_INFINITY, rows: Number.NEGATIVE_INFINITY };
  readonly #suspendedAtMs = { catalog: Number.NEGATIVE_INFINITY, rows: Number.NEGATIVE_INFINITY };
  /** How long the last catch-up took that had to check the catalog, and the last that could try to confirm it. */
  readonly #durationMs = { check: 0, refresh: 0 };
  #refreshAtMs = Number.NEGATIVE_INFINITY;
  #rowsStartedAtMs = Number.NEGATIVE_INFINITY;
  #running: { readonly done: Promise<void>; doneOrOverdue?: Promise<void> } | undefined;
  /** The catch-up that follows the running one, for all calls of {@link sync} since that one started. */
  #queued: Promise<void> | undefined;

  constructor(
    catchUps: CatchUps<State>,
    watcher: Watcher,
    runtime: Runtime,
    maxLagMs: number,
    onCatchUp?: OnCatchUp,
  ) {
    this.#onCatchUp = onCatchUp;
    this.#catchUps = catchUps;
    this.#watcher = watcher;
    this.#runtime = runtime;
    this.#maxLagMs = maxLagMs;
    this.#resumes = new ResumeGuard(runtime, maxLagMs);
  }

  /** The age of the last check of the catalog. Infinite before the first. */
  get lagMs(): number {
    return this.#runtime.monotonicMs() - this.#asOfMs.catalog;
  }

  /** Returns the time of the oldest check that a new read accepts. Starts a background catch-up if one is due. */
  beginRead(): number {
    const nowMs = this.#runtime.monotonicMs();
    if (nowMs >= this.#refreshAtMs && this.#running === undefined) {
      // A failure from before an idle period says nothing about the present.
      if (nowMs > this.#refreshAtMs + waitMsMax) this.failure = undefined;
      this.#reportDuration("scheduled", this.#start(false));
    }
    // The monotonic clock stands still while the machine sleeps, so after that, earlier catch-ups prove nothing.
    if (!this.#resumes.trustsLeases(nowMs)) return nowMs;
    return Math.max(nowMs - this.#maxLagMs, this.#suspendedAtMs.catalog);
  }

  /** Makes reads need a catch-up that starts after this call. For `rows`, one by {@link syncRows} is enough. */
  suspend(changed: Changed): void {
    this.#suspendedAtMs[changed] = this.#runtime.monotonicMs();
  }

  /** Like {@link suspend} for the catalog, but the next read starts the catch-up even if it doesn't wait. */
  expire(): void {
    this.suspend("catalog");
    if (this.failure === undefined) this.#refreshAtMs = this.#suspendedAtMs.catalog;
  }

  /** Whether a catch-up is needed, whatever the signals say. Without `neededMs`, only a suspension counts. */
  isBehind(neededMs: number = Number.NEGATIVE_INFINITY): boolean {
    return this.#needsCheck(neededMs) || this.#asOfMs.rows < this.#suspendedAtMs.rows;
  }

  /** The state, if a read may use it without any request. */
  asOf(neededMs: number): State | undefined {
    return !this.isBehind(neededMs) && this.#watcher.isUnchanged(this.#runtime.monotonicMs())
      ? this.state
      : undefined;
  }

  /** How long {@link wait} is likely to take, apart from a reading of the log. */
  expectedMs(neededMs: number): number {
    return this.#needsCheck(neededMs) ? this.#durationMs[this.#mustCheck ? "check" : "refresh"] : 0;
  }

  /** Reads the signals and catches up as needed, waiting for at most `limitMs`. In an outage, returns the error at once. */
  async wait(neededMs: number, limitMs: number): Promise<State | RingcacheError> {
    const untilMs = this.#runtime.monotonicMs() + limitMs;
    return (
      (await this.#waitForCheck(neededMs, untilMs)) ??
      (await this.#waitForSignals(untilMs)) ??
      (await this.#waitForCheck(this.#suspendedAtMs.catalog, untilMs)) ??
      (await this.#waitForRows(untilMs)) ??
      this.state!
    );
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
    return this.#rows.request();
  }

  /** A signal from before the read may have been noticed only since {@link beginRead}. */
  #needsCheck(neededMs: number): boolean {
    return this.#asOfMs.catalog < Math.max(neededMs, this.#suspendedAtMs.catalog);
  }

  get #mustCheck(): boolean {
    return this.#asOfMs.catalog <= this.#suspendedAtMs.catalog || this.state instanceof Error;
  }

  async #waitForCheck(neededMs: number, untilMs: number): Promise<RingcacheError | undefined> {
    while (this.#asOfMs.catalog < neededMs) {
      if (this.failure !== undefined) return this.failure;
      if (this.#running === undefined) this.#reportDuration("catalog", this.#start(false));
      const running = this.#running!;
      const leftMs = untilMs - this.#runtime.monotonicMs();
      running.doneOrOverdue ??= Promise.race([running.done.catch(() => {}), this.#failWhenOverdue(running)]);
      if (leftMs <= 0) return slowError;
      await settledWithin(this.#runtime, running.doneOrOverdue, leftMs);
    }
    return undefined;
  }

  async #waitForSignals(untilMs: number): Promise<RingcacheError | undefined> {
    const startMs = this.#runtime.monotonicMs();
    if (this.#watcher.isUnchanged(startMs)) return undefined;
    const error = await this.#within(this.#watcher.observe(), untilMs);
    // Further reads don't wait for a cache that may be down, until a catch-up has reached it.
    if (error === slowError ? untilMs - startMs >= waitStepMs : error !== undefined) this.expire();
    return error;
  }

  async #waitForRows(untilMs: number): Promise<RingcacheError | undefined> {
    const neededMs = this.#suspendedAtMs.rows;
    if (this.#asOfMs.rows >= neededMs) return undefined;
    if (this.failure !== undefined) return this.failure;
    return await this.#within(
      this.#rowsStartedAtMs >= neededMs ? this.#rows.latest! : this.syncRows(),
      untilMs,
    );
  }

  #within(work: Promise<void>, untilMs: number): Promise<RingcacheError | undefined> {
    const outcome = work.then(
      () => undefined,
      (error: RingcacheError) => error,
    );
    const leftMs = Math.min(waitMsMax, untilMs - this.#runtime.monotonicMs());
    return raceTimeout<RingcacheError | undefined>(this.#runtime, outcome, leftMs, () => slowError);
  }

  #reportDuration(kind: Changed | "scheduled", catchUp: Promise<unknown>): void {
    const startMs = this.#runtime.monotonicMs();
    const report = (): void => this.#onCatchUp?.(kind, this.#runtime.monotonicMs() - startMs);
    catchUp.then(report, report);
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
    this.failure = slowError;
  }

  #start(isSync: boolean): Promise<void> {
    const done = inNeutralContext(() => this.#run(isSync));
    // Reads get the error from `this.failure`.
    done.catch(() => {});
    this.#running = { done };
    return done;
  }

  async #run(isSync: boolean): Promise<void> {
    try {
      // The catch-up handles only the signals that were read before it.
      await this.#watcher.observe();
      const startedAtMs = this.#runtime.monotonicMs();
      const mustCheck = isSync || this.#mustCheck;
      const ageMs = mustCheck ? undefined : await this.#confirm(startedAtMs);
      if (ageMs === undefined) this.state = await this.#catchUps.catchUp(isSync);
      this.failure = undefined;
      this.#asOfMs.catalog = startedAtMs - (ageMs ?? 0);
      this.#asOfMs.rows = Math.max(this.#asOfMs.rows, startedAtMs);
      this.#durationMs[mustCheck ? "check" : "refresh"] = this.#runtime.monotonicMs() - startedAtMs;
      const share = lagShare[ageMs ? "adoptAfter" : "checkAfter"] + lagShare.jitter * this.#runtime.random();
      if (this.#refreshAtMs <= startedAtMs || !this.#mustCheck)
        this.#refreshAtMs = this.#asOfMs.catalog + share * this.#maxLagMs;
    } catch (error) {
      this.failure = error as RingcacheError;
      this.#refreshAtMs = this.#runtime.monotonicMs() + retryMs;
      throw error;
    } finally {
      this.#running = undefined;
    }
  }

  /** The age of a check that is recent enough to replace one of this process, and newer than the last. */
  async #confirm(startedAtMs: number): Promise<number | undefined> {
    const ageMs = (await this.#catchUps.confirm?.()) ?? Infinity;
    const isNewer = startedAtMs - ageMs > this.#asOfMs.catalog;
    return isNewer && ageMs <= lagShare.adoptedAgeMax * this.#maxLagMs ? ageMs : undefined;
  }

  async #runOnRows(): Promise<void> {
    const startedAtMs = this.#runtime.monotonicMs();
    this.#rowsStartedAtMs = startedAtMs;
    const reading = (async (): Promise<void> => {
      if (!(await this.#catchUps.catchUpOnRows?.().catch(() => false))) await this.sync();
    })();
    this.#reportDuration("rows", reading);
    await reading;
    this.#asOfMs.rows = Math.max(this.#asOfMs.rows, startedAtMs);
  }
}

export const slowError: RingcacheError = new RingcacheError(
  "DATABASE_UNAVAILABLE",
  "catching up is taking too long, because the database or the cache is slow",
);
