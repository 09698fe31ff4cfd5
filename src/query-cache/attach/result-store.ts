/**
 * A map that is bounded in bytes. It is a segmented LRU (Karedla et al., 1994): new entries are on probation until they are
 * used, and displace only each other, so a scan leaves the rest alone.
 */

/** The share of the memory that new entries can always take from those in use. */
const probationShare = 0.2;
/** An entry's slot in its map, and the header of its key. */
const slotBytes = 120;

export class ResultStore<V extends { readonly sizeBytes: number }> {
  readonly #sizeBytesMax: number;
  #probation = new Segment<V>();
  #protected = new Segment<V>();

  constructor(sizeBytesMax: number) {
    this.#sizeBytesMax = sizeBytesMax;
  }

  get size(): number {
    return this.#probation.entries.size + this.#protected.entries.size;
  }

  get sizeBytes(): number {
    return this.#probation.sizeBytes + this.#protected.sizeBytes;
  }

  /** A larger value would push out entries that are in use. */
  get valueBytesMax(): number {
    return this.#sizeBytesMax * probationShare;
  }

  get(key: string): V | undefined {
    return this.#protected.entries.get(key) ?? this.#probation.entries.get(key);
  }

  /** Adds or replaces an entry. It is protected if it `isUsed`, or if the one that it replaces was. */
  set(key: string, value: V, isUsed: boolean): void {
    const wasProtected = this.#protected.delete(key);
    if (!wasProtected) this.#probation.delete(key);
    (isUsed || wasProtected ? this.#protected : this.#probation).add(key, value);
    while (this.sizeBytes > this.#sizeBytesMax)
      (this.#probation.sizeBytes > this.valueBytesMax ? this.#probation : this.#protected).deleteOldest();
  }

  clear(): void {
    this.#probation = new Segment();
    this.#protected = new Segment();
  }
}

class Segment<V extends { readonly sizeBytes: number }> {
  sizeBytes = 0;
  readonly entries = new Map<string, V>();
  /** Kept during a series of evictions, because a new iterator would pass over all their empty slots. */
  #oldest: Iterator<string> | undefined;
  #addsSinceEviction = 0;

  add(key: string, value: V): void {
    // An iterator that doesn't advance keeps every table that the map has outgrown in memory.
    if (++this.#addsSinceEviction > 100) this.#oldest = undefined;
    this.entries.set(key, value);
    this.sizeBytes += sizeBytesOf(key, value);
  }

  delete(key: string): boolean {
    const value = this.entries.get(key);
    if (value !== undefined) this.sizeBytes -= sizeBytesOf(key, value);
    return value !== undefined && this.entries.delete(key);
  }

  deleteOldest(): void {
    this.#oldest ??= this.entries.keys();
    this.#addsSinceEviction = 0;
    this.delete(this.#oldest.next().value);
  }
}

function sizeBytesOf(key: string, { sizeBytes }: { readonly sizeBytes: number }): number {
  return slotBytes + 2 * key.length + sizeBytes;
}
