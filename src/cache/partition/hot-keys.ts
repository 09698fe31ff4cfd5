/**
 * Which keys a node is asked for most, as their owner. It looks at one operation in 256, and keeps a few keys with their counts: a new key takes the place
 * of the one that was seen least, with its count. (Space-Saving: Metwally, Agrawal and El Abbadi, 2005.)
 */

import { databaseOf, hasPrefix, prefixBytes } from "../../storage/databases.ts";
import { Span } from "../../storage/span.ts";

const keysMax = 64;
/** Operations from one that is looked at to the next, at most. They vary, as clients often go through their keys in turns. */
const intervalMax = 511;
const intervalMean = (1 + intervalMax) / 2;
/** What is older counts for less and less. */
const memorySeconds = 30;
const shownMax = 10;
/** With fewer it may be chance. */
const samplesMin = 8;
const nameBytesMax = 128;

/** Of about the last half minute. */
export interface HotKey {
  /** Its first 128 bytes as text, and then `…` if it is longer. Outside database 0 it follows a label such as `[db1] `. */
  readonly key: string;
  readonly operationsPerSecond: number;
}

interface Count {
  samples: number;
  /** So many of them may be those of keys before it. */
  error: number;
}

export class HotKeys {
  /** Operations until {@link add} is to be called. */
  left = 1;
  #intervalsSum = 1;
  readonly #counts = new Map<string, Count>();
  /** None has fewer samples. */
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

  /** `key`: of the operation; undefined: it has none. */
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

  /** Those that were asked for most, the first one most of all. */
  read(nowMs: number): HotKey[] {
    const kept = Math.exp((this.#readAtMs - nowMs) / 1_000 / memorySeconds);
    this.#readAtMs = nowMs;
    this.#least = 0;
    for (const [key, count] of this.#counts) {
      count.samples *= kept;
      count.error *= kept;
      if (count.samples < 0.5) this.#counts.delete(key);
    }
    // A node that has just begun has seen less than it remembers.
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
      // Those that have replaced others come last, so this is often among the first.
      if (samples <= this.#least) break;
    }
    this.#least = samples;
    this.#counts.delete(least);
    this.#counts.set(key, { samples: samples + 1, error: samples });
  }
}

function nameOf({ bytes, from, to }: Span): string {
  const database = databaseOf(bytes, from, to);
  const start = hasPrefix(bytes, from, to) ? from + prefixBytes : from;
  const end = Math.min(to, start + nameBytesMax);
  const { text } = new Span().of(bytes, start, end);
  return `${database === 0 ? "" : `[db${database}] `}${text}${end < to ? "…" : ""}`;
}
