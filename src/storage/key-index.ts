/**
 * The hash index from keys to records. It uses extendible hashing (Fagin et al., 1979) over pages of at most
 * 1,156 entries, so it grows one page at a time. A page is an open-addressing table with linear probing, with
 * its entries roughly in hash order. It grows by about a quarter at a time, so it wastes little space.
 */
import { type StoreMemory, tableSlots } from "./memory.ts";

/** The load factor at which a page grows. */
const loadMax = 0.85;
const slotBytes = 8;
const slotsMax = tableSlots[tableSlots.length - 1]!;
/** A full page is split below this depth. At this depth, which takes a billion entries, it grows instead. */
const depthMax = 20;
/** One more than the highest hash: a cursor at the end. */
export const cursorEnd = 2 ** 32;

export interface Page {
  /** Pairs of hash and reference; a reference of 0 is an empty slot. */
  table: Int32Array;
  slots: number;
  count: number;
  /** The entry count at which the page grows. */
  room: number;
  /** How many of the highest bits all hashes in it share. */
  readonly depth: number;
}

export type EntryFilter = (hash: number, ref: number) => boolean;

/** Filtering this many entries takes as long as returning one. */
const filteredPerEntry = 32;

let lastGeneration = 0;

export class KeyIndex {
  /** Changes whenever a reference becomes invalid. No two indexes share one. */
  generation: number = ++lastGeneration;
  readonly #memory: StoreMemory;
  /** The directory, indexed by the highest bits of a hash. */
  #pages: Page[];
  /** The number of hash bits that index the directory. */
  #depth = 0;
  #size = 0;
  #allocatedBytes = 0;
  /** Where the last {@link find} or {@link seek} ended. */
  #page: Page;
  #slot = 0;

  constructor(memory: StoreMemory) {
    this.#memory = memory;
    this.#page = emptyPage;
    this.#pages = [emptyPage];
  }

  get size(): number {
    return this.#size;
  }

  /** Bytes of memory that the tables take. */
  get allocatedBytes(): number {
    return this.#allocatedBytes;
  }

  /**
   * The reference of the entry with that hash for which `isKey` holds; 0 if there is none. {@link replace} and {@link remove}
   * then apply to it.
   */
  find<T>(hash: number, isKey: { holds(ref: number, key: T): boolean }, key: T): number {
    const page = this.#pages[(hash >>> 1) >>> (31 - this.#depth)]!;
    const { table, slots } = page;
    for (let slot = homeOf(hash, page); ;) {
      const ref = table[slot * 2 + 1]!;
      if (ref === 0) return 0;
      if (table[slot * 2] === hash && isKey.holds(ref, key)) {
        this.#page = page;
        this.#slot = slot;
        return ref;
      }
      if (++slot === slots) slot = 0;
    }
  }

  /** The references of all entries with that hash. */
  findAll(hash: number): number[] {
    const page = this.pageOf(hash);
    const { table, slots } = page;
    const refs: number[] = [];
    for (let slot = homeOf(hash, page); table[slot * 2 + 1] !== 0;) {
      if (table[slot * 2] === hash) refs.push(table[slot * 2 + 1]!);
      if (++slot === slots) slot = 0;
    }
    return refs;
  }

  /** The page responsible for this hash. */
  pageOf(hash: number): Page {
    return this.#pages[(hash >>> 1) >>> (31 - this.#depth)]!;
  }

  /** Like {@link find}, by the reference. */
  seek(hash: number, ref: number): boolean {
    const page = this.#pages[(hash >>> 1) >>> (31 - this.#depth)]!;
    const { table, slots } = page;
    for (let slot = homeOf(hash, page); table[slot * 2 + 1] !== 0;) {
      if (table[slot * 2 + 1] === ref) {
        this.#page = page;
        this.#slot = slot;
        return true;
      }
      if (++slot === slots) slot = 0;
    }
    return false;
  }

  /** Points the slot found last at a new record. */
  replace(ref: number): void {
    this.generation = ++lastGeneration;
    this.#page.table[this.#slot * 2 + 1] = ref;
  }

