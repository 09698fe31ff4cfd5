/** A histogram of durations with fixed buckets, and thus constant memory. */

/** A snapshot of a {@link Histogram}. It is plain data, so it can be sent to another node. */
export interface HistogramReading {
  /** Upper bounds of the buckets, in milliseconds, ascending; the last bucket has none. */
  readonly boundsMs: readonly number[];
  /** The count per bucket. There is one more bucket than there are bounds. */
  readonly counts: readonly number[];
  readonly sumMs: number;
}

export class Histogram {
  readonly #boundsMs: readonly number[];
  readonly #counts: Float64Array;
  #sumMs = 0;

  /** `boundsMs`: ascending. */
  constructor(boundsMs: readonly number[]) {
    this.#boundsMs = boundsMs;
    this.#counts = new Float64Array(boundsMs.length + 1);
  }

  /** `weight` is the number of observations that this sample represents. */
  add(tookMs: number, weight = 1): void {
    const bounds = this.#boundsMs;
    let bucket = 0;
    while (bucket < bounds.length && tookMs > bounds[bucket]!) bucket++;
    this.#counts[bucket]! += weight;
    this.#sumMs += tookMs * weight;
  }

  read(): HistogramReading {
    return { boundsMs: this.#boundsMs, counts: [...this.#counts], sumMs: this.#sumMs };
  }
}

export function countOf({ counts }: HistogramReading): number {
  return counts.reduce((sum, count) => sum + count, 0);
}

/** Adds up readings. There must be at least one, and all must have the same bounds. */
export function sumOf(readings: readonly HistogramReading[]): HistogramReading {
  const [{ boundsMs }] = readings as [HistogramReading];
  return {
    boundsMs,
    counts: [...boundsMs, 0].map((_, i) => readings.reduce((sum, { counts }) => sum + counts[i]!, 0)),
    sumMs: readings.reduce((sum, reading) => sum + reading.sumMs, 0),
  };
}

/** The difference between two readings of one histogram. */
export function between(before: HistogramReading, after: HistogramReading): HistogramReading {
  return {
    boundsMs: after.boundsMs,
    counts: after.counts.map((count, i) => count - before.counts[i]!),
    sumMs: after.sumMs - before.sumMs,
  };
}

/**
 * Estimates quantile `q` (0 to 1) in milliseconds, like Prometheus's `histogram_quantile`: by linear
 * interpolation within a bucket, capped at the last bound. Undefined if the histogram is empty.
 */
export function quantileMs(reading: HistogramReading, q: number): number | undefined {
  const { boundsMs, counts } = reading;
  const wanted = q * countOf(reading);
  let seen = 0;
  for (let i = 0; i < counts.length; i++) {
    const count = counts[i]!;
    if (count === 0 || seen + count < wanted) {
      seen += count;
      continue;
    }
    const [from, to] = [boundsMs[i - 1] ?? 0, boundsMs[i] ?? boundsMs.at(-1)!];
    return from + (to - from) * ((wanted - seen) / count);
  }
  return undefined;
}
