/**
 * The ghost queue of S3-FIFO: hash fingerprints of recently evicted keys, in buckets of eight that are each a
 * FIFO. It remembers about as many keys as the store has entries, in 2 to 4 bytes each.
 */
const rowPrints = 8;
/** Above this many buckets, growing discards the content, because copying would take milliseconds. */
const copiedRowsMax = 65_536;

export class Ghost {
  #prints: Uint16Array;
  #rows: number;
  /** How many fingerprints per bucket are checked. */
  #counted = rowPrints;

  /** `entries` is the store's approximate entry count. */
  constructor(entries: number) {
    this.#rows = 2 ** Math.max(Math.ceil(Math.log2(entries / rowPrints)), 0);
    this.#prints = printsFor(this.#rows);
  }

  get allocatedBytes(): number {
    return this.#prints.byteLength;
  }

  /** Sets how many evictions are remembered: as many as there are entries. Call before {@link add}. */
  fit(entries: number): void {
    let perRow = Math.round(entries / this.#rows);
    if (perRow > rowPrints) {
      // Buckets `i` and `i + rows` start with the same content, so nothing is forgotten.
      const prints = printsFor(this.#rows * 2);
      if (this.#rows <= copiedRowsMax) {
        prints.set(this.#prints, 0);
        prints.set(this.#prints, this.#prints.length);
      }
      this.#prints = prints;
      this.#rows *= 2;
      perRow = Math.round(entries / this.#rows);
    } else if (perRow < rowPrints / 2 && this.#rows > 1) {
      this.#rows /= 2;
      const prints = printsFor(this.#rows);
      prints.set(this.#prints.subarray(0, prints.length));
      this.#prints = prints;
      perRow = Math.round(entries / this.#rows);
    }
    this.#counted = Math.min(Math.max(perRow, 1), rowPrints);
  }

  add(hash: number): void {
    const from = (hash & (this.#rows - 1)) * rowPrints;
    this.#prints.copyWithin(from + 1, from, from + rowPrints - 1);
    this.#prints[from] = printOf(hash);
  }

  /** Whether the key was evicted recently. If so, removes its fingerprint. */
  take(hash: number): boolean {
    const from = (hash & (this.#rows - 1)) * rowPrints;
    const print = printOf(hash);
    for (let i = from; i < from + this.#counted; i++) {
      if (this.#prints[i] !== print) continue;
      this.#prints[i] = 0;
      return true;
    }
    return false;
  }
}

/**
 * Uses a SharedArrayBuffer to avoid garbage collections, as `StoreMemory` does: all partitions create their
 * ghosts at about the same time.
 */
function printsFor(rows: number): Uint16Array {
  return new Uint16Array(new SharedArrayBuffer(rows * rowPrints * Uint16Array.BYTES_PER_ELEMENT));
}

/** Never 0, which marks an empty slot. */
function printOf(hash: number): number {
  return hash >>> 16 || 1;
}
