/**
 * Defines an exponential backoff. The returned function gives the delay in milliseconds after a number of earlier
 * retries: `firstMs` after none, then `factor` times as long each time, up to `maxMs`. Callers add any jitter.
 */
export function backoff({ firstMs, maxMs, factor = 2 }: BackoffOptions): (retries: number) => number {
  return (retries) => Math.min(firstMs * factor ** retries, maxMs);
}

interface BackoffOptions {
  readonly firstMs: number;
  readonly maxMs: number;
  readonly factor?: number;
}
