/** The low-level lookups and writes of a store. They take hashes and spans, so they allocate no views or objects. */
import type { Compactor } from "./compactor.ts";
import { initialFrequencyOf } from "./counter-evictor.ts";
import { databaseOf, isBackedKey } from "./databases.ts";
import type { Entries } from "./entries.ts";
import type { Evictor } from "./evictor.ts";
import { Flag, hasIdleAt, isLarge, isTimed, opaqueFlags, staleMsAt, tagsAt, timeBytes } from "./extension.ts";
import { hashOf } from "./hash.ts";
import { digitsMax, minus, smallIntegerAt, zero } from "./integer.ts";
import { type Invalidations, Verdict } from "./invalidations.ts";
import type { KeyIndex } from "./key-index.ts";
import {
  expiresAtMsAt,
  flagsAt,
  headerBytesOf,
  isExpiredAt,
  keyLengthAt,
  Mark,
  marksOf,
  recordBytesAt,
  recordBytesOf,
  valueLengthAt,
  versionAt,
  writeHeader,
  writeVersion,
} from "./record.ts";
import { type LogQueue, Queue, type Segments } from "./segments.ts";
import { copyBytes, type Key, Span, spanOf } from "./span.ts";

const nothing = new Span();
/** The longest extension that {@link Access.add} copies. */
const keptExtensionBytesMax = 32;

export interface StoredEntry {
  /** Starts with the extension, if the flags indicate one. */
  readonly value: Buffer;
  /** Milliseconds since 1970; 0 for never. */
  readonly expiresAtMs: number;
  /** The LSN of the write that stored the entry, from 0 to 2^48 - 1. */
  readonly version: number;
  /** See `extension.ts`. */
  readonly flags: number;
}

/** A view of an entry in place. Valid only until the store changes. */
export class PlacedEntry implements StoredEntry {
  readonly valueBytes: number;
  readonly expiresAtMs: number;
  readonly version: number;
  readonly flags: number;
  readonly #segments: Segments;
  readonly #ref: number;

  constructor(segments: Segments, ref: number) {
    const bytes = segments.bytesOf(ref);
    const at = segments.placeOf(ref);
    this.valueBytes = valueLengthAt(bytes, at);
    this.expiresAtMs = expiresAtMsAt(bytes, at);
    this.version = versionAt(bytes, at);
    this.flags = flagsAt(bytes, at);
    this.#segments = segments;
    this.#ref = ref;
  }

  /** A view or, for a large entry, a new copy on every access. */
  get value(): Buffer {
    return this.#segments.partOf(this.#ref, 0, this.valueBytes);
  }

  /** The first `length` bytes of the value. */
  first(length: number): Buffer {
    return this.#segments.partOf(this.#ref, 0, length);
  }
}

/** The records that the compactor visits per write, to keep up with the dead records that writes create. */
export const compactPerWrite = 8;
const frequencyMax = 3;
/** A buffer for assembling small values, shared by all stores. */
const scratch = Buffer.allocUnsafeSlow(8 * 1_024);
const anyKey = { holds: (): boolean => true };
const noTags: readonly Buffer[] = [];

export class Access {
  readonly index: KeyIndex;
  readonly segments: Segments;
  readonly invalidations: Invalidations;
  /** The flags of the entry last found by {@link get} or {@link lookUp}. */
  flags = 0;
  readonly #entries: Entries;
  readonly #compactor: Compactor;
  readonly #evictor: Evictor;
  readonly #digits = Buffer.allocUnsafeSlow(keptExtensionBytesMax + digitsMax + 2);
  readonly #number = new Span();

  constructor(entries: Entries, compactor: Compactor, evictor: Evictor) {
    this.index = entries.index;
    this.segments = entries.segments;
    this.invalidations = entries.invalidations;
    this.#entries = entries;
    this.#compactor = compactor;
    this.#evictor = evictor;
  }

