/**
 * Decides whether the hits of one statement shape pay for its misses. Both the shape and each of its keys have a credit, counted
 * in misses. Once the shape's runs out, it pauses, and only the keys that have credit left use the cache.
 */

/** One statement with its parameters. */
export interface KeyHistory {
  credit: number;
  hasMissed: boolean;
  tooLargeUntilMs: number;
}

/** The CPU time of a lookup, a store and the later invalidation, in all processes. */
const missMs = 1;
const shapeCreditMax = 32;
/** Further hits earn nothing, so that a hot key doesn't pay for the misses of cold ones. */
const keyCreditMax = 3;
/** A hit relieves the database even if the statement is fast. */
const hitCreditMin = 0.25;
/** Filling a cold cache should cause no pause. */
const firstMissCost = 0.02;
const trialCredit = 3;
/** Each pause is twice as long as the previous one. */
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

  hit(key: KeyHistory, savedMs: number): void {
    const earned = Math.min(keyCreditMax - key.credit, Math.max(hitCreditMin, savedMs / missMs));
    key.credit += earned;
    this.#credit = Math.min(shapeCreditMax, this.#credit + earned);
    if (this.#credit === shapeCreditMax) this.#nextPauseCalls = pauseCallsMin;
  }

  missed(key: KeyHistory, nowMs: number): void {
    this.charge(key, nowMs, key.hasMissed || this.#nextPauseCalls > pauseCallsMin ? 1 : firstMissCost);
    key.hasMissed = true;
  }

  /** Counts work that costs about as much as a miss. */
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
