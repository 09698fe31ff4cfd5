/**
 * Decides which values are worth keeping in the near cache, whose entries each slow the next write of their key.
 *
 * 1. A key bypasses the near cache for some reads once several of its entries in a row were invalidated before they paid.
 * 2. While the near cache as a whole costs more than it saves, only keys that are being read repeatedly are admitted, as in
 *    TinyLFU (Einziger et al., 2017). This covers keys that are read too rarely for the first rule.
 */
import type { Runtime } from "../../base/runtime.ts";

export interface AdmissionParameters {
  /** An entry has paid for itself after this many hits. At most 23, so that a shortfall fits in a byte. */
  readonly usefulHits: number;
  /** With more dropped entries than this per reuse, the near cache costs more than it saves. */
  readonly dropsPerReuseMax: number;
  /** Whether evictions and expiries count as drops, as invalidations do. */
  readonly countsEvictions: boolean;
  /** The length of a key's first bypass. Further ones double, up to 8 times this. */
  readonly bypassedReadsMin: number;
  /**
   * If present, the rules apply only for `durationMs` after drops have exceeded this rate. A restricted near cache lacks the
   * entries that would show what full admission gains, so it has to try.
   */
  readonly restriction?: { readonly dropsPerSecond: number; readonly durationMs: number };
}

/** For a node on its own thread, where a hit saves a thread switch and usually a round trip. An entry's first hit is its reuse. */
export const threadAdmission: AdmissionParameters = {
  usefulHits: 1,
  dropsPerReuseMax: 3,
  countsEvictions: false,
  bypassedReadsMin: 8,
};

/** On the application's thread, fetching, keeping and invalidating a value costs about as much as this many hits save. */
export const usefulHits = 16;

/** For a node on the application's thread, where a hit often saves only a local look-up. Every hit is a reuse. */
export const directAdmission: AdmissionParameters = {
  usefulHits,
  dropsPerReuseMax: 1 / usefulHits,
  countsEvictions: true,
  bypassedReadsMin: 125,
  restriction: { dropsPerSecond: 100, durationMs: 5_000 },
};

/** Running totals. */
export interface ReuseCounts {
  readonly invalidations: number;
  readonly reused: number;
}

/**
 * A strike is a shortfall of `usefulHits`. Fewer would often bypass keys that are worth caching: with 10% writes in eight
 * processes, half of all entries end unread.
 */
const strikesMin = 8;
const strikesMax = 11;
/** Costs and savings are compared once per this many misses. */
const windowMisses = 512;
/** Drops per window that are too few to matter. */
const toleratedDrops = 48;
/** Keeps a near cache that is too small for its load from replacing all its entries after every restriction. */
const replacementPauseMs = 60_000;
/** Keys that share a counter are treated alike. */
const counters = 65_536;

export class NearAdmission {
  readonly #parameters: AdmissionParameters;
  readonly #counts: ReuseCounts;
  readonly #runtime: Pick<Runtime, "after" | "monotonicMs">;
  /** By key hash, as are the next three: the hits that the key's last entries lacked. */
  readonly #shortfalls = new Uint8Array(counters);
  /** How many more reads bypass the near cache. */
  readonly #bypasses = new Uint16Array(counters);
  /** The window of the last read, modulo 2^16, and the reads since a window without one. */
  readonly #readIn = new Uint16Array(counters);
  readonly #reads = new Uint8Array(counters);
  #window = 1;
  #misses = 0;
  #evictions = 0;
  #start = { atMs: 0, invalidations: 0, reused: 0 };
  #appliesRules: boolean;
  #needsRepeatedReads = false;
  /** Older entries are leftovers of the load that caused a restriction. */
  #leftoversUntilMs = Number.NEGATIVE_INFINITY;

  constructor(
    parameters: AdmissionParameters,
    counts: ReuseCounts,
    runtime: Pick<Runtime, "after" | "monotonicMs">,
  ) {
    this.#parameters = parameters;
    this.#counts = counts;
    this.#runtime = runtime;
    this.#appliesRules = parameters.restriction === undefined;
    this.#startWindow();
  }