  hash(bytes: Uint8Array, from: number, to: number): number {
    return hashOf(bytes, from, to, this.#entries.seed);
  }

  /** The reference of the key's record; 0 if there is none. */
  refOf(hash: number, key: Span): number {
    return this.index.find(hash, this.segments, key);
  }

  /** Like {@link refOf}, but returns 0 for an expired entry. */
  find(hash: number, key: Span, nowMs: number): number {
    const ref = this.refOf(hash, key);
    return ref === 0 || this.isExpired(ref, nowMs) ? 0 : ref;
  }

  /** Like {@link refOf}, but a repeated call skips the index, so the result must not be passed to {@link store}. */
  locate(hash: number, key: Key): number {
    const { generation } = this.index;
    if (key.generation !== generation || key.ref === 0) {
      key.ref = this.refOf(hash, key);
      key.generation = generation;
    }
    return key.ref;
  }

  /**
   * Whether ordinary reads treat the entry as missing: it is expired, stale, negative or invalidated. A
   * `nowMs` of -Infinity hides nothing.
   */
  isExpired(ref: number, nowMs: number): boolean {
    const { segments } = this;
    const bytes = segments.bytesOf(ref);
    const at = segments.placeOf(ref);
    if (isExpiredAt(bytes, at, nowMs)) return true;
    // The common case: no flags and no pending invalidations.
    if ((bytes[at]! & Mark.flags) === 0 && this.invalidations.last === 0) return false;
    return nowMs !== Number.NEGATIVE_INFINITY && this.#isHidden(ref, nowMs);
  }

  /** Whether the entry is gone even for readers that accept stale values. */
  isGone(ref: number, nowMs: number): boolean {
    if (isExpiredAt(this.segments.bytesOf(ref), this.segments.placeOf(ref), nowMs)) return true;
    return this.invalidations.last !== 0 && this.verdict(ref) === Verdict.over;
  }

  /** The effect on the entry of any invalidations since it was stored. */
  verdict(ref: number): Verdict {
    const version = this.version(ref);
    if (version >= this.invalidations.last) return Verdict.alive;
    const length = this.flagsOf(ref) & Flag.length;
    const extension = length === 0 ? undefined : this.segments.valueOf(ref, length);
    const tags = extension === undefined ? noTags : tagsAt(extension, 0);
    const verdict = this.invalidations.verdictOf(version, this.segments.keyOf(ref), tags, this.flagsOf(ref));
    const isKept = extension !== undefined && staleMsAt(extension, 0) > 0;
    return verdict === Verdict.stale && !isKept ? Verdict.over : verdict;
  }

  /** Whether the entry has expired, but is kept for readers that accept stale values. */
  isStale(ref: number, nowMs: number): boolean {
    const expiresAtMs = this.expiresAtMs(ref);
    if (expiresAtMs !== 0 && expiresAtMs - this.staleMs(ref) <= nowMs) return true;
    return this.invalidations.last !== 0 && this.verdict(ref) === Verdict.stale;
  }

  /** How long the entry is kept after it expires. */
  staleMs(ref: number): number {
    const length = this.flagsOf(ref) & Flag.length;
    if (length === 0) return 0;
    const bytes = this.segments.bytesOf(ref);
    const at = this.segments.placeOf(ref);
    if ((bytes[at]! & Mark.own) !== 0) return staleMsAt(this.segments.valueOf(ref, length), 0);
    return staleMsAt(bytes, at + headerBytesOf(bytes[at]!) + keyLengthAt(bytes, at));
  }

  /** Whether the record stores its value inline, and has no flags except for an extension with one time. */
  isPlain(ref: number): boolean {
    const marks = this.segments.bytesOf(ref)[this.segments.placeOf(ref)]!;
    return (marks & Mark.own) === 0 && ((marks & Mark.flags) === 0 || this.flagsOf(ref) === 1 + timeBytes);
  }

  flagsOf(ref: number): number {
    return flagsAt(this.segments.bytesOf(ref), this.segments.placeOf(ref));
  }

  #isHidden(ref: number, nowMs: number): boolean {
    const flags = this.flagsOf(ref);
    if ((flags & Flag.nothing) !== 0) return true;
    return ((flags & Flag.length) !== 0 && this.isStale(ref, nowMs)) || this.isGone(ref, nowMs);
  }

  /** Records an access, for the eviction policy. */
  use(ref: number): void {
    const { segments } = this;
    const bytes = segments.bytesOf(ref);
    const at = segments.placeOf(ref);
    const marks = bytes[at]!;
    if ((marks & Mark.frequency) < frequencyMax) bytes[at] = marks + 1;
  }

  /** Like {@link use}, for any entry with this hash. */
  useHash(hash: number): void {
    const ref = this.index.find(hash, anyKey, undefined);
    if (ref !== 0) this.use(ref);
  }