  /** Preallocates the pages of an empty index, because growing takes several times as long as inserting. */
  reserve(entries: number): void {
    if (this.#size > 0 || this.#pages[0] !== emptyPage) return;
    // Hashes aren't spread evenly.
    const perPageMax = slotsMax * loadMax * 0.85;
    const depth = Math.min(Math.max(Math.ceil(Math.log2(entries / perPageMax)), 0), depthMax);
    const perPage = Math.min(entries / 2 ** depth + 3 * Math.sqrt(entries / 2 ** depth), perPageMax);
    this.#depth = depth;
    this.#pages = Array.from({ length: 2 ** depth }, () => this.#newPage(depth, perPage));
  }

  /** The key must not be in the index yet. */
  insert(hash: number, ref: number): void {
    let page = this.#pages[(hash >>> 1) >>> (31 - this.#depth)]!;
    while (page.count >= page.room) {
      this.#grow(page, hash);
      page = this.#pages[(hash >>> 1) >>> (31 - this.#depth)]!;
    }
    put(page, hash, ref);
    page.count++;
    this.#size++;
  }

  /** Removes the entry found last, using backward-shift deletion. */
  remove(): void {
    this.generation = ++lastGeneration;
    const page = this.#page;
    const { table, slots } = page;
    let hole = this.#slot;
    for (let slot = hole; ;) {
      if (++slot === slots) slot = 0;
      const ref = table[slot * 2 + 1]!;
      if (ref === 0) break;
      const hash = table[slot * 2]!;
      const home = homeOf(hash, page);
      // An entry stays if its home slot lies cyclically in (hole, slot].
      const stays = hole <= slot ? home > hole && home <= slot : home > hole || home <= slot;
      if (stays) continue;
      table[hole * 2] = hash;
      table[hole * 2 + 1] = ref;
      hole = slot;
    }
    table[hole * 2 + 1] = 0;
    page.count--;
    this.#size--;
    if (this.#size === 0) this.clear();
    else this.#shrink(page);
  }

  /**
   * Appends up to `limit` hashes and references to `out` in unsigned hash order, starting at `cursor`.
   * Entries with equal hashes are never split. Returns the next cursor, or {@link cursorEnd} at the end. The
   * order depends only on hashes, so insertions and removals between calls don't disturb it.
   * With a filter, it may return before `out` is full.
   */
  range(cursor: number, limit: number, out: { hash: number[]; ref: number[] }, filter?: EntryFilter): number {
    let from = cursor;
    for (let seen = 0; from < cursorEnd && out.ref.length < limit && seen < limit * filteredPerEntry;) {
      const page = this.#pages[(from >>> 1) >>> (31 - this.#depth)]!;
      const found = entriesFrom(page, from, limit - out.ref.length, filter);
      if (filter !== undefined) seen += page.count;
      const span = 2 ** (32 - page.depth);
      from = found.isEnd ? Math.floor(from / span) * span + span : from;
      for (let i = 0; i < found.count; i++) {
        const hash = Math.floor(sorted[i]! / slotsFactor);
        if (out.ref.length >= limit && hash !== out.hash[out.hash.length - 1]) {
          from = hash;
          break;
        }
        out.hash.push(hash);
        out.ref.push(page.table[(sorted[i]! - hash * slotsFactor) * 2 + 1]!);
        if (!found.isEnd) from = hash + 1;
      }
    }
    return from;
  }

  /** Removes all entries and frees the memory. */
  clear(): void {
    this.generation = ++lastGeneration;
    for (let i = 0; i < this.#pages.length; i++) {
      const page = this.#pages[i]!;
      if (page !== this.#pages[i - 1] && page !== emptyPage) this.#giveTable(page.table);
    }
    this.#pages = [emptyPage];
    this.#page = emptyPage;
    this.#depth = 0;
    this.#size = 0;
  }

  #grow(page: Page, hash: number): void {
    const next = tableSlots.find((slots) => slots > page.slots);
    if (page === emptyPage) this.#pages[0] = this.#newPage(0, 0);
    else if (next !== undefined) this.#resize(page, next);
    else if (page.depth < depthMax) this.#split(page, hash);
    else this.#resize(page, page.slots + (page.slots >> 2));
  }

  #shrink(page: Page): void {
    const smaller = tableSlots[tableSlots.indexOf(page.slots as 16) - 1];
    if (smaller !== undefined && page.count < smaller * loadMax * 0.7) this.#resize(page, smaller);
  }

  #resize(page: Page, slots: number): void {
    const { table, slots: before } = page;
    page.table = this.#takeTable(slots);
    page.slots = slots;
    page.room = Math.floor(slots * loadMax);
    for (let slot = 0; slot < before; slot++) {
      if (table[slot * 2 + 1] !== 0) put(page, table[slot * 2]!, table[slot * 2 + 1]!);
    }
    this.#giveTable(table);
  }

