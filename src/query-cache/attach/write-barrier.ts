/** Delays a write's reply until its changes are invalidated in all processes. It never fails the write. */
import type { RingcacheError } from "../../base/errors.ts";
import { keptAlive, type Runtime, raceTimeout } from "../../base/runtime.ts";
import { Effect } from "../analysis/effect.ts";
import type { CatchUpState } from "../follower.ts";
import type { Freshness } from "../freshness.ts";

/** Just over the default `maxLag`, after which every process sees a write even if its catch-up has failed. */
const waitMsMax = 1_010;
/** In an outage, only one write per `waitMsMax` waits, for this long. More would exhaust the application's pool. */
const trialMs = 100;

export class WriteBarrier {
  isClosed = false;
  readonly #freshness: Freshness<CatchUpState | RingcacheError>;
  readonly #runtime: Runtime;
  /** The start of the first wait that has timed out since the last successful catch-up. */
  #failingSinceMs = Infinity;
  #nextTrialAtMs = 0;

  constructor(freshness: Freshness<CatchUpState | RingcacheError>, runtime: Runtime) {
    this.#freshness = freshness;
    this.#runtime = runtime;
  }

  /** Whether writes to the database of this name certainly need no catch-up. */
  isOtherDatabase(database: string | undefined): boolean {
    const { state } = this.#freshness;
    return (
      !this.isClosed &&
      database !== undefined &&
      state !== undefined &&
      "reading" in state &&
      state.reading.database !== database
    );
  }

  /** Waits for a catch-up. If it doesn't succeed in time, this process bypasses the cache until a later one does. */
  wait(effect: Effect, limitMs: number): Promise<void> | undefined {
    if (this.isClosed) return undefined;
    const nowMs = this.#runtime.monotonicMs();
    const catchUp = effect === Effect.catalog ? this.#freshness.sync() : this.#freshness.syncRows();
    const succeeded = new Promise<void>((resolve) => {
      const onSuccess = (): void => {
        this.#failingSinceMs = Infinity;
        resolve();
      };
      catchUp.then(onSuccess, () => this.isClosed && resolve());
    });
    const waitMs = Math.min(limitMs, this.#allowedWaitMs(nowMs));
    if (waitMs <= 0) {
      this.#freshness.expire();
      return undefined;
    }
    const giveUp = (): void => {
      this.#failingSinceMs = Math.min(this.#failingSinceMs, nowMs);
      this.#freshness.expire();
    };
    return keptAlive(this.#runtime, raceTimeout(this.#runtime, succeeded, waitMs, giveUp));
  }

  #allowedWaitMs(nowMs: number): number {
    // A catch-up that a read has started also ends an outage.
    if (nowMs - this.#freshness.lagMs > this.#failingSinceMs) this.#failingSinceMs = Infinity;
    if (this.#failingSinceMs === Infinity) return waitMsMax;
    if (nowMs < this.#nextTrialAtMs) return 0;
    this.#nextTrialAtMs = nowMs + waitMsMax;
    return trialMs;
  }
}
