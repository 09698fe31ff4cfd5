/**
 * Finds a store's entries by tag. It is derived from the records as they are written and removed, whether by a request, a
 * sync or a load from disk, so it is always complete and is neither stored nor sent.
 *
 * It lists the key hashes of up to {@link listedMax} entries per tag, and only counts the others. A tag that many entries
 * share therefore takes almost no memory.
 */
import { Flag, tagCountOffsetOf, tagsAt } from "./extension.ts";
import { type HashSeed, hashOf } from "./hash.ts";
import { KeyIndex } from "./key-index.ts";
import type { StoreMemory } from "./memory.ts";
import { flagsAt, headerBytesOf, keyLengthAt, Mark } from "./record.ts";
import type { Segments } from "./segments.ts";
import type { Span } from "./span.ts";

/** The slots of one tag are adjacent, so this also bounds the probe length. */
export const listedMax = 32;
/** The heap memory of one count. */
const countBytes = 48;

const isEqual = { holds: (listed: number, wanted: number): boolean => listed === wanted };
const isAny = { holds: (): boolean => true };

export class TagIndex {
  readonly #memory: StoreMemory;
  readonly #keys: KeyIndex;
  readonly #segments: Segments;
  readonly #seed: HashSeed;
  /** From tag hashes to {@link slotValueOf key hashes}, which stay valid when records move. */
  readonly #listed: KeyIndex;
  /** By tag hash: the number of entries that aren't listed. */
  readonly #unlisted = new Map<number, number>();

  constructor(memory: StoreMemory, keys: KeyIndex, segments: Segments, seed: HashSeed) {
    this.#memory = memory;
    this.#keys = keys;
    this.#segments = segments;
    this.#seed = seed;
    this.#listed = new KeyIndex(memory);
  }

  get allocatedBytes(): number {
    return this.#listed.allocatedBytes + this.#unlisted.size * countBytes;
  }

  mayHave({ bytes, from, to }: Span): boolean {
    const tagHash = hashOf(bytes, from, to, this.#seed);
    return this.#listed.find(tagHash, isAny, 0) !== 0 || this.#unlisted.has(tagHash);
  }

  /** The records with the tag, including expired and invalidated ones. Undefined if there are too many to list. */
  find(tag: Buffer): number[] | undefined {
    const tagHash = hashOf(tag, 0, tag.length, this.#seed);
    if (this.#unlisted.has(tagHash)) return undefined;
    const hashes = this.#listed.findAll(tagHash);
    if (hashes.length === 0) return hashes;
    if (hashes.includes(slotValueOf(0))) hashes.push(0);
    return [...new Set(hashes)]
      .flatMap((hash) => this.#keys.findAll(hash))
      .filter((ref) => this.of(ref).some((one) => one.equals(tag)));
  }

  /** Views of the record's tags. */
  of(ref: number): Buffer[] {
    const extension = this.#extensionOf(ref);
    return extension === undefined ? [] : [...tagsAt(extension, 0)];
  }

  /** Call it with 1 after a record is written, and with -1 before it is killed or overwritten. */
  count(ref: number, keyHash: number, change: 1 | -1): void {
    const extension = this.#extensionOf(ref);
    if (extension === undefined) return;
    let at = tagCountOffsetOf(extension[0]!);
    if (at === 0) return;
    for (let left = extension[at++]!; left > 0 && at < extension.length; left--) {
      const from = at + 1;
      at = from + extension[at]!;
      const tagHash = hashOf(extension, from, at, this.#seed);
      if (change === 1) this.#add(tagHash, slotValueOf(keyHash));
      else this.#remove(tagHash, slotValueOf(keyHash));
    }
  }

  clear(): void {
    this.#listed.clear();
    this.#memory.count(-this.#unlisted.size * countBytes);
    this.#unlisted.clear();
  }

  /** May be undefined if it has no tags, which saves a view for most of the library's values. */
  #extensionOf(ref: number): Buffer | undefined {
    const [bytes, at] = [this.#segments.bytesOf(ref), this.#segments.placeOf(ref)];
    const length = flagsAt(bytes, at) & Flag.length;
    const first = bytes[at + headerBytesOf(bytes[at]!) + keyLengthAt(bytes, at)]!;
    if (length === 0 || ((bytes[at]! & Mark.own) === 0 && tagCountOffsetOf(first) === 0)) return undefined;
    return this.#segments.valueOf(ref, length);
  }

  #add(tagHash: number, value: number): void {
    if (this.#listed.findAll(tagHash).length < listedMax) this.#listed.insert(tagHash, value);
    else this.#countUnlisted(tagHash, 1);
  }

  #remove(tagHash: number, value: number): void {
    if (this.#listed.find(tagHash, isEqual, value) !== 0) this.#listed.remove();
    else this.#countUnlisted(tagHash, -1);
  }

  #countUnlisted(tagHash: number, change: 1 | -1): void {
    const { size } = this.#unlisted;
    const count = (this.#unlisted.get(tagHash) ?? 0) + change;
    if (count > 0) this.#unlisted.set(tagHash, count);
    else this.#unlisted.delete(tagHash);
    this.#memory.count((this.#unlisted.size - size) * countBytes);
  }
}

/** A value of 0 marks an empty slot, so the key hashes 0 and 1 share a value. */
function slotValueOf(keyHash: number): number {
  return keyHash | 0 || 1;
}
