/** Saves entries before their first change, so that a transaction or script can be rolled back. */
import { Verdict } from "../../storage/invalidations.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { type Key, keyOf } from "../../storage/span.ts";
import { flagsBytes } from "./entry.ts";
import { nameOf } from "./key-name.ts";

/** A rollback may be replicated as one write, so it has to fit in a message. */
const undoBytesMax = 48 * 1024 * 1024;
/** Heap overhead per image. */
const imageBytes = 256;
/**
 * When the images use this much memory apart from their values, scripts are stopped while they can still be
 * rolled back.
 */
const overheadBytesMax = 32 * 1024 * 1024;
/** A smaller value is saved whole, which then covers all its later changes. */
const reversedBytesMin = 16 * 1024;

export interface Image {
  readonly key: Key;
  /** u32 flags, then the stored bytes; undefined: there was no entry. */
  readonly flagged: Buffer | undefined;
  readonly expiresAtMs: number;
  readonly version: number;
  /** Writing it back under a new version would revive it. */
  readonly isInvalidated: boolean;
}

/** Undoes a patch or a new expiry: puts `bytes` in place of `added` bytes, and restores the expiry and the version. */
export interface Reversal {
  readonly key: Key;
  readonly place: number;
  readonly added: number;
  readonly bytes: Buffer;
  readonly expiresAtMs: number;
  readonly version: number;
}

/** Memory accounting shared by several undo logs. */
export class UndoMemory {
  sizeBytes = 0;
  overheadBytes = 0;
}

export class UndoLog {
  /** False after a change that can't be undone: an invalidation, or more than the memory allows. */
  isComplete = true;
  /** The log of the enclosing transaction, which needs the same images. */
  readonly outer: UndoLog | undefined;
  /**
   * If set, partial changes are recorded here instead of as images. Apply them in reverse, after the images.
   * This requires that no entry changes without this log, which holds only within one request.
   */
  reversals: Reversal[] | undefined;
  readonly store: PartitionStore;
  readonly #memory: UndoMemory;
  readonly #images = new Map<string, Image>();
  #sizeBytes = 0;
  #overheadBytes = 0;

  constructor(store: PartitionStore, memory: UndoMemory, outer?: UndoLog) {
    this.store = store;
    this.#memory = memory;
    this.outer = outer;
  }

  get images(): Iterable<Image> {
    return this.#images.values();
  }

  /** The number of images. */
  get size(): number {
    return this.#images.size;
  }

  /** The remaining memory budget. */
  get freeBytes(): number {
    return undoBytesMax - this.#memory.sizeBytes;
  }

  get isNearlyFull(): boolean {
    return this.isComplete && this.#memory.overheadBytes > overheadBytesMax;
  }

  /** Whether it has the entry's image. */
  has(key: Key): boolean {
    return this.#images.has(nameOf(key));
  }

  /** Call it before changing the entry. `head`: the key of a fragment's collection. */
  save(key: Key, head: Key = key): void {
    this.outer?.save(key, head);
    this.#saveImage(key, head);
  }

  /** As {@link save}, before `added` bytes replace `removed` ones from `place` on, or before only the expiry changes. */
  savePart(key: Key, place = 0, removed = 0, added = 0): void {
    this.outer?.savePart(key, place, removed, added);
    if (!this.isComplete || this.has(key)) return;
    const { access } = this.store;
    const ref = access.refOf(this.store.hash(key), key);
    if (this.reversals === undefined || ref === 0 || access.valueBytes(ref) < reversedBytesMin) {
      this.#saveImage(key, key);
      return;
    }
    if (!this.#reserve(imageBytes + key.length + removed)) return;
    const { expiresAtMs, version } = access.entry(ref);
    const bytes = Buffer.from(access.segments.partOf(ref, place, place + removed));
    this.reversals.push({ key: keyOf(Buffer.from(key.buffer)), place, added, bytes, expiresAtMs, version });
  }

  #reserve(sizeBytes: number): boolean {
    if (sizeBytes > this.freeBytes) {
      this.discard();
      return false;
    }
    this.#sizeBytes += sizeBytes;
    this.#memory.sizeBytes += sizeBytes;
    return true;
  }

  #saveImage(key: Key, head: Key): void {
    const name = nameOf(key);
    if (!this.isComplete || this.#images.has(name)) return;
    const { access } = this.store;
    const ref = access.refOf(this.store.hash(key), key);
    const entry = ref === 0 ? undefined : access.entry(ref);
    const overheadBytes = imageBytes + 2 * key.length;
    if (!this.#reserve(overheadBytes + (entry?.valueBytes ?? 0))) return;
    this.#overheadBytes += overheadBytes;
    this.#memory.overheadBytes += overheadBytes;
    let flagged: Buffer | undefined;
    if (entry !== undefined) {
      flagged = Buffer.allocUnsafe(flagsBytes + entry.valueBytes);
      flagged.set(entry.value, flagged.writeUInt32BE(entry.flags >>> 0));
    }
    this.#images.set(name, {
      key: keyOf(Buffer.from(key.buffer)),
      flagged,
      expiresAtMs: entry?.expiresAtMs ?? 0,
      version: entry?.version ?? 0,
      isInvalidated: entry !== undefined && this.#isInvalidated(head),
    });
  }

  /** Frees the images. No rollback is possible afterwards. */
  discard(): void {
    this.isComplete = false;
    this.#images.clear();
    this.reversals = undefined;
    this.#memory.sizeBytes -= this.#sizeBytes;
    this.#sizeBytes = 0;
    this.#memory.overheadBytes -= this.#overheadBytes;
    this.#overheadBytes = 0;
  }

  #isInvalidated(key: Key): boolean {
    const { access, invalidations } = this.store;
    return (
      invalidations.last !== 0 && access.verdict(access.refOf(this.store.hash(key), key)) !== Verdict.alive
    );
  }
}
