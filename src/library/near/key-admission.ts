/**
 * The admission policy for a node on its own thread. There a hit saves a thread switch and usually a round trip, so an
 * entry pays from its first hit. The policy avoids only entries that are invalidated unread, and decides for each key,
 * so a key that is read repeatedly is always cached.
 */

import { nameCounters, nameHashOf } from "./name-hash.ts";
import type { Admission } from "./near-tracker.ts";

/**
 * After this many of its entries in a row were invalidated unread, a key bypasses the near cache for some reads. Fewer
 * would often strike keys that are worth caching: with 10% writes in eight processes, half of all entries end unread.
 */
const strikesMin = 8;
/** The bypass lasts 8 reads, and doubles with each further strike up to 64. */
const strikesMax = 11;
/** The policy is reviewed once per this many misses. */
const windowMisses = 512;
/** Invalidations per window that are too few to matter. */
const toleratedInvalidations = 48;
/** With more invalidations than this per entry that had a hit, most entries cost more than they save. */
const invalidationsPerReuseMax = 3;

/** Running totals. */
export interface ReuseCounts {
  readonly invalidations: number;
  /** Entries that have had a hit. */
  readonly reused: number;
}

export class KeyAdmission implements Admission {
  readonly #counts: ReuseCounts;
  /** By key hash, as are the next two. */
  readonly #strikes = new Uint8Array(nameCounters);
  readonly #bypasses = new Uint8Array(nameCounters);
  /** The window in which the key was last read, modulo 2^16. */
  readonly #readIn = new Uint16Array(nameCounters);
  #window = 2;
  #misses = 0;
  #before: ReuseCounts = { invalidations: 0, reused: 0 };
  /**
   * Only keys that were read recently are admitted, as in TinyLFU (Einziger et al., 2017). Keys such as
   * sessions are read too rarely to collect strikes, yet each of their entries would slow the next write.
   */
  #needsSecondRead = false;

  constructor(counts: ReuseCounts) {
    this.#counts = counts;
  }

  admits(prefix: string, name: string): boolean {
    if (++this.#misses === windowMisses) this.#review();
    const hash = nameHashOf(prefix, name);
    const isRepeated = ((this.#window - this.#readIn[hash]!) & 0xffff) <= 1;
    this.#readIn[hash] = this.#window;
    if (this.#bypasses[hash] === 0) return isRepeated || !this.#needsSecondRead;
    this.#bypasses[hash]!--;
    return false;
  }

  invalidated(prefix: string, name: string, hits: number): void {
    const hash = nameHashOf(prefix, name);
    const strikes = hits > 0 ? 0 : Math.min(this.#strikes[hash]! + 1, strikesMax);
    this.#strikes[hash] = strikes;
    if (hits > 0) this.#readIn[hash] = this.#window;
    else if (strikes >= strikesMin) this.#bypasses[hash] = 8 << (strikes - strikesMin);
  }

  /** An entry that expires or is evicted unread has cost no message. */
  ended(): void {}

  #review(): void {
    const { invalidations, reused } = this.#counts;
    const before = this.#before;
    const useful = invalidationsPerReuseMax * (reused - before.reused);
    this.#needsSecondRead = invalidations - before.invalidations > useful + toleratedInvalidations;
    this.#before = { invalidations, reused };
    this.#misses = 0;
    this.#window = (this.#window + 1) & 0xffff;
  }
}
