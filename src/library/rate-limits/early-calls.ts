/**
 * The calls that a process has allowed without knowing the owner's window, which may have begun at any time. Each call
 * therefore uses up allowance for a whole window length, unless the owner counts it first.
 * Times are on the wall clock, which expiry follows too.
 */
import type { EarlyReport } from "../../engine/operations/types/rate-limits.ts";
import { drift } from "./local-window.ts";

/** Bounds the size of a report, which has a number for each call. */
const earlyCallsMax = 1_000;

export class EarlyCalls {
  readonly windowMs: number;
  /** The times of the early calls, oldest first. */
  #times: number[] = [];
  /** How many of `#times` were reported. A reported call stays if it preceded the owner's window or is unconfirmed. */
  #sent = 0;
  /** The start and count of the estimated window, assuming that no other process has had calls. */
  #startMs = Number.NEGATIVE_INFINITY;
  #count = 0;

  constructor(windowMs: number) {
    this.windowMs = windowMs;
  }

  get held(): number {
    return this.#times.length;
  }

  get unsent(): number {
    return this.#times.length - this.#sent;
  }

  get resetAt(): number {
    return Math.round(this.#startMs + this.windowMs);
  }

  /** Drops calls too old for any open window. Like {@link take}, must not run while a report is in flight. */
  expire(nowMs: number): void {
    while (this.held > 0 && nowMs - this.#times[0]! > this.windowMs * (1 + drift)) {
      this.#times.shift();
      this.#sent = Math.max(this.#sent - 1, 0);
    }
  }

  /** Whether these calls may be allowed without the owner. */
  fits(calls: number, allowance: number, nowMs: number): boolean {
    return this.held + calls <= Math.min(allowance, earlyCallsMax) && !this.#hasClockGoneBack(nowMs);
  }

  /** Counts calls that {@link fits} has accepted, and returns the estimated count of their window. */
  take(calls: number, nowMs: number): number {
    if (nowMs >= this.resetAt) {
      this.#startMs = nowMs;
      this.#count = 0;
    }
    // Most subjects have one or two calls, and `push` would allocate room for many.
    this.#times = this.#times.concat(new Array<number>(calls).fill(nowMs));
    this.#count += calls;
    return this.#count;
  }

  /** Builds a report of the unsent calls, and marks them as sent. */
  report(nowMs: number): EarlyReport {
    const ageOf = (atMs: number): number => Math.ceil(nowMs - atMs);
    const agesMs = this.#hasClockGoneBack(nowMs) ? [] : this.#times.slice(this.#sent).map(ageOf);
    this.#sent = this.held;
    return { windowMs: this.windowMs, startAgeMs: nowMs < this.resetAt ? ageOf(this.#startMs) : 0, agesMs };
  }

  /** Marks the calls of a report as unsent again, because the owner certainly didn't execute it. */
  refused({ agesMs }: EarlyReport): void {
    this.#sent -= agesMs.length;
  }

  /** Drops the latest `calls` calls, which the owner has counted. The owner's window replaces the estimated one. */
  confirmed(calls: number): void {
    if (calls > 0) this.#times = this.#times.slice(0, -calls);
    this.#sent -= calls;
    this.#startMs = Number.NEGATIVE_INFINITY;
  }

  #hasClockGoneBack(nowMs: number): boolean {
    return nowMs < (this.#times.at(-1) ?? nowMs);
  }
}
