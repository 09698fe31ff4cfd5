/**
 * Where each field of a hash with field expiry is, and when it expires: see `../timed-hash.ts`. An index is derived from
 * its entry, and is never stored or replicated. A *slot* is a field's position in the entry.
 */

/** The expiry that marks a removed field. */
export const removedMs = 1;

/** Describes the fields at some time, and stays valid from `expiredMs` until just before `nextMs`. */
export interface Totals {
  /** The live fields, and those of them that have no expiry. */
  count: number;
  untimed: number;
  /** The size of the expired and removed fields. */
  deadBytes: number;
  /** The latest expiry that has passed, or {@link removedMs}. */
  expiredMs: number;
  /** No live field expires before `nextMs` or after `lastMs`. */
  nextMs: number;
  lastMs: number;
}

export class FieldIndex {
  /** That of the entry. */
  version = 0;
  /** The number of slots in use. */
  length = 0;
  readonly capacity: number;
  /** The offset of each field, followed by the end of the last one. */
  readonly offsets: Uint32Array;
  /** The unsigned hash of each name. */
  readonly hashes: Uint32Array;
  readonly expiries: Float64Array;
  /** An open-addressing hash table of slot + 1; 0 marks an empty cell. */
  readonly #cells: Uint32Array;
  #totals: Totals | undefined;
  /** Whether a field with the expiry `lastMs` has changed since, so that `lastMs` may be too late. */
  #isLastChanged = false;

  constructor(capacity: number, firstOffset: number) {
    this.capacity = capacity;
    this.offsets = new Uint32Array(capacity + 1);
    this.offsets[0] = firstOffset;
    this.hashes = new Uint32Array(capacity);
    this.expiries = new Float64Array(capacity);
    this.#cells = new Uint32Array(2 ** Math.ceil(Math.log2(1.5 * capacity)));
  }

  /** The memory that the index takes. */
  get sizeBytes(): number {
    return 16 * this.capacity + this.#cells.byteLength;
  }

  sizeOf(slot: number): number {
    return this.offsets[slot + 1]! - this.offsets[slot]!;
  }

  isLive(slot: number, nowMs: number): boolean {
    return this.expiries[slot] === 0 || this.expiries[slot]! > nowMs;
  }

  /** The slot that has this hash and passes the test, or -1. Finds expired fields, but not removed ones. */
  find(hash: number, hasName: (slot: number) => boolean): number {
    const mask = this.#cells.length - 1;
    for (let at = hash & mask; this.#cells[at] !== 0; at = (at + 1) & mask) {
      const slot = this.#cells[at]! - 1;
      if (this.hashes[slot] === hash && this.expiries[slot] !== removedMs && hasName(slot)) return slot;
    }
    return -1;
  }

  /** Adds a field after the last one. There must be room. */
  add(hash: number, sizeBytes: number, expiresAtMs: number): void {
    const slot = this.length++;
    this.offsets[slot + 1] = this.offsets[slot]! + sizeBytes;
    this.hashes[slot] = hash;
    this.expiries[slot] = expiresAtMs;
    this.#count(slot, 1);
    const mask = this.#cells.length - 1;
    let at = hash & mask;
    // Reuses the cell of a removed field, or each move of a field would make its search longer.
    while (this.#cells[at] !== 0 && this.expiries[this.#cells[at]! - 1] !== removedMs) at = (at + 1) & mask;
    this.#cells[at] = slot + 1;
  }

  setExpiry(slot: number, expiresAtMs: number): void {
    this.#count(slot, -1);
    this.expiries[slot] = expiresAtMs;
    this.#count(slot, 1);
  }

  /** Counts again only if a field may have expired since the last count. */
  totalsAt(nowMs: number): Totals {
    const totals = this.#totals;
    if (totals === undefined || nowMs < totals.expiredMs || nowMs >= totals.nextMs)
      return this.recount(nowMs);
    return totals;
  }

  /** When the last live field expires; 0 if one never does. */
  lastMsAt(nowMs: number): number {
    const totals = this.totalsAt(nowMs);
    if (totals.untimed > 0) return 0;
    return (this.#isLastChanged ? this.recount(nowMs) : totals).lastMs;
  }

  /** Like {@link totalsAt}, with an exact `nextMs` and `lastMs`. Takes a few nanoseconds per field. */
  recount(nowMs: number): Totals {
    let [count, untimed, deadBytes] = [0, 0, 0];
    let [expiredMs, nextMs, lastMs] = [removedMs, Number.POSITIVE_INFINITY, 0];
    for (let slot = 0; slot < this.length; slot++) {
      const ms = this.expiries[slot]!;
      if (ms === 0) untimed++;
      else if (ms > nowMs) {
        count++;
        if (ms < nextMs) nextMs = ms;
        if (ms > lastMs) lastMs = ms;
      } else {
        deadBytes += this.sizeOf(slot);
        if (ms > expiredMs) expiredMs = ms;
      }
    }
    this.#isLastChanged = false;
    this.#totals = { count: count + untimed, untimed, deadBytes, expiredMs, nextMs, lastMs };
    return this.#totals;
  }

  /** Adds a field to the totals, or subtracts it. They must be current. */
  #count(slot: number, sign: 1 | -1): void {
    const totals = this.#totals;
    if (totals === undefined) return;
    const ms = this.expiries[slot]!;
    if (ms !== 0 && ms <= totals.expiredMs) {
      totals.deadBytes += sign * this.sizeOf(slot);
      return;
    }
    totals.count += sign;
    if (ms === 0) totals.untimed += sign;
    else if (sign === 1) totals.nextMs = Math.min(totals.nextMs, ms);
    if (ms === 0 || ms < totals.lastMs) return;
    totals.lastMs = ms;
    this.#isLastChanged = sign === -1;
  }
}
