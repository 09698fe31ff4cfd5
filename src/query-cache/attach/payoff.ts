/**
 * Decides whether caching a statement shape saves more than it costs. The shape and each of its keys have a credit, which
 * hits earn and misses spend. When the shape's credit runs out, caching pauses except for keys that have credit left.
 */

/** The caching history of one key: a statement with particular parameter values. */
export interface KeyHistory {
  credit: number;
  hasMissed: boolean;
  tooLargeUntilMs: number;
}

/** The cost of a miss and the unit of credit: the CPU time of a lookup, a store and an invalidation, in all processes. */
const missMs = 1;
const shapeCreditMax = 32;
/** Hits beyond this credit earn nothing, so that a hot key doesn't pay for the misses of cold ones. */
const keyCreditMax = 3;
/** The minimum credit for a hit, which reduces the database's load even if the statement is fast. */
const hitCreditMin = 0.25;
/** A key's first miss is cheap, so that warming a cold cache causes no pause. */
const firstMissCost = 0.02;
const trialCredit = 3;
/** The length of the first pause, in calls. Each further pause doubles it. */
const pauseCallsMin = 64;
const pauseCallsMax = 1_024;
const pauseMsMax = 10_000;

export class Payoff {
  #credit = shapeCreditMax;
  #nextPauseCalls = pauseCallsMin;
  #pause = { callsLeft: 0, untilMs: 0 };

  /** Whether this call should look in the cache. */
  admits(key: KeyHistory, nowMs: number): boolean {
    if (key.credit > 0 || !this.#isPaused(nowMs)) return true;
    this.#pause.callsLeft--;
    return false;
  }

  recordHit(key: KeyHistory, savedMs: number): void {
    const earned = Math.min(keyCreditMax - key.credit, Math.max(hitCreditMin, savedMs / missMs));
    key.credit += earned;
    this.#credit = Math.min(shapeCreditMax, this.#credit + earned);
    if (this.#credit === shapeCreditMax) this.#nextPauseCalls = pauseCallsMin;
  }

  recordMiss(key: KeyHistory, nowMs: number): void {
    this.charge(key, nowMs, key.hasMissed || this.#nextPauseCalls > pauseCallsMin ? 1 : firstMissCost);
    key.hasMissed = true;
  }

  /** Deducts credit for a miss or similarly expensive work, and starts a pause if the shape's credit runs out. */
  charge(key: KeyHistory, nowMs: number, shapeCost = 1): void {
    key.credit = Math.max(0, key.credit) - 1;
    this.#credit -= shapeCost;
    if (this.#credit > 0) return;
    this.#credit = trialCredit;
    if (this.#isPaused(nowMs)) return;
    this.#pause = { callsLeft: this.#nextPauseCalls, untilMs: nowMs + pauseMsMax };
    this.#nextPauseCalls = Math.min(pauseCallsMax, this.#nextPauseCalls * 2);
  }

  #isPaused(nowMs: number): boolean {
    return this.#pause.callsLeft > 0 && nowMs < this.#pause.untilMs;
  }
}
