/**
 * The admission policy for a node on the application's thread. It excludes values that would cost more than they save: those of
 * frequently written keys, and most values while the near cache as a whole costs more than its hits save.
 *
 * A restricted near cache can't tell what full admission would gain, because it lacks the entries that would
 * be hit. So every restriction expires, and a load that is still wasteful starts the next one. Entries are
 * reported only when a read finds them invalid or needs their memory, which can be long after the load that
 * admitted them. The *leftovers*, entries that predate the end of the last restriction, therefore don't count.
 */
import type { Runtime } from "../../base/runtime.ts";
import type { NearReader } from "../../cache/near/near-reader.ts";
import { nameCounters, nameHashOf } from "./name-hash.ts";
import type { Admission } from "./near-tracker.ts";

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
/** A restriction lasts at most this long. Each new start costs a wasteful load some entries. */
const restrictionSecondsMax = 5;
/** A bypassed key is admitted again after this many reads, or when the restriction ends. */
const bypassedReads = 1_000;
/** While the near cache costs more than it saves, admission drops as low as one in this many misses. */
const intervalMax = 1_024;
/**
 * Admission increases again only while savings exceed costs by this factor. Otherwise it would converge on
 * the break-even point.
 */
const gainMin = 1.5;
/** A load with more drops per hit is a scan, which gains nothing by replacing leftovers. */
const dropsPerHitMax = 16;
/** Bounds the estimated number of entries, which is too high by the admitted reads that found no value. */
const entriesMax = 65_536;
/**
 * Once all leftovers have been replaced, evictions count in full for this long. Otherwise a near cache that is
 * too small for its load would replace all its entries after every restriction.
 */
const replacementPauseMs = 60_000;

export class NearAdmission implements Admission {
  /** By key hash: how many more reads bypass the near cache. Undefined unless admission is restricted. */
  #bypasses: Uint16Array | undefined;
  /** By key hash: how far recent entries fell short of `usefulHits`. */
  readonly #shortfalls = new Uint8Array(nameCounters);
  /** By key hash: 1 if no value has been admitted since the last restriction. Undefined until one has ended. */
  #isLeftover: Uint8Array | undefined;
  readonly #runtime: Pick<Runtime, "after">;
  readonly #reader: Pick<NearReader, "hits">;
  /** The entries dropped in the current second, how many of them were wasted, and the totals at its start. */
  #ended = 0;
  #wasted = 0;
  #before = { hits: 0, misses: 0 };
  #misses = 0;
  /** One in this many misses is admitted. */
  #interval = 1;
  /** Half the last restriction's interval. The next one skips the steps up to it, which each waste entries. */
  #resumedInterval = 1;
  #isCounting = false;
  #restrictedSeconds = 0;
  /** Estimates. Evictions and expiries name no key, so the oldest entries are assumed to go first. */
  #entries = 0;
  #leftovers = 0;
  #isReplacementPaused = false;
  /** The evictions and expiries of the current second that were attributed to leftovers. */
  #replaced = 0;

  constructor(runtime: Pick<Runtime, "after">, reader: Pick<NearReader, "hits">) {
    this.#runtime = runtime;
    this.#reader = reader;
  }

  admits(prefix: string, name: string): boolean {
    if (this.#bypasses !== undefined && !this.#passes(this.#bypasses, prefix, name)) return false;
    if (this.#isLeftover !== undefined) this.#isLeftover[nameHashOf(prefix, name)] = 0;
    if (this.#entries < entriesMax) this.#entries++;
    return true;
  }

  invalidated(prefix: string, name: string, hits: number): void {
    if (this.#entries > 0) this.#entries--;
    const counter = nameHashOf(prefix, name);
    if (this.#isLeftover?.[counter] === 1) return;
    const shortfall = Math.min(Math.max(this.#shortfalls[counter]! + usefulHits - hits, 0), shortfallMax);
    this.#shortfalls[counter] = shortfall;
    this.#countDrop(hits);
    if (shortfall === shortfallMax && this.#bypasses !== undefined) this.#bypasses[counter] = bypassedReads;
  }

  ended(hits: number): void {
    if (this.#entries > 0) this.#entries--;
    if (this.#mayReplaceLeftover()) this.#replaceLeftover();
    else this.#countDrop(hits);
  }

  #passes(bypasses: Uint16Array, prefix: string, name: string): boolean {
    if (++this.#misses % this.#interval !== 0) return false;
    const counter = nameHashOf(prefix, name);
    const left = bypasses[counter]!;
    bypasses[counter] = Math.max(left - this.#interval, 0);
    return left === 0;
  }

  #mayReplaceLeftover(): boolean {
    if (this.#leftovers === 0 || this.#bypasses !== undefined || !this.#isCounting) return false;
    return this.#hits * dropsPerHitMax > this.#ended + this.#replaced;
  }

  #replaceLeftover(): void {
    this.#replaced++;
    if (--this.#leftovers > 0) return;
    this.#isReplacementPaused = true;
    this.#runtime.after(replacementPauseMs, () => {
      this.#isReplacementPaused = false;
    });
  }

  #countDrop(hits: number): void {
    const isWasted = hits < usefulHits;
    if (isWasted && !this.#isCounting) this.#countSecond();
    this.#ended++;
    if (!isWasted || ++this.#wasted <= toleratedPerSecond) return;
    this.#bypasses ??= new Uint16Array(nameCounters);
    if (this.#wasted % toleratedPerSecond === 0 && !this.#saves(1)) this.#admitLess();
  }

  /** The hits of the current second. */
  get #hits(): number {
    return this.#reader.hits - this.#before.hits;
  }

  /** Whether this second's hits saved at least `factor` times the cost of its dropped entries. */
  #saves(factor: number): boolean {
    return this.#hits >= factor * this.#ended * usefulHits;
  }

  #admitLess(): void {
    this.#interval = Math.min(Math.max(2 * this.#interval, this.#resumedInterval), intervalMax);
    this.#resumedInterval = 1;
  }

  #countSecond(): void {
    this.#before = { hits: this.#reader.hits, misses: this.#misses };
    this.#ended = 0;
    this.#wasted = 0;
    this.#replaced = 0;
    this.#isCounting = true;
    this.#runtime.after(1_000, () => this.#endSecond());
  }

  #endSecond(): void {
    this.#isCounting = false;
    if (this.#bypasses === undefined) return;
    if (++this.#restrictedSeconds === restrictionSecondsMax) {
      this.#endRestriction();
      return;
    }
    if (!this.#saves(1)) this.#admitLess();
    else if (this.#misses > this.#before.misses && this.#saves(gainMin))
      this.#interval = Math.ceil(this.#interval / 2);
    this.#countSecond();
  }

  /** Keeps the shortfalls, so that the next restriction finds frequently written keys at once. */
  #endRestriction(): void {
    this.#bypasses = undefined;
    this.#resumedInterval = Math.ceil(this.#interval / 2);
    this.#interval = 1;
    this.#restrictedSeconds = 0;
    this.#isLeftover ??= new Uint8Array(nameCounters);
    this.#isLeftover.fill(1);
    this.#leftovers = this.#isReplacementPaused ? 0 : this.#entries;
  }
}