  /** Whether the entry has a sliding expiry. */
  isSliding(ref: number): boolean {
    if ((this.flagsOf(ref) & Flag.length) === 0) return false;
    const bytes = this.segments.bytesOf(ref);
    const at = this.segments.placeOf(ref);
    if ((bytes[at]! & Mark.own) !== 0) return hasIdleAt(this.segments.valueOf(ref, 1), 0);
    return hasIdleAt(bytes, at + headerBytesOf(bytes[at]!) + keyLengthAt(bytes, at));
  }

  /**
   * Returns the reference of the key's record, or 0, and points `value` at its value without the extension.
   * The span is valid until the store changes. Counts as an access. A hash with field expiry is read in parts, so
   * its span is empty.
   */
  get(hash: number, key: Key, nowMs: number, value: Span): number {
    const ref = this.locate(hash, key);
    if (ref === 0 || this.isExpired(ref, nowMs)) return 0;
    this.use(ref);
    this.flags = this.flagsOf(ref);
    if (isTimed(this.flags)) value.of(nothing.bytes);
    else this.valueInto(value, ref).from += this.flags & Flag.length;
    return ref;
  }

  /** Like {@link get}, without fetching the value. */
  lookUp(hash: number, key: Span, nowMs: number): number {
    const ref = this.find(hash, key, nowMs);
    if (ref === 0) return 0;
    this.use(ref);
    this.flags = this.flagsOf(ref);
    return ref;
  }

  /** Points the span at the record's value, including the extension. Valid until the store changes. */
  valueInto(value: Span, ref: number): Span {
    const { segments } = this;
    const bytes = segments.bytesOf(ref);
    const at = segments.placeOf(ref);
    const marks = bytes[at]!;
    if ((marks & Mark.own) === 0) {
      const from = at + headerBytesOf(marks) + keyLengthAt(bytes, at);
      return value.of(bytes, from, from + valueLengthAt(bytes, at));
    }
    value.of(segments.valueOf(ref));
    value.isOwn = true;
    return value;
  }

  /** Includes the extension. */
  valueBytes(ref: number): number {
    return valueLengthAt(this.segments.bytesOf(ref), this.segments.placeOf(ref));
  }

  /** 0 means never. */
  expiresAtMs(ref: number): number {
    const { segments } = this;
    return expiresAtMsAt(segments.bytesOf(ref), segments.placeOf(ref));
  }

  /** The LSN of the write that stored the record. */
  version(ref: number): number {
    const { segments } = this;
    return versionAt(segments.bytesOf(ref), segments.placeOf(ref));
  }

  /** The entry of a record that {@link find} has found. */
  entry(ref: number): PlacedEntry {
    return new PlacedEntry(this.segments, ref);
  }

  /** As `PartitionStore.set`. */
  set(hash: number, key: Span, value: Span, expiresAtMs: number, version: number, flags = 0): void {
    this.store(hash, this.refOf(hash, key), key, value, expiresAtMs, version, flags);
  }

