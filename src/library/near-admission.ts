/**
 * Keeps values out of the near cache that wouldn't pay for themselves: those of keys that change often, and most values
 * while the cache as a whole costs more than its hits save.
 */
import type { Runtime } from "../base/runtime.ts";
import type { NearReader } from "../cache/near/near-reader.ts";

/** Fetching, keeping and invalidating a value costs about as much as so many hits save. With fewer it was wasted. */
export const usefulHits = 16;
/** A key bypasses the near cache once its values have fallen short by so many hits. A few unlucky writes don't do that. */
const shortfallMax = 8 * usefulHits;
/** So little waste isn't worth a miss. */
const toleratedPerSecond = 100;
/** A key is tried again after so many reads, or after so many seconds with little waste. */
const bypassedReads = 1_000;
const quietSecondsMax = 60;
/** Keys that share a counter bypass the near cache together. */
const counters = 65_536;
/** While the cache doesn't pay, admission is reduced to one in so many misses. */
const intervalMax = 1_024;
/** Admission grows again only while hits save so many times the cost. Otherwise it would settle where nothing is gained. */
const gainMin = 1.5;

export class NearAdmission {
  /** By hash: how many more reads bypass the near cache. Undefined while there is little waste. */
  #bypasses: Uint16Array | undefined;
  /** By hash: by how many hits its recent values fell short. */
  readonly #shortfalls = new Uint8Array(counters);
  readonly #runtime: Pick<Runtime, "after">;
  readonly #reader: Pick<NearReader, "hits">;
  /** Values that have ended in the present second, the wasted ones among them, and the totals at its start. */
  #ended = 0;
  #wasted = 0;
  #before = { hits: 0, misses: 0 };
  #misses = 0;
  /** One in so many misses is admitted. */
  #interval = 1;
  #isCounting = false;

  constructor(runtime: Pick<Runtime, "after">, reader: Pick<NearReader, "hits">) {
    this.#runtime = runtime;
    this.#reader = reader;
  }

  /** Call it once per miss. */
  admits(prefix: string, name: string): boolean {
    if (this.#bypasses === undefined) return true;
    if (++this.#misses % this.#interval !== 0) return false;
    const counter = counterOf(prefix, name);
    const left = this.#bypasses[counter]!;
    this.#bypasses[counter] = Math.max(left - this.#interval, 0);
    return left === 0;
  }

  /** The key was written after its value had so many hits. */
  invalidated(prefix: string, name: string, hits: number): void {
    const counter = counterOf(prefix, name);
    const shortfall = Math.min(Math.max(this.#shortfalls[counter]! + usefulHits - hits, 0), shortfallMax);
    this.#shortfalls[counter] = shortfall;
    this.ended(hits);
    if (shortfall === shortfallMax && this.#bypasses !== undefined) this.#bypasses[counter] = bypassedReads;
  }

  /** A value has expired or was evicted after so many hits. */
  ended(hits: number): void {
    const isWasted = hits < usefulHits;
    if (isWasted && !this.#isCounting) this.#countSecond(0);
    this.#ended++;
    if (!isWasted || ++this.#wasted <= toleratedPerSecond) return;
    this.#bypasses ??= new Uint16Array(counters);
    if (this.#wasted % toleratedPerSecond === 0 && !this.#saves(1)) this.#admitLess();
  }

  /** Whether this second's hits have saved so many times what its ended values cost. */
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
