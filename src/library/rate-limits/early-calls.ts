/**
 * The calls that a process has allowed without knowing the owner's window, which may have begun at any time. Each therefore
 * takes from the allowance for a whole window length, unless the owner counts it first.
 *
 * Times are on the wall clock, which expiry follows too.
 */
import type { EarlyReport } from "../../cache/operations/types/rate-limits.ts";
import { drift } from "./local-window.ts";

/** Bounds the size of a report, which has a number for each call. */
const earlyCallsMax = 1_000;

export class EarlyCalls {
  readonly #windowMs: number;
  /** Oldest first. */
  #times: number[] = [];
  /** How many of them have been reported. Those remain if they preceded the owner's window, or if the outcome is unknown. */
  #sent = 0;
  /** The window that an exact limit would have if these were all the calls. */
  #startMs = Number.NEGATIVE_INFINITY;
  #count = 0;

  constructor(windowMs: number) {
    this.#windowMs = windowMs;
  }

  get held(): number {
    return this.#times.length;
  }

  get unsent(): number {
    return this.#times.length - this.#sent;
  }

  get resetAt(): number {
    return Math.round(this.#startMs + this.#windowMs);
  }

  /** Drops the calls that no open window can contain. Neither this nor {@link take} may run while a report is in flight. */
  expire(nowMs: number): void {
    while (this.held > 0 && nowMs - this.#times[0]! > this.#windowMs * (1 + drift)) {
      this.#times.shift();
      this.#sent = Math.max(this.#sent - 1, 0);
    }
  }

  /** Counts a call and returns its estimated position in the window, or undefined if the owner must decide. */
  take(allowance: number, nowMs: number): number | undefined {
    if (this.held >= Math.min(allowance, earlyCallsMax) || this.#hasClockGoneBack(nowMs)) return undefined;
    if (nowMs >= this.resetAt) [this.#startMs, this.#count] = [nowMs, 0];
    // Most subjects have one or two calls, and `push` would allocate room for many.
    this.#times = this.#times.concat(nowMs);
    return ++this.#count;
  }

  /** Marks the unsent calls as sent. */
  report(nowMs: number): EarlyReport {
    const ageOf = (atMs: number): number => Math.ceil(nowMs - atMs);
    const agesMs = this.#hasClockGoneBack(nowMs) ? [] : this.#times.slice(this.#sent).map(ageOf);
    this.#sent = this.held;
    return { windowMs: this.#windowMs, startAgeMs: nowMs < this.resetAt ? ageOf(this.#startMs) : 0, agesMs };
  }

  /** The report certainly wasn't executed. */
  refused({ agesMs }: EarlyReport): void {
    this.#sent -= agesMs.length;
  }

  /** The owner has counted that many of the latest calls, and its window replaces the estimated one. */
  confirmed(calls: number): void {
    if (calls > 0) this.#times = this.#times.slice(0, -calls);
    this.#sent -= calls;
    this.#startMs = Number.NEGATIVE_INFINITY;
  }

  #hasClockGoneBack(nowMs: number): boolean {
    return nowMs < (this.#times.at(-1) ?? nowMs);
  }
}
