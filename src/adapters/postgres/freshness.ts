/** Schedules catch-ups. A read may use the cache only within `maxLag` of the start of the last complete one. */
import { RingcacheError } from "../../base/errors.ts";
import { type Runtime, settledWithin } from "../../base/runtime.ts";
import { ResumeGuard } from "../../library/near/resume-guard.ts";

/** Once a catch-up has taken this long, reads stop waiting for it. */
const waitMsMax = 1_000;
/** The first catch-up also connects, and waits for the node to join. */
const firstWaitMsMax = 3_000;
const retryMs = 250;

export class Freshness<State> {
  /** The result of the last complete catch-up. */
  state: State | undefined;
  /** Why the latest catch-up has failed, or that it is overdue. */
  failure: RingcacheError | undefined;
  readonly #catchUp: (isSync: boolean) => Promise<State>;
  readonly #runtime: Runtime;
  readonly #maxLagMs: number;
  readonly #resumes: ResumeGuard;
  /** When the last complete catch-up started. */
  #asOfMs = Number.NEGATIVE_INFINITY;
  #refreshAtMs = Number.NEGATIVE_INFINITY;
  #running: { readonly done: Promise<void>; readonly overdueAtMs: number } | undefined;
  /** The catch-up that follows the running one, for all calls of {@link sync} since that one started. */
  #queued: Promise<void> | undefined;

  constructor(catchUp: (isSync: boolean) => Promise<State>, runtime: Runtime, maxLagMs: number) {
    this.#catchUp = catchUp;
    this.#runtime = runtime;
    this.#maxLagMs = maxLagMs;
    this.#resumes = new ResumeGuard(runtime, maxLagMs);
  }

  /** Infinite before the first catch-up. */
  get lagMs(): number {
    return this.#runtime.monotonicMs() - this.#asOfMs;
  }

  /** Returns the state if a read that starts now may use it. Starts a catch-up in the background after half of `maxLag`. */
  current(nowMs: number): State | undefined {
    if (nowMs >= this.#refreshAtMs && this.#running === undefined) void this.#start(false);
    return this.#asOfMs >= this.#neededAsOfMs(nowMs) ? this.state : undefined;
  }

  /** Waits up to `limitMs` for a state that a read which started at `askedAtMs` may use. Doesn't wait during an outage. */
  async wait(askedAtMs: number, limitMs: number): Promise<State | RingcacheError> {
    const neededMs = this.#neededAsOfMs(askedAtMs);
    while (this.#asOfMs < neededMs) {
      if (this.failure !== undefined) return this.failure;
      if (this.#running === undefined) void this.#start(false);
      const { done, overdueAtMs } = this.#running!;
      const nowMs = this.#runtime.monotonicMs();
      const untilMs = Math.min(overdueAtMs, askedAtMs + limitMs);
      if (nowMs >= overdueAtMs) this.failure = slowError();
      else if (nowMs >= untilMs) return slowError();
      else await settledWithin(this.#runtime, done, untilMs - nowMs);
    }
    return this.state!;
  }

  /** Settles like a catch-up that starts after this call. */
  sync(): Promise<void> {
    if (this.#running === undefined) return this.#start(true);
    const next = (): Promise<void> => {
      this.#queued = undefined;
      return this.sync();
    };
    this.#queued ??= this.#running.done.then(next, next);
    return this.#queued;
  }

  /** The monotonic clock stands still while the machine is suspended, so after that, earlier catch-ups prove nothing. */
  #neededAsOfMs(nowMs: number): number {
    return this.#resumes.trustsLeases(nowMs) ? nowMs - this.#maxLagMs : nowMs;
  }

  #start(isSync: boolean): Promise<void> {
    const startedAtMs = this.#runtime.monotonicMs();
    const done = this.#run(isSync, startedAtMs);
    // Reads learn of a failure from the field.
    done.catch(() => {});
    this.#running = {
      done,
      overdueAtMs: startedAtMs + (this.state === undefined ? firstWaitMsMax : waitMsMax),
    };
    return done;
  }

  async #run(isSync: boolean, startedAtMs: number): Promise<void> {
    try {
      this.state = await this.#catchUp(isSync);
      this.failure = undefined;
      this.#asOfMs = startedAtMs;
      this.#refreshAtMs = startedAtMs + this.#maxLagMs / 2;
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
