/**
 * The allocator shared by all stores of a node. It cuts blocks of four sizes from a few large chunks outside
 * the V8 heap, and recycles them. Nothing is left to the garbage collector, so usage is known to the byte.
 */
import { WriteClock } from "./backed/write-clock.ts";

/** Eviction starts when less than 1/`reserveParts` of the limit is free. */
const reserveParts = 64;

/** The measured overhead per block in V8 and its allocator. */
export const blockObjectBytes = 224;
/**
 * Fragmentation allowance. Free quarters of split blocks may take 1/`idleParts` of the limit. So may free
 * space in slabs, which is always allowed one block per table size. Any excess counts as used, because it
 * occupies memory but can't form large blocks.
 */
const idleParts = 20;

/** Each size is four times the previous one. */
export const blockBytes = [1_024, 4_096, 16_384, 65_536] as const;
/** The largest block, and the segment size of a large store. */
export const blockBytesMax = 65_536;
const largest = blockBytes.length - 1;

/**
 * A new chunk is a quarter of the total so far, within these bounds. Pages that were never written use no
 * physical memory.
 */
const chunkBytesMin = blockBytesMax;
const chunkBytesMax = 4 * 1024 * 1024;

/** The slot counts through which an index page grows. Each size packs into a slab with at most about 2% waste. */
export const tableSlots = [16, 32, 64, 128, 256, 384, 512, 680, 800, 1_000, 1_168, 1_360] as const;
const slotBytes = 8;
const slabOfEachBytes = tableSlots.length * blockBytesMax;

/**
 * A block of the largest size, cut into index tables of one size. Hashes are evenly spread, so the pages of
 * all indexes grow at about the same time. Whole slabs therefore become free for reuse, whereas individually
 * allocated tables would leave holes.
 */
interface Slab {
  readonly block: Buffer;
  /** Tables that have been freed. */
  readonly free: Int32Array[];
  /** The numbers of tables cut from the slab so far, and of those in use. */
  cut: number;
  used: number;
}

export class StoreMemory {
  /** Infinity for no limit. It isn't enforced here: writers must check {@link excessBytes}. */
  limitBytes: number;
  /** When a store last allocated its ghost, on the eviction clock. Used to stagger those allocations. */
  ghostAtMs: number = Number.NEGATIVE_INFINITY;
  /** Memory used by entries that are exempt from eviction, in all stores: see `exemptions.ts`. */
  exemptBytes = 0;
  /** Memory used by the unsaved entries of backed caches, which are exempt too. */
  unsavedBytes = 0;
  readonly writeClock: WriteClock = new WriteClock();
  /** The records of rate-limit counters, in all stores. */
  counterBytes = 0;
  #usedBytes = 0;
  #peakBytes = 0;
  #blocks = 0;
  /** Bytes of the free blocks that aren't of the largest class. */
  #quarterBytes = 0;
  /** Free bytes in slabs. */
  #roomBytes = 0;
  #chunkBytes = 0;
  /** Each chunk's base address in a virtual contiguous address space. */
  readonly #bases = new Map<ArrayBufferLike, number>();
  readonly #chunks = new Map<ArrayBufferLike, Buffer>();
  /** Free blocks by size class and address. */
  readonly #free: Map<number, Buffer>[] = blockBytes.map(() => new Map());
  /** By size class, a stack of the addresses of freed blocks. Some may no longer be free. */
  readonly #freeAddresses: number[][] = blockBytes.map(() => []);
  /** Slabs with free space, by table size; and all slabs, by address. */
  readonly #partialSlabs: Slab[][] = tableSlots.map(() => []);
  readonly #slabs = new Map<number, Slab>();

  constructor(limitBytes: number = Number.POSITIVE_INFINITY) {
    this.limitBytes = limitBytes;
  }

  /** The total size of all chunks. Only pages that were ever written use physical memory. */
  get chunkBytes(): number {
    return this.#chunkBytes;
  }

  /** The total size of allocated blocks and tables. */
  get usedBytes(): number {
    return this.#usedBytes;
  }

  /** The highest {@link usedBytes} so far. */
  get peakBytes(): number {
    return this.#peakBytes;
  }