  /**
   * Like `PartitionStore.add`, for integers of up to 15 digits. `delta` must be such an integer, and not -0.
   * Returns NaN and changes nothing if the value isn't one, is encoded, or has a long extension or a sliding expiry.
   */
  add(hash: number, key: Span, delta: number, nowMs: number, version: number): number {
    const ref = this.refOf(hash, key);
    if (ref === 0 || this.isExpired(ref, nowMs)) {
      this.store(hash, ref, key, this.#numberOf(delta), 0, version, 0);
      return delta;
    }
    const bytes = this.segments.bytesOf(ref);
    const at = this.segments.placeOf(ref);
    const marks = bytes[at]!;
    const flags = flagsAt(bytes, at);
    const length = flags & Flag.length;
    const from = at + headerBytesOf(marks) + keyLengthAt(bytes, at);
    if ((marks & Mark.own) !== 0 || (flags & opaqueFlags) !== 0 || length > keptExtensionBytesMax)
      return Number.NaN;
    if (length !== 0 && hasIdleAt(bytes, from)) return Number.NaN;
    const sum = delta + smallIntegerAt(bytes, from + length, from + valueLengthAt(bytes, at));
    if (Number.isNaN(sum)) return sum;
    const value = this.#numberOf(sum);
    value.from -= length;
    copyBytes(bytes, from, from + length, value.bytes as Buffer, value.from);
    this.store(hash, ref, key, value, expiresAtMsAt(bytes, at), version, flags);
    return sum;
  }

  /** `ref` is the key's existing record, or 0. It must come from the index's most recent lookup. */
  store(
    hash: number,
    ref: number,
    key: Span,
    value: Span,
    expiresAtMs: number,
    version: number,
    flags: number,
  ): void {
    const { index, segments } = this;
    const { exemptions, tags } = this.#entries;
    if (ref === 0) {
      this.#insert(hash, key, value, expiresAtMs, version, flags);
      return;
    }
    const bytes = segments.bytesOf(ref);
    const at = segments.placeOf(ref);
    const before = bytes[at]!;
    const frequency = Math.min((before & Mark.frequency) + 1, frequencyMax);
    const marks = marksOf(key.length, value.length, expiresAtMs, flags);
    // Overwriting in place avoids reading the segment's object, which is rarely in the CPU cache.
    if (
      marks === (before & ~Mark.frequency) &&
      (flags === 0 || this.#evictor.belongsIn(segments.segmentOf(ref).queue, key, value, flags)) &&
      recordBytesOf(marks, key.length, value.length) === recordBytesAt(bytes, at)
    ) {
      if (expiresAtMs < expiresAtMsAt(bytes, at)) segments.due(segments.segmentOf(ref), expiresAtMs);
      // The exempt size of a large collection depends on its head's value, and the write clock must see each unsaved entry's time.
      const isRecounted = flags !== 0 && (flags !== flagsAt(bytes, at) || isLarge(flags) || isBackedKey(key));
      if (isRecounted) exemptions.subtract(ref, flags);
      if (flags !== 0) tags.count(ref, hash, -1);
      writeHeader(bytes, at, marks | frequency, key.length, value.length, version, expiresAtMs, flags);
      copyBytes(value.bytes, value.from, value.to, bytes, at + headerBytesOf(marks) + key.length);
      if (isRecounted) exemptions.add(ref);
      if (flags !== 0) tags.count(ref, hash, 1);
      return;
    }
    const place = segments.segmentOf(ref).queue as LogQueue;
    const queue = this.#evictor.queueAfter(place, before & Mark.frequency, key, value, flags);
    const moved = segments.append(queue, key, value, expiresAtMs, version, flags, frequency);
    index.replace(moved);
    exemptions.subtract(ref, flags);
    if (queue === Queue.exempt) exemptions.add(moved);
    tags.count(ref, hash, -1);
    tags.count(moved, hash, 1);
    segments.kill(ref);
    const withTtl = (expiresAtMs === 0 ? 0 : 1) - ((before & Mark.expires) === 0 ? 0 : 1);
    if (withTtl !== 0) this.#entries.countIn(this.#entries.databaseAt(moved), 0, withTtl);
    this.#entries.withFlags += (flags === 0 ? 0 : 1) - ((before & Mark.flags) === 0 ? 0 : 1);
    this.#compactor.step(compactPerWrite);
  }

  #insert(hash: number, key: Span, value: Span, expiresAtMs: number, version: number, flags: number): void {
    const entries = this.#entries;
    const queue = this.#evictor.queueFor(hash, key, value, flags);
    const frequency = queue === Queue.counters ? initialFrequencyOf(value, flags) : 0;
    const added = this.segments.append(queue, key, value, expiresAtMs, version, flags, frequency);
    this.index.insert(hash, added);
    if (queue === Queue.exempt) entries.exemptions.add(added);
    const isFragment = (flags & Flag.fragment) !== 0;
    entries.countIn(databaseOf(key.bytes, key.from, key.to), 1, expiresAtMs === 0 || isFragment ? 0 : 1);
    entries.namespaces.count(key, hash, 1);
    if (flags === 0) return;
    entries.withFlags++;
    entries.tags.count(added, hash, 1);
    if (isFragment) entries.fragments++;
  }

  /** Like `PartitionStore.patch`. `ref` is the key's record. */
  patch(
    hash: number,
    ref: number,
    key: Span,
    place: number,
    removed: number,
    bytes: Span,
    version: number,
  ): number {
    const { segments } = this;
    const record = segments.bytesOf(ref);
    const at = segments.placeOf(ref);
    const marks = record[at]!;
    const before = valueLengthAt(record, at);
    const length = before - removed + bytes.length;
    const { exemptions } = this.#entries;
    if ((marks & Mark.own) !== 0 && segments.isLarge(key.length + length)) {
      this.#patchLarge(hash, key, place, removed, bytes, version);
      return length;
    }
    if (length === before && (marks & Mark.own) === 0) {
      // It may be the head of a large collection, whose length never changes.
      const isCounted = exemptions.count > 0;
      if (isCounted) exemptions.subtract(ref);
      copyBytes(bytes.bytes, bytes.from, bytes.to, record, at + headerBytesOf(marks) + key.length + place);
      if (isCounted) exemptions.add(ref);
      writeVersion(record, at, version);
      this.use(ref);
      return length;
    }
    const expiresAtMs = expiresAtMsAt(record, at);
    const flags = flagsAt(record, at);
    // Patch in place if the record keeps its layout and size.
    const after = marksOf(key.length, length, expiresAtMs, flags);
    if (
      after === (marks & ~Mark.frequency) &&
      recordBytesOf(marks, key.length, length) === recordBytesAt(record, at)
    ) {
      const from = at + headerBytesOf(marks) + key.length;
      const behind = from + place + removed;
      // On shared memory, `copyWithin` copies byte by byte.
      record.copy(record, from + place + bytes.length, behind, from + before);
      copyBytes(bytes.bytes, bytes.from, bytes.to, record, from + place);
      writeHeader(record, at, marks, key.length, length, version, expiresAtMs, flags);
      this.use(ref);
      return length;
    }
    const value = segments.valueOf(ref);
    const patched = length <= scratch.length ? scratch : Buffer.allocUnsafe(length);
    copyBytes(value, 0, place, patched, 0);
    copyBytes(bytes.bytes, bytes.from, bytes.to, patched, place);
    copyBytes(value, place + removed, before, patched, place + bytes.length);
    this.set(hash, key, new Span().of(patched, 0, length), expiresAtMs, version, flags);
    return length;
  }

  /** Patches an entry that has its own segments, writing only the affected ones. */
  #patchLarge(hash: number, key: Span, place: number, removed: number, bytes: Span, version: number): void {
    const { segments } = this;
    // `index.replace` acts on the slot that was found last.
    const ref = this.refOf(hash, key);
    this.use(ref);
    if (removed === bytes.length) {
      segments.overwrite(ref, place, bytes);
      writeVersion(segments.bytesOf(ref), segments.placeOf(ref), version);
      return;
    }
    this.#splice(ref, place, removed, bytes, version, this.expiresAtMs(ref));
  }

