/** How much each namespace is read, and found: smoothed, as the ratio of a single second says little of one that is read now and then. */
import { NamespaceCounts, type NamespaceReading } from "../../telemetry/metrics/namespaces.ts";
import type { NamespaceSample } from "./report.ts";

/** What is older counts for less and less. */
const memorySeconds = 30;
/** A sample goes to whoever watches, every second and from every node. */
const shownMax = 10;
/** Reads a second below which a namespace is idle. */
const idleBelow = 0.01;

interface Rate {
  last: NamespaceReading;
  reads: number;
  hits: number;
  loads: number;
}

export class NamespaceRates {
  readonly #rates = new Map<string, Rate>();

  /** Of those that are read most, after `seconds` since the call before. */
  take(readings: readonly NamespaceReading[], seconds: number): NamespaceSample[] {
    const kept = Math.exp(-seconds / memorySeconds);
    const smoothed = (rate: number, count: number): number => rate * kept + (count / seconds) * (1 - kept);
    for (const reading of readings) {
      const rate = this.#rateOf(reading.namespace);
      const { last } = rate;
      rate.reads = smoothed(rate.reads, readsOf(reading) - readsOf(last));
      rate.hits = smoothed(rate.hits, reading.hits - last.hits);
      rate.loads = smoothed(rate.loads, reading.loads - last.loads);
      rate.last = reading;
    }
    return [...this.#rates]
      .filter(([, { reads }]) => reads >= idleBelow)
      .sort(([, a], [, b]) => b.reads - a.reads)
      .slice(0, shownMax)
      .map(([namespace, { reads, hits, loads }]) => ({
        namespace,
        reads_per_second: rounded(reads, 2),
        hit_ratio: rounded(hits / reads, 4),
        loads_per_second: rounded(loads, 2),
      }));
  }

  #rateOf(namespace: string): Rate {
    let rate = this.#rates.get(namespace);
    if (rate === undefined) {
      rate = { last: new NamespaceCounts(namespace), reads: 0, hits: 0, loads: 0 };
      this.#rates.set(namespace, rate);
    }
    return rate;
  }
}

function readsOf({ hits, stale, misses }: NamespaceReading): number {
  return hits + stale + misses;
}

function rounded(value: number, digits: number): number {
  return Number(value.toFixed(digits));
}
