/**
 * Finds a node's most requested keys with the Space-Saving algorithm (Metwally, Agrawal and El Abbadi, 2005).
 * It samples one operation in 256 and counts a fixed number of keys. A new key replaces the least frequent
 * one and inherits its count.
 */

import type { HotKey } from "../../reports/sampler.ts";
import { clearingDatabaseOf, shownKey } from "../../storage/databases.ts";
import { Span } from "../../storage/span.ts";

const keysMax = 64;
/**
 * The maximum number of operations between samples. The interval is random, because clients often cycle
 * through their keys.
 */
const intervalMax = 511;
const intervalMean = (1 + intervalMax) / 2;
/** The time constant of the counts' exponential decay. */
const memorySeconds = 30;
const shownMax = 10;
/** Fewer samples of a key may be coincidence. */
const samplesMin = 8;
const nameBytesMax = 128;

interface Count {
  samples: number;
  /** The maximum overcount: samples inherited from the keys that this one replaced. */
  error: number;
}

export class HotKeys {
  /** The number of operations until the next sample. The caller decrements it and calls {@link add} at zero. */
  left = 1;
  #intervalsSum = 1;
  readonly #counts = new Map<string, Count>();
  /** A lower bound on the samples of every counted key. */
  #least = 0;
  #random = 1;
  readonly #startedAtMs: number;
  #readAtMs: number;

  /** `nowMs`: on the monotonic clock. */
  constructor(nowMs: number) {
    this.#startedAtMs = nowMs;
    this.#readAtMs = nowMs;
  }

  /** All operations so far, sampled or not. The countdown already counts them. */
  get operations(): number {
    return this.#intervalsSum - this.left;
  }

  /** Records a sample. `key` is undefined for an operation without a key. */
  add(key: Span | undefined): void {
    // Marsaglia's xorshift.
    this.#random ^= this.#random << 13;
    this.#random ^= this.#random >>> 17;
    this.#random ^= this.#random << 5;
    this.left = 1 + ((this.#random >>> 8) % intervalMax);
    this.#intervalsSum += this.left;
    if (key === undefined) return;
    const name = nameOf(key);
    const known = this.#counts.get(name);
    if (known !== undefined) known.samples++;
    else if (this.#counts.size < keysMax) {
      this.#counts.set(name, { samples: 1, error: 0 });
      this.#least = 0;
    } else this.#replaceLeast(name);
  }

  /** Returns the hottest keys, by descending rate. */
  read(nowMs: number): HotKey[] {
    const kept = Math.exp((this.#readAtMs - nowMs) / 1_000 / memorySeconds);
    this.#readAtMs = nowMs;
    this.#least = 0;
    for (const [key, count] of this.#counts) {
      count.samples *= kept;
      count.error *= kept;
      if (count.samples < 0.5) this.#counts.delete(key);
    }
    // Shortly after startup, the observed period is shorter than the decay window.
    const seenSeconds = memorySeconds * (1 - Math.exp((this.#startedAtMs - nowMs) / 1_000 / memorySeconds));
    return [...this.#counts]
      .map(([key, { samples, error }]) => ({ key, samples: samples - error }))
      .filter(({ samples }) => samples >= samplesMin)
      .sort((a, b) => b.samples - a.samples)
      .slice(0, shownMax)
      .map(({ key, samples }) => ({ key, operationsPerSecond: (samples * intervalMean) / seenSeconds }));
  }

  #replaceLeast(key: string): void {
    let least = "";
    let samples = Number.POSITIVE_INFINITY;
    for (const [other, count] of this.#counts) {
      if (count.samples >= samples) continue;
      least = other;
      samples = count.samples;
      // Replacements are appended to the map, so the minimum is often near the front.
      if (samples <= this.#least) break;
    }
    this.#least = samples;
    this.#counts.delete(least);
    this.#counts.set(key, { samples: samples + 1, error: samples });
  }
}

function nameOf({ buffer }: Span): string {
  const database = clearingDatabaseOf(buffer);
  const key = shownKey(buffer);
  const { text } = new Span().of(key, 0, Math.min(key.length, nameBytesMax));
  return `${database === 0 ? "" : `[db${database}] `}${text}${key.length > nameBytesMax ? "…" : ""}`;
}