  /** The amount counted against the limit: {@link usedBytes} plus overhead and excess fragmentation. */
  get costBytes(): number {
    const idleBytesMax = this.limitBytes / idleParts;
    const quarterBytes = Math.max(this.#quarterBytes - idleBytesMax, 0);
    const roomBytes = Math.max(this.#roomBytes - Math.max(idleBytesMax, slabOfEachBytes), 0);
    return this.#usedBytes + this.#blocks * blockObjectBytes + quarterBytes + roomBytes;
  }

  /** Whether there is memory pressure: only the reserve is left, so writes should evict. */
  get isShort(): boolean {
    return this.costBytes > this.shortFromBytes;
  }

  get shortFromBytes(): number {
    return this.limitBytes - this.limitBytes / reserveParts;
  }

  /** Usage above the limit; negative if there is room. */
  get excessBytes(): number {
    return this.costBytes - this.limitBytes;
  }

  /** Allocates an uninitialized block. The size must be one of {@link blockBytes}. */
  take(sizeBytes: number): Buffer {
    this.count(sizeBytes);
    this.#blocks++;
    return this.#block(classOf(sizeBytes));
  }

  /** The chunk that contains the block, at the block's `byteOffset`. */
  chunkOf({ buffer }: Buffer): Buffer {
    return this.#chunks.get(buffer)!;
  }

  /** Frees a block. It may be reused immediately, so no references to it may remain. */
  give(block: Buffer): void {
    this.#usedBytes -= block.length;
    this.#blocks--;
    this.#give(classOf(block.length), block);
  }

  /** Allocates a zeroed index table. */
  takeTable(slots: number): Int32Array {
    this.count(slots * slotBytes);
    const partialSlabs = this.#partialSlabs[sizeOf(slots)];
    if (partialSlabs === undefined) return new Int32Array(slots * 2);
    const slab = partialSlabs.at(-1) ?? this.#openSlab(partialSlabs);
    const { block, free } = slab;
    const at = block.byteOffset + slab.cut * slots * slotBytes;
    const table = free.pop() ?? new Int32Array(block.buffer, at, slots * 2);
    if (slab.used++ === slab.cut) slab.cut++;
    if (slab.used === tablesIn(slots)) partialSlabs.pop();
    this.#roomBytes -= table.byteLength;
    return table.fill(0);
  }

  giveTable(table: Int32Array): void {
    this.#usedBytes -= table.byteLength;
    const slots = table.length / 2;
    const partialSlabs = this.#partialSlabs[sizeOf(slots)];
    if (partialSlabs === undefined) return;
    const place = this.#placeOf(table);
    const from = place - (place % blockBytesMax);
    const slab = this.#slabs.get(from)!;
    slab.free.push(table);
    this.#roomBytes += table.byteLength;
    if (slab.used-- === tablesIn(slots)) partialSlabs.push(slab);
    if (slab.used > 0) return;
    partialSlabs.splice(partialSlabs.indexOf(slab), 1);
    this.#slabs.delete(from);
    this.#roomBytes -= blockBytesMax;
    this.#give(largest, slab.block);
  }

  /** Accounts for memory allocated elsewhere, or freed if negative. */
  count(sizeBytes: number): void {
    this.#usedBytes += sizeBytes;
    this.#peakBytes = Math.max(this.#peakBytes, this.#usedBytes);
  }

  #block(size: number): Buffer {
    const free = this.#free[size]!;
    const freeAddresses = this.#freeAddresses[size]!;
    for (let at = freeAddresses.pop(); at !== undefined; at = freeAddresses.pop()) {
      const known = free.get(at);
      if (known === undefined) continue;
      free.delete(at);
      if (size !== largest) this.#quarterBytes -= known.length;
      return known;
    }
    const sizeBytes = blockBytes[size]!;
    const whole = size === largest ? this.#chunk() : this.#block(size + 1);
    const from = this.#placeOf(whole);
    for (let at = sizeBytes; at < whole.length; at += sizeBytes) {
      free.set(from + at, Buffer.from(whole.buffer, whole.byteOffset + at, sizeBytes));
      freeAddresses.push(from + at);
      if (size !== largest) this.#quarterBytes += sizeBytes;
    }
    return Buffer.from(whole.buffer, whole.byteOffset, sizeBytes);
  }

  /** Merges four free quarters back into one block, so that large blocks don't run out. */
  #give(size: number, block: Buffer): void {
    const free = this.#free[size]!;
    const at = this.#placeOf(block);
    free.set(at, block);
    this.#freeAddresses[size]!.push(at);
    if (size === largest) return;
    const { length } = block;
    this.#quarterBytes += length;
    const first = at - (at % (4 * length));
    for (let i = 0; i < 4; i++) if (!free.has(first + i * length)) return;
    for (let i = 0; i < 4; i++) free.delete(first + i * length);
    this.#quarterBytes -= 4 * length;
    const from = block.byteOffset - (at - first);
    this.#give(size + 1, Buffer.from(block.buffer, from, 4 * length));
  }

  #openSlab(partialSlabs: Slab[]): Slab {
    const slab: Slab = { block: this.#block(largest), free: [], cut: 0, used: 0 };
    this.#slabs.set(this.#placeOf(slab.block), slab);
    partialSlabs.push(slab);
    this.#roomBytes += blockBytesMax;
    return slab;
  }

  #placeOf({ buffer, byteOffset }: Uint8Array | Int32Array): number {
    return this.#bases.get(buffer)! + byteOffset;
  }

  /**
   * Allocates a chunk. It is a SharedArrayBuffer, though never shared, because V8 runs a full garbage
   * collection for every 64 MiB of ordinary buffers, pausing the process for milliseconds.
   */
  #chunk(): Buffer {
    const quarter = Math.floor(this.#chunkBytes / 4 / blockBytesMax) * blockBytesMax;
    const sizeBytes = Math.min(Math.max(quarter, chunkBytesMin), chunkBytesMax);
    const chunk = Buffer.from(new SharedArrayBuffer(sizeBytes));
    this.#chunks.set(chunk.buffer, chunk);
    this.#bases.set(chunk.buffer, this.#chunkBytes);
    this.#chunkBytes += sizeBytes;
    return chunk;
  }
}

function classOf(sizeBytes: number): number {
  return (21 - Math.clz32(sizeBytes)) >> 1;
}

/** The index in {@link tableSlots}, or -1. */
function sizeOf(slots: number): number {
  return (tableSlots as readonly number[]).indexOf(slots);
}

function tablesIn(slots: number): number {
  return Math.floor(blockBytesMax / (slots * slotBytes));
}
