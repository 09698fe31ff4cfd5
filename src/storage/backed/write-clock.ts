/**
 * A node's hybrid logical clock, which gives each write of a backed cache its *write time*. It follows the wall clock, but
 * exceeds every time that the node has given out or seen. A key's times thus rise even if its owner or a clock changes.
 */
export class WriteClock {
  /** Microseconds since 1970; 0 before the first write. */
  latestUs = 0;

  observe(timeUs: number): void {
    if (timeUs > this.latestUs) this.latestUs = timeUs;
  }

  next(wallMs: number, afterUs: number): number {
    this.latestUs = Math.max(1_000 * wallMs, this.latestUs + 1, afterUs + 1);
    return this.latestUs;
  }
}
