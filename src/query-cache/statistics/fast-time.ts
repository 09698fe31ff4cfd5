/** The time of a recent fast run of some work. Unlike the mean, it excludes waits for a busy event loop. */
export class FastTime {
  ms = 0;

  /** Returns the new estimate. */
  record(durationMs: number): number {
    this.ms = this.ms === 0 ? durationMs : Math.min(durationMs, this.ms * 1.05);
    return this.ms;
  }
}
