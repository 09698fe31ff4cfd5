/** Limits a recurring log message to `linesMax` lines per interval. An interval begins with its first line. */
export class LogThrottle {
  readonly #intervalMs: number;
  readonly #linesMax: number;
  #intervalFromMs = Number.NEGATIVE_INFINITY;
  #lines = 0;
  #unlogged = 0;

  constructor(intervalMs: number, linesMax = 1) {
    this.#intervalMs = intervalMs;
    this.#linesMax = linesMax;
  }

  /**
   * Counts an occurrence at `nowMs` on the monotonic clock. Returns 0 if it must not be logged. Otherwise returns the
   * number of occurrences since the previous line, this one included.
   */
  admit(nowMs: number): number {
    this.#unlogged++;
    if (this.isIdle(nowMs)) {
      this.#intervalFromMs = nowMs;
      this.#lines = 0;
    }
    if (++this.#lines > this.#linesMax) return 0;
    const occurrences = this.#unlogged;
    this.#unlogged = 0;
    return occurrences;
  }

  /** Whether no interval is running. */
  isIdle(nowMs: number): boolean {
    return nowMs - this.#intervalFromMs >= this.#intervalMs;
  }
}