  /** Whether to cache the value. Call it once per miss. */
  admits(prefix: string, name: string): boolean {
    if (++this.#misses === windowMisses) this.#review();
    if (!this.#appliesRules) return true;
    const { usefulHits } = this.#parameters;
    const hash = hashOf(prefix, name);
    const reads = ((this.#window - this.#readIn[hash]!) & 0xffff) <= 1 ? this.#reads[hash]! : 0;
    this.#readIn[hash] = this.#window;
    this.#reads[hash] = Math.min(reads + 1, usefulHits);
    if (this.#bypasses[hash] === 0) return reads === usefulHits || !this.#needsRepeatedReads;
    this.#bypasses[hash]!--;
    return false;
  }

  /** Records that a read found the key's entry invalidated, after `hits` hits. */
  invalidated(prefix: string, name: string, hits: number): void {
    const { usefulHits, bypassedReadsMin } = this.#parameters;
    const hash = hashOf(prefix, name);
    if (hits >= usefulHits) {
      this.#shortfalls[hash] = 0;
      this.#readIn[hash] = this.#window;
      this.#reads[hash] = usefulHits;
      return;
    }
    // Only the reads since the previous write show whether the key is read often enough.
    this.#reads[hash] = Math.min(this.#reads[hash]!, hits + 1);
    const shortfall = Math.min(this.#shortfalls[hash]! + usefulHits - hits, strikesMax * usefulHits);
    this.#shortfalls[hash] = shortfall;
    const strikes = Math.floor(shortfall / usefulHits);
    if (strikes >= strikesMin && this.#appliesRules)
      this.#bypasses[hash] = bypassedReadsMin << (strikes - strikesMin);
  }

  /** Records the eviction or expiry of an entry that was requested at that monotonic time. */
  ended(askedAtMs: number): void {
    const { countsEvictions, usefulHits } = this.#parameters;
    if (!countsEvictions) return;
    // A new load must be able to replace leftovers. A scan, which has almost no hits, gains nothing by that.
    const isScan = (this.#counts.reused - this.#start.reused) * usefulHits < this.#misses;
    if (isScan || askedAtMs >= this.#leftoversUntilMs) this.#evictions++;
  }

  #review(): void {
    const { dropsPerReuseMax, restriction } = this.#parameters;
    const drops = this.#counts.invalidations - this.#start.invalidations + this.#evictions;
    const dropsMax = dropsPerReuseMax * (this.#counts.reused - this.#start.reused) + toleratedDrops;
    // A restriction prevents drops, so it is lifted early only if the hits would pay for dropping every miss.
    const isHeld = restriction !== undefined && this.#needsRepeatedReads && windowMisses > dropsMax;
    if (restriction !== undefined && !this.#appliesRules) {
      const elapsedMs = this.#runtime.monotonicMs() - this.#start.atMs;
      // Admission can prevent only one drop per miss.
      this.#appliesRules = 1_000 * Math.min(drops, windowMisses) > restriction.dropsPerSecond * elapsedMs;
      if (this.#appliesRules)
        this.#runtime.after(Math.max(restriction.durationMs - elapsedMs, 0), () => this.#endRestriction());
    }
    this.#needsRepeatedReads = this.#appliesRules && (drops > dropsMax || isHeld);
    this.#startWindow();
  }

  /** Keeps the shortfalls, so that the next restriction finds frequently written keys at once. */
  #endRestriction(): void {
    const nowMs = this.#runtime.monotonicMs();
    if (nowMs - this.#leftoversUntilMs >= replacementPauseMs) this.#leftoversUntilMs = nowMs;
    this.#appliesRules = false;
    this.#needsRepeatedReads = false;
    this.#bypasses.fill(0);
    this.#startWindow();
  }

  #startWindow(): void {
    const { invalidations, reused } = this.#counts;
    this.#start = { atMs: this.#runtime.monotonicMs(), invalidations, reused };
    this.#misses = 0;
    this.#evictions = 0;
    this.#window = (this.#window + 1) & 0xffff;
  }
}

function hashOf(prefix: string, name: string): number {
  return (fnv1a(name, fnv1a(prefix, 0x811c9dc5)) >>> 0) % counters;
}

function fnv1a(text: string, seed: number): number {
  let hash = seed;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return hash;
}