  /** Adds or removes the expiry of the record that was found last, which changes its size. */
  toggleExpiry(hash: number, ref: number, key: Span, expiresAtMs: number, version: number): void {
    const { segments } = this;
    if ((segments.bytesOf(ref)[segments.placeOf(ref)]! & Mark.own) === 0) {
      // The view of the old value stays valid, because its record is killed only after the new one is written.
      this.store(hash, ref, key, spanOf(segments.valueOf(ref)), expiresAtMs, version, this.flagsOf(ref));
      return;
    }
    this.#entries.countIn(this.#entries.databaseAt(ref), 0, expiresAtMs === 0 ? -1 : 1);
    this.use(ref);
    this.#splice(ref, this.valueBytes(ref), 0, nothing, version, expiresAtMs);
  }

  /** Gives the large entry that was found last a new record, which can keep the segments before `place`. */
  #splice(
    ref: number,
    place: number,
    removed: number,
    bytes: Span,
    version: number,
    expiresAtMs: number,
  ): void {
    const { exemptions } = this.#entries;
    const exemptBytes = exemptions.sizeBytesOf(ref);
    const moved = this.segments.splice(ref, place, removed, bytes, version, expiresAtMs);
    this.index.replace(moved);
    exemptions.resized(moved, exemptBytes);
    this.#compactor.step(compactPerWrite);
  }

  #numberOf(value: number): Span {
    const digits = this.#digits;
    let at = digits.length;
    let rest = Math.abs(value);
    do {
      const next = Math.floor(rest / 10);
      digits[--at] = zero + (rest - next * 10);
      rest = next;
    } while (rest > 0);
    if (value < 0) digits[--at] = minus;
    return this.#number.of(digits, at);
  }
}
