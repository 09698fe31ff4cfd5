/**
 * The near cache's admission policy. It excludes values that would cost more than they save: those of
 * frequently written keys, and most values while the near cache as a whole costs more than its hits save.
 */
import type { Runtime } from "../../base/runtime.ts";
import type { NearReader } from "../../cache/near/near-reader.ts";

/**
 * Fetching, keeping and invalidating a value costs about as much as this many hits save. An entry with fewer
 * hits counts as wasted.
 */
export const usefulHits = 16;
/**
 * A key bypasses the near cache once its entries have fallen short by this many hits in total. A few unlucky
 * writes don't reach that.
 */
const shortfallMax = 8 * usefulHits;
/** Up to this many wasted entries per second don't justify the extra misses of restricting admission. */
const toleratedPerSecond = 100;
/**
 * A bypassed key is admitted again after `bypassedReads` reads, or after `quietSecondsMax` seconds with
 * little waste.
 */
const bypassedReads = 1_000;
const quietSecondsMax = 60;
/** Keys that share a counter bypass the near cache together. */
const counters = 65_536;
/** While the near cache costs more than it saves, admission drops as low as one in this many misses. */
const intervalMax = 1_024;
/**
 * Admission increases again only while savings exceed costs by this factor. Otherwise it would converge on
 * the break-even point.
 */
const gainMin = 1.5;

export class NearAdmission {
  /** By key hash: how many more reads bypass the near cache. Undefined while there is little waste. */
  #bypasses: Uint16Array | undefined;
  /** By key hash: how far recent entries fell short of `usefulHits`. */
  readonly #shortfalls = new Uint8Array(counters);
  readonly #runtime: Pick<Runtime, "after">;
  readonly #reader: Pick<NearReader, "hits">;
  /** The entries dropped in the current second, how many of them were wasted, and the totals at its start. */
  #ended = 0;
  #wasted = 0;
  #before = { hits: 0, misses: 0 };
  #misses = 0;
  /** One in this many misses is admitted. */
  #interval = 1;
  #isCounting = false;

  constructor(runtime: Pick<Runtime, "after">, reader: Pick<NearReader, "hits">) {
    this.#runtime = runtime;
    this.#reader = reader;
  }

  /** Whether to cache the value. Call it once per miss. */
  admits(prefix: string, name: string): boolean {
    if (this.#bypasses === undefined) return true;
    if (++this.#misses % this.#interval !== 0) return false;
    const counter = counterOf(prefix, name);
    const left = this.#bypasses[counter]!;
    this.#bypasses[counter] = Math.max(left - this.#interval, 0);
    return left === 0;
  }

  /** Records that a write invalidated the key's entry after `hits` hits. */
  invalidated(prefix: string, name: string, hits: number): void {
    const counter = counterOf(prefix, name);
    const shortfall = Math.min(Math.max(this.#shortfalls[counter]! + usefulHits - hits, 0), shortfallMax);
    this.#shortfalls[counter] = shortfall;
    this.ended(hits);
    if (shortfall === shortfallMax && this.#bypasses !== undefined) this.#bypasses[counter] = bypassedReads;
  }

  /** Records that an entry was dropped after `hits` hits, for example by expiry or eviction. */
  ended(hits: number): void {
    const isWasted = hits < usefulHits;
    if (isWasted && !this.#isCounting) this.#countSecond(0);
    this.#ended++;
    if (!isWasted || ++this.#wasted <= toleratedPerSecond) return;
    this.#bypasses ??= new Uint16Array(counters);
    if (this.#wasted % toleratedPerSecond === 0 && !this.#saves(1)) this.#admitLess();
  }

  /** Whether this second's hits saved at least `factor` times the cost of its dropped entries. */
  #saves(factor: number): boolean {
    return this.#reader.hits - this.#before.hits >= factor * this.#ended * usefulHits;
  }

  #admitLess(): void {
    this.#interval = Math.min(2 * this.#interval, intervalMax);
  }

  #countSecond(quietSeconds: number): void {
    this.#before = { hits: this.#reader.hits, misses: this.#misses };
    this.#ended = 0;
    this.#wasted = 0;
    this.#isCounting = true;
    this.#runtime.after(1_000, () => {
      const isQuiet = this.#wasted <= toleratedPerSecond && this.#saves(1);
      if (!this.#saves(1)) this.#admitLess();
      else if (this.#misses > this.#before.misses && this.#saves(gainMin))
        this.#interval = Math.ceil(this.#interval / 2);
      if (isQuiet && quietSeconds === quietSecondsMax) this.#bypasses = undefined;
      if (this.#bypasses !== undefined) return this.#countSecond(isQuiet ? quietSeconds + 1 : 0);
      this.#interval = 1;
      this.#isCounting = false;
    });
  }
}

function counterOf(prefix: string, name: string): number {
  return (fnv1a(name, fnv1a(prefix, 0x811c9dc5)) >>> 0) % counters;
}

function fnv1a(text: string, seed: number): number {
  let hash = seed;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return hash;
}
