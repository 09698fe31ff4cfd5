/**
 * Lists a store's unsaved entries, by backed cache. It is derived from the records as they are written and removed, so it is
 * complete after a sync, a promotion or a load from disk. Claims and errors exist only here, and don't move with a partition.
 */

/** The heap memory of a listed entry, apart from its key. */
const listingBytes = 184;

export interface Listing {
  /** Rises in the order in which entries became unsaved. A further write keeps it, so no entry escapes a flush. */
  readonly order: number;
  /** The write time with which the entry became unsaved. It orders the entries of different partitions. */
  readonly firstUs: number;
  /** The time of the first unsaved write. Like the next two, on the partition's clock. */
  sinceMs: number;
  claimedAtMs: number;
  claimedUntilMs: number;
}

/** These fields of an entry's extension. */
interface Times {
  readonly storedAtMs: number;
  readonly writtenUs: number;
}

export interface SaveError {
  readonly message: string;
  readonly atMs: number;
}

/** The unsaved entries of one backed cache. Keys are stored keys as Latin-1. */
export class UnsavedList {
  readonly listings: Map<string, Listing> = new Map();
  /** The entries whose last save has failed, the latest last. */
  readonly errors: Map<string, SaveError> = new Map();
  sizeBytes = 0;
  /** Undefined if it must be searched for. */
  #oldestMs: number | undefined;

  /** The earliest {@link Listing.sinceMs}. */
  get oldestMs(): number {
    if (this.#oldestMs !== undefined) return this.#oldestMs;
    let oldestMs = Number.POSITIVE_INFINITY;
    for (const { sinceMs } of this.listings.values()) oldestMs = Math.min(oldestMs, sinceMs);
    this.#oldestMs = oldestMs;
    return oldestMs;
  }

  add(key: string, order: number, { storedAtMs: sinceMs, writtenUs }: Times): void {
    const firstUs = writtenUs || 1_000 * sinceMs;
    this.listings.set(key, { order, firstUs, sinceMs, claimedAtMs: sinceMs, claimedUntilMs: 0 });
    if (sinceMs < (this.#oldestMs ?? 0)) this.#oldestMs = sinceMs;
  }

  remove(key: string): void {
    this.listings.delete(key);
    this.errors.delete(key);
    this.#oldestMs = undefined;
  }

  /** A claimed value was saved, but the entry has been written again since. */
  savedEarlier(key: string): void {
    const listing = this.listings.get(key)!;
    listing.sinceMs = listing.claimedAtMs;
    listing.claimedUntilMs = 0;
    this.errors.delete(key);
    this.#oldestMs = undefined;
  }
}

export class UnsavedIndex {
  /** By name as Latin-1. None is empty. */
  readonly lists: Map<string, UnsavedList> = new Map();
  lastOrder = 0;
  /** The heap memory of the listings. */
  allocatedBytes = 0;
  readonly #memory: { unsavedBytes: number; count(sizeBytes: number): void };

  constructor(memory: { unsavedBytes: number; count(sizeBytes: number): void }) {
    this.#memory = memory;
  }

  add(name: string, key: string, recordBytes: number, times: Times): void {
    const list = this.lists.get(name) ?? new UnsavedList();
    this.lists.set(name, list);
    const isNew = !list.listings.has(key);
    if (isNew) list.add(key, ++this.lastOrder, times);
    // The write may have corrected the entry, so it needn't wait for the next retry.
    else if (list.errors.delete(key)) list.listings.get(key)!.claimedUntilMs = 0;
    this.#count(list, recordBytes, isNew ? listingBytes + key.length : 0);
  }

  /** With `staysListed`, another unsaved record is about to replace this one. */
  subtract(name: string, key: string, recordBytes: number, staysListed: boolean): void {
    const list = this.lists.get(name)!;
    this.#count(list, -recordBytes, staysListed ? 0 : -listingBytes - key.length);
    if (!staysListed) list.remove(key);
    if (list.listings.size === 0) this.lists.delete(name);
  }

  clear(): void {
    for (const { sizeBytes } of this.lists.values()) this.#memory.unsavedBytes -= sizeBytes;
    this.#memory.count(-this.allocatedBytes);
    this.allocatedBytes = 0;
    this.lists.clear();
  }

  #count(list: UnsavedList, recordBytes: number, heapBytes: number): void {
    list.sizeBytes += recordBytes + heapBytes;
    this.#memory.unsavedBytes += recordBytes + heapBytes;
    this.allocatedBytes += heapBytes;
    this.#memory.count(heapBytes);
  }
}