  #split(page: Page, hash: number): void {
    if (page.depth === this.#depth) {
      this.#pages = this.#pages.flatMap((one) => [one, one]);
      this.#depth++;
    }
    const { table, slots } = page;
    const bit = 31 - page.depth;
    let ones = 0;
    for (let slot = 0; slot < slots; slot++) {
      if (table[slot * 2 + 1] !== 0) ones += (table[slot * 2]! >>> bit) & 1;
    }
    const halves = [
      this.#newPage(page.depth + 1, page.count - ones),
      this.#newPage(page.depth + 1, ones),
    ] as const;
    for (let slot = 0; slot < slots; slot++) {
      const ref = table[slot * 2 + 1]!;
      if (ref === 0) continue;
      const half = halves[((table[slot * 2]! >>> bit) & 1) as 0 | 1];
      put(half, table[slot * 2]!, ref);
      half.count++;
    }
    this.#giveTable(table);
    // Each new page takes half of the old page's directory slots.
    const pointers = 2 ** (this.#depth - page.depth);
    const first = Math.floor(((hash >>> 1) >>> (31 - this.#depth)) / pointers) * pointers;
    for (let i = 0; i < pointers; i++) this.#pages[first + i] = halves[i < pointers / 2 ? 0 : 1];
  }

  #takeTable(slots: number): Int32Array {
    this.#allocatedBytes += slots * slotBytes;
    return this.#memory.takeTable(slots);
  }

  #giveTable(table: Int32Array): void {
    this.#allocatedBytes -= table.byteLength;
    this.#memory.giveTable(table);
  }

  /** A page for `entries` entries, with some headroom. */
  #newPage(depth: number, entries: number): Page {
    const slots = tableSlots.find((one) => one * loadMax * 0.9 > entries) ?? slotsMax;
    return { table: this.#takeTable(slots), slots, count: 0, room: Math.floor(slots * loadMax), depth };
  }
}

/** Shared by all empty indexes, and never written. */
const emptyPage: Page = { table: new Int32Array(2), slots: 1, count: 0, room: 0, depth: 0 };

/** The home slot, chosen by the 16 hash bits that follow the page's prefix. */
export function homeOf(hash: number, page: Page): number {
  return (((hash << page.depth) >>> 16) * page.slots) >>> 16;
}

/**
 * The reference of the page's first entry with this hash, without comparing keys; 0 if there is none. `home`
 * comes from {@link homeOf}.
 */
export function candidateIn({ table, slots }: Page, hash: number, home: number): number {
  for (let slot = home; ;) {
    const ref = table[slot * 2 + 1]!;
    if (ref === 0 || table[slot * 2] === hash) return ref;
    if (++slot === slots) slot = 0;
  }
}

function put(page: Page, hash: number, ref: number): void {
  const { table, slots } = page;
  let slot = homeOf(hash, page);
  while (table[slot * 2 + 1] !== 0) if (++slot === slots) slot = 0;
  table[slot * 2] = hash;
  table[slot * 2 + 1] = ref;
}

const slotsFactor = 2 ** 20;

/** The output of {@link entriesFrom}: each number packs a hash and a slot. */
let sorted = new Float64Array(slotsMax);

/**
 * Sorts the page's entries with unsigned hashes at or above `cursor` into {@link sorted}. Collects at least
 * `limit`, or all of them, in which case `isEnd` is set. The page is nearly sorted, so insertion sort is
 * fast. It can stop at an empty slot, because only higher hashes follow.
 */
function entriesFrom(
  page: Page,
  cursor: number,
  limit: number,
  filter: EntryFilter | undefined,
): { count: number; isEnd: boolean } {
  const { table, slots } = page;
  if (sorted.length < slots) sorted = new Float64Array(slots);
  let count = 0;
  const add = (hash: number, slot: number): void => {
    if (filter !== undefined && !filter(hash, table[slot * 2 + 1]!)) return;
    const one = (hash >>> 0) * slotsFactor + slot;
    let at = count++;
    for (; at > 0 && sorted[at - 1]! > one; at--) sorted[at] = sorted[at - 1]!;
    sorted[at] = one;
  };
  for (let slot = homeOf(cursor, page); slot < slots; slot++) {
    const hash = table[slot * 2]!;
    if (table[slot * 2 + 1] === 0) {
      if (count >= limit) return { count, isEnd: false };
    } else if (hash >>> 0 >= cursor && homeOf(hash, page) <= slot) add(hash, slot);
  }
  // Entries whose probes wrapped around are at the start of the page.
  for (let slot = 0; table[slot * 2 + 1] !== 0; slot++) {
    const hash = table[slot * 2]!;
    if (hash >>> 0 >= cursor && homeOf(hash, page) > slot) add(hash, slot);
  }
  return { count, isEnd: true };
}
