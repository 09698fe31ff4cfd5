/**
 * Memory prefetching for a batch of lookups. A lookup in a large store takes several dependent cache misses.
 * Here each step is done for all keys before the next, so the CPU overlaps their misses and each key pays
 * only a fraction of the latency.
 */
import type { Access } from "./access.ts";
import { candidateIn, homeOf, type Page } from "./key-index.ts";

/** The CPU cache line size. The first few lines of each record are prefetched. */
const lineBytes = 64;

export class WarmUp {
  /** Consumes the values read, so that the compiler can't eliminate the reads. */
  sum = 0;
  #count = 0;
  readonly #accesses: Access[] = [];
  readonly #hashes: Int32Array;
  readonly #pages: Page[] = [];
  readonly #tables: Int32Array[] = [];
  readonly #homes: Int32Array;
  readonly #refs: Int32Array;
  readonly #bytes: Buffer[] = [];

  /** `keysMax` is the largest batch size. */
  constructor(keysMax: number) {
    this.#hashes = new Int32Array(keysMax);
    this.#homes = new Int32Array(keysMax);
    this.#refs = new Int32Array(keysMax);
  }

  /** Adds an upcoming lookup to the batch. */
  add(access: Access, hash: number): void {
    const i = this.#count++;
    this.#accesses[i] = access;
    this.#hashes[i] = hash;
  }

  /** Prefetches for all added keys, and resets the batch. */
  run(): void {
    // A single key gains nothing from prefetching.
    if (this.#count > 1) {
      this.#readSlots();
      this.#readRecords();
    }
    this.#count = 0;
  }

  #readSlots(): void {
    const count = this.#count;
    const [hashes, homes] = [this.#hashes, this.#homes];
    const [pages, tables] = [this.#pages, this.#tables];
    let sum = 0;
    for (let i = 0; i < count; i++) pages[i] = this.#accesses[i]!.index.pageOf(hashes[i]!);
    for (let i = 0; i < count; i++) {
      const page = pages[i]!;
      homes[i] = homeOf(hashes[i]!, page);
      tables[i] = page.table;
    }
    for (let i = 0; i < count; i++) sum ^= tables[i]!.length;
    for (let i = 0; i < count; i++) sum ^= tables[i]![homes[i]! * 2]!;
    this.sum = sum;
  }

  #readRecords(): void {
    const count = this.#count;
    const [refs, bytes] = [this.#refs, this.#bytes];
    let sum = 0;
    for (let i = 0; i < count; i++) refs[i] = candidateIn(this.#pages[i]!, this.#hashes[i]!, this.#homes[i]!);
    for (let i = 0; i < count; i++) {
      const block = this.#accesses[i]!.segments.bytesOf(refs[i]!);
      bytes[i] = block;
      sum ^= block.length;
    }
    for (let i = 0; i < count; i++) {
      const ref = refs[i]!;
      if (ref === 0) continue;
      const block = bytes[i]!;
      const at = this.#accesses[i]!.segments.placeOf(ref);
      const last = block.length - 1;
      sum ^= block[at]! ^ block[Math.min(at + lineBytes, last)]! ^ block[Math.min(at + 2 * lineBytes, last)]!;
    }
    this.sum ^= sum;
  }
}
