/**
 * Decides which values are worth keeping in the near cache, whose entries each slow the next write of their key.
 *
 * 1. A key bypasses the near cache for some reads after several of its entries in a row are invalidated with few hits.
 * 2. While the near cache as a whole costs more than it saves, only keys that are read repeatedly are admitted, as in
 *    TinyLFU (Einziger et al., 2017). This covers keys that are read too rarely for the first rule.
 * 3. A key in a long list is admitted only from its second read on, because the list may be a scan.
 */
import type { Runtime } from "../../base/runtime.ts";

/** `always`: however often the key changes. `repeated`: only if the key has been read that way before. */
export type Admission = "always" | "repeated";

export interface AdmissionParameters {
  /** An entry has paid for itself after this many hits. At most 23, so that a shortfall fits in a byte. */
  readonly usefulHits: number;
  /** The ratio of dropped entries to reuses above which the near cache costs more than it saves. */
  readonly dropsPerReuseMax: number;
  /** Whether evictions and expiries count as drops, as invalidations do. */
  readonly countsEvictions: boolean;
  /** How many reads a key's first bypass lasts. Each further bypass doubles that, up to a factor of 8. */
  readonly bypassedReadsMin: number;
  /**
   * If present, the admission rules apply only for `durationMs` after drops have exceeded this rate. They are then
   * lifted, because the benefit of admitting every key can't be measured while they apply.
   */
  readonly restriction?: { readonly dropsPerSecond: number; readonly durationMs: number };
}

/** With a node thread, a hit saves a thread switch and usually a round trip. Only an entry's first hit is a reuse. */
export const threadAdmission: AdmissionParameters = {
  usefulHits: 1,
  dropsPerReuseMax: 3,
  countsEvictions: false,
  bypassedReadsMin: 8,
};

/** The hits that repay fetching, keeping and invalidating a value, for a node on the application's thread. */
export const usefulHits = 16;

/** Parameters for a node on this thread, where a hit often saves only a local look-up. Every hit counts as a reuse. */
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
 * The strikes at which a key starts to bypass the near cache. A key gets one strike per `usefulHits` missing hits. A
 * lower threshold would bypass useful keys: with 10% writes in eight processes, half of all entries are never read.
 */
const strikesMin = 8;
const strikesMax = 11;
/** Costs and savings are compared once per this many misses. */
const windowMisses = 512;
/** Drops per window that are too few to matter. */
const toleratedDrops = 48;
/** How often leftovers may be replaced for free. An undersized near cache would churn after every restriction. */
const replacementPauseMs = 60_000;
/** The size of the arrays that are indexed by key hash. Keys that collide share their statistics. */
const hashSlots = 65_536;
/** The keys of long lists are forgotten at this count. A near cache of the default size holds fewer. */
const seenKeysMax = 2 * hashSlots;

export class NearAdmission {
  readonly #parameters: AdmissionParameters;
  readonly #counts: ReuseCounts;
  readonly #runtime: Pick<Runtime, "after" | "monotonicMs">;
  /** By key hash: how many hits the key's recent entries fell short of `usefulHits`, in total. */
  readonly #shortfalls = new Uint8Array(hashSlots);
  /** By key hash: how many more reads bypass the near cache. */
  readonly #bypasses = new Uint16Array(hashSlots);
  /** By key hash: the window of the last read, modulo 2^16, and the number of reads in consecutive windows. */
  readonly #lastReadWindows = new Uint16Array(hashSlots);
  readonly #reads = new Uint8Array(hashSlots);
  #seen: Int32Array | undefined;
  #seenCount = 0;
  #window = 1;
  #misses = 0;
  #evictions = 0;
  #start = { atMs: 0, invalidations: 0, reused: 0 };
  #appliesRules: boolean;
  #needsRepeatedReads = false;
  /** Entries requested before this time are leftovers of the workload that caused a restriction. */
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
    if (++this.#misses === windowMisses) this.#evaluateWindow();
    if (!this.#appliesRules) return true;
    const { usefulHits } = this.#parameters;
    const hash = hashSlotOf(prefix, name);
    const reads = ((this.#window - this.#lastReadWindows[hash]!) & 0xffff) <= 1 ? this.#reads[hash]! : 0;
    this.#lastReadWindows[hash] = this.#window;
    this.#reads[hash] = Math.min(reads + 1, usefulHits);
    if (this.#bypasses[hash] === 0) return reads === usefulHits || !this.#needsRepeatedReads;
    this.#bypasses[hash]!--;
    return false;
  }

  /** Whether this was probably called for the key before. */
  isRepeated(prefix: string, name: string): boolean {
    const hash = hashOf(prefix, name);
    // A Bloom filter whose three bits for a key are in one word.
    const mixed = Math.imul(hash, 0x9e3779b1);
    const bits = (1 << (mixed >>> 27)) | (1 << (mixed >>> 22)) | (1 << (mixed >>> 17));
    this.#seen ??= new Int32Array(hashSlots);
    if ((this.#seen[hash % hashSlots]! & bits) === bits) return true;
    this.#seen[hash % hashSlots]! |= bits;
    if (++this.#seenCount % seenKeysMax === 0) this.#seen = undefined;
    return false;
  }

  /** Records that a read found the key's entry invalidated, after `hits` hits. */
  invalidated(prefix: string, name: string, hits: number): void {
    const { usefulHits, bypassedReadsMin } = this.#parameters;
    const hash = hashSlotOf(prefix, name);
    if (hits >= usefulHits) {
      this.#shortfalls[hash] = 0;
      this.#lastReadWindows[hash] = this.#window;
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
    // Evicting leftovers isn't counted, so that a new workload can replace them. A scan would gain nothing by that.
    const isScan = (this.#counts.reused - this.#start.reused) * usefulHits < this.#misses;
    if (isScan || askedAtMs >= this.#leftoversUntilMs) this.#evictions++;
  }

  #evaluateWindow(): void {
    const { dropsPerReuseMax, restriction } = this.#parameters;
    const drops = this.#counts.invalidations - this.#start.invalidations + this.#evictions;
    const dropsMax = dropsPerReuseMax * (this.#counts.reused - this.#start.reused) + toleratedDrops;
    // A restriction prevents drops, so it is lifted early only if the hits would pay for dropping every miss.
    const staysRestricted = restriction !== undefined && this.#needsRepeatedReads && windowMisses > dropsMax;
    if (restriction !== undefined && !this.#appliesRules) {
      const elapsedMs = this.#runtime.monotonicMs() - this.#start.atMs;
      // Admission can prevent only one drop per miss.
      this.#appliesRules = 1_000 * Math.min(drops, windowMisses) > restriction.dropsPerSecond * elapsedMs;
      if (this.#appliesRules)
        this.#runtime.after(Math.max(restriction.durationMs - elapsedMs, 0), () => this.#endRestriction());
    }
    this.#needsRepeatedReads = this.#appliesRules && (drops > dropsMax || staysRestricted);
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

function hashSlotOf(prefix: string, name: string): number {
  return hashOf(prefix, name) % hashSlots;
}

function hashOf(prefix: string, name: string): number {
  return fnv1a(name, fnv1a(prefix, 0x811c9dc5)) >>> 0;
}

function fnv1a(text: string, seed: number): number {
  let hash = seed;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return hash;
}
