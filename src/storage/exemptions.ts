/**
 * Which entries of a store are exempt from eviction, and how much memory they take. They have a queue of their own, so the
 * evictor never visits them, and a record's queue tells whether it is exempt.
 */
import { UnsavedIndex } from "./backed/unsaved-index.ts";
import { backedDatabase, backedNameOf, databaseOf, isBackedKey } from "./databases.ts";
import { decodeExtension, Flag, isKept, isLarge, typeOf } from "./extension.ts";
import type { StoreMemory } from "./memory.ts";
import { flagsAt, keyLengthAt, Mark, recordBytesAt, valueLengthAt } from "./record.ts";
import { Queue, type Segments } from "./segments.ts";
import type { Span } from "./span.ts";

/** Keys that are exempt whatever their flags. The answers must not change while a store exists. */
export interface ExemptKeys {
  /** The glob patterns that select the keys. */
  readonly patterns: readonly string[];
  /** `key`: as stored, with its database prefix. */
  has(key: Span): boolean;
  /** About how much memory the fragments of the large collection with that head take. */
  fragmentBytes(type: number, head: Buffer): number;
}

/** An entry's slot in the index, with its share of the empty ones. */
const indexBytes = 12;

export class Exemptions {
  readonly keys: ExemptKeys | undefined;
  /** Includes entries that have expired but weren't removed yet. */
  sizeBytes = 0;
  count = 0;
  /** The exempt entries of backed caches. */
  readonly unsaved: UnsavedIndex;
  readonly #memory: StoreMemory;
  readonly #segments: Segments;

  constructor(memory: StoreMemory, segments: Segments, keys: ExemptKeys | undefined) {
    this.#memory = memory;
    this.#segments = segments;
    this.keys = keys;
    this.unsaved = new UnsavedIndex(memory);
  }

  /** Whether an entry with this key and these flags is exempt. Locks aren't, so they work when the share is full. */
  covers(key: Span, flags: number): boolean {
    return (
      ((flags & Flag.exempt) !== 0 || (this.keys?.has(key) === true && !isBackedKey(key))) && !isKept(flags)
    );
  }

  /** Whether the record is exempt. */
  holds(ref: number): boolean {
    return this.#segments.segmentOf(ref).queue === Queue.exempt;
  }

  /** Counts a record that was just written, if it is exempt. */
  add(ref: number): void {
    if (!this.holds(ref)) return;
    const sizeBytes = this.#sizeBytesOf(ref);
    this.#change(1, sizeBytes);
    const key = this.#segments.keyOf(ref);
    if (databaseOf(key) !== backedDatabase) return;
    const flags = flagsAt(this.#segments.bytesOf(ref), this.#segments.placeOf(ref));
    const extension = decodeExtension(this.#segments.valueOf(ref, flags & Flag.length));
    this.#memory.writeClock.observe(extension.writtenUs);
    this.unsaved.add(backedNameOf(key).toString("latin1"), key.toString("latin1"), sizeBytes, extension);
  }

  /** Call it before a record is killed, or overwritten by one with `nextFlags`. */
  subtract(ref: number, nextFlags = 0): void {
    if (this.count === 0 || !this.holds(ref)) return;
    const sizeBytes = this.#sizeBytesOf(ref);
    this.#change(-1, -sizeBytes);
    const key = this.unsaved.lists.size === 0 ? undefined : this.#segments.keyOf(ref);
    if (key === undefined || databaseOf(key) !== backedDatabase) return;
    const staysListed = (nextFlags & Flag.unsaved) !== 0;
    this.unsaved.subtract(
      backedNameOf(key).toString("latin1"),
      key.toString("latin1"),
      sizeBytes,
      staysListed,
    );
  }

  /** The bytes counted for the record; 0 if it isn't exempt. */
  sizeBytesOf(ref: number): number {
    return this.holds(ref) ? this.#sizeBytesOf(ref) : 0;
  }

  /** The record has replaced one in the same queue, which counted for `beforeBytes`. */
  resized(ref: number, beforeBytes: number): void {
    this.#change(0, this.sizeBytesOf(ref) - beforeBytes);
  }

  clear(): void {
    this.#change(-this.count, -this.sizeBytes);
    this.unsaved.clear();
  }

  #change(count: number, sizeBytes: number): void {
    this.count += count;
    this.sizeBytes += sizeBytes;
    this.#memory.exemptBytes += sizeBytes;
  }

  /** Depends on the record alone, so that exactly what was added is subtracted. Fragments don't name their key: the head counts for them. */
  #sizeBytesOf(ref: number): number {
    const segments = this.#segments;
    const bytes = segments.bytesOf(ref);
    const at = segments.placeOf(ref);
    const flags = flagsAt(bytes, at);
    const ownBytes = (bytes[at]! & Mark.own) === 0 ? 0 : keyLengthAt(bytes, at) + valueLengthAt(bytes, at);
    const fragmentBytes = isLarge(flags) ? this.keys?.fragmentBytes(typeOf(flags), segments.valueOf(ref)) : 0;
    return indexBytes + recordBytesAt(bytes, at) + ownBytes + (fragmentBytes ?? 0);
  }
}
