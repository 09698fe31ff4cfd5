/**
 * Keeps keys out of the near cache that change too often to gain from it. Fetching and invalidating a value costs as
 * much as several ordinary reads, and delays the writer.
 */
import type { Runtime } from "../base/runtime.ts";
import type { NearReader } from "../cache/near/near-reader.ts";

/** A value that is invalidated after fewer hits was wasted. */
const usefulHits = 8;
/** A key bypasses the near cache once its values have fallen short by so many hits. One unlucky write doesn't do that. */
const shortfallMax = 4 * usefulHits;
/** So little waste isn't worth a miss. */
const toleratedPerSecond = 100;
/** A key is tried again after so many reads, or after so many seconds with little waste. */
const bypassedReads = 1_000;
const quietSecondsMax = 60;
/** Keys that share a counter bypass the near cache together. */
const counters = 65_536;
/** Waste that is spread over too many keys to tell them apart reduces admission to one in so many misses. */
const intervalMax = 256;

export class NearAdmission {
  /** By hash: how many more reads bypass the near cache. */
  #bypasses: Uint16Array | undefined;
  /** By hash: by how many hits its recent values fell short. */
  readonly #shortfalls = new Uint8Array(counters);
  readonly #runtime: Pick<Runtime, "after">;
  readonly #reader: Pick<NearReader, "hits">;
  /** Wasted values in the present second, and the totals at its start. */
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

  invalidated(prefix: string, name: string, hits: number): void {
    const counter = counterOf(prefix, name);
    const shortfall = Math.min(Math.max(this.#shortfalls[counter]! + usefulHits - hits, 0), shortfallMax);
    this.#shortfalls[counter] = shortfall;
    if (hits >= usefulHits) return;
    if (!this.#isCounting) this.#countSecond(0);
    if (++this.#wasted <= toleratedPerSecond) return;
    this.#bypasses ??= new Uint16Array(counters);
    if (shortfall === shortfallMax) this.#bypasses[counter] = bypassedReads;
    if (this.#wasted % toleratedPerSecond === 0 && this.#isLosing) this.#admitLess();
  }

  /** This second's waste has cost more than all its hits have saved. */
  get #isLosing(): boolean {
    return this.#wasted * usefulHits > this.#reader.hits - this.#before.hits;
  }

  #admitLess(): void {
    this.#interval = Math.min(2 * this.#interval, intervalMax);
  }

  #countSecond(quietSeconds: number): void {
    this.#before = { hits: this.#reader.hits, misses: this.#misses };
    this.#wasted = 0;
    this.#isCounting = true;
    this.#runtime.after(1_000, () => {
      const isQuiet = this.#wasted <= toleratedPerSecond && !this.#isLosing;
      if (this.#isLosing) this.#admitLess();
      else if (this.#misses > this.#before.misses) this.#interval = Math.ceil(this.#interval / 2);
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
