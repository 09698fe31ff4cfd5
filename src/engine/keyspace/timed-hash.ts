/**
 * The encoding of a hash with field expiry: the key's expiry, then for each field its expiry and the field as
 * in `packed.ts`. An expiry is a u48 in milliseconds since 1970, or 0 for none.
 *
 * The entry expires with its key or, if all fields have an expiry, with its last field. Counts and scans
 * therefore skip it, and the sweeper frees it. Read-only operations see an ordinary hash without the expired
 * fields.
 *
 * Above the size at which other hashes are split into fragments, an operation finds its fields through a `FieldIndex`,
 * and patches them in place. No other field moves: a removed one is marked as long expired, and one that changes its
 * size is removed and appended. The hash is encoded again once a quarter of it has expired.
 */
import { keyExpiryOf, Type, timeBytes, timedHash } from "../../storage/extension.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { type Key, Span, spanEquals, spanOf } from "../../storage/span.ts";
import type { Patch } from "./effects.ts";
import { FieldIndex, removedMs } from "./field-index/field-index.ts";
import type { FieldIndexes } from "./field-index/field-indexes.ts";
import { fragmentation } from "./fragments.ts";
import { nameOf } from "./key-name.ts";
import { Edit, flagged, type PackedCursor, storedBytesMax, TimedMembers } from "./packed.ts";

/** What replicating a patch costs, apart from its key and bytes. */
const patchBytes = 128;
/** Allows for the expiry and the two lengths of a field. */
const fieldHeaderBytes = timeBytes + 8;
const nothing = new Span();
/** Shared, because each use ends within one tick. */
const plain = new Edit();
const timed = new Edit();

/** A cursor over all fields, including expired ones. */
export function fieldsOf({ bytes, from, to }: Span): TimedMembers {
  return new TimedMembers(new Span().of(bytes, from + timeBytes, to));
}

/** The fields that are live at `nowMs`, packed as an ordinary hash. */
export function liveFieldsOf(value: Span, nowMs: number): Span {
  const all = fieldsOf(value);
  plain.of(nothing);
  while (all.next()) if (!all.isExpired(nowMs)) plain.put(all.bytes, all.nameAt, all.end);
  return spanOf(Buffer.from(plain.bytes.subarray(0, plain.size)));
}

/** The arguments for `Keyspace.setFlagged`. */
export interface Stored {
  readonly value: Buffer;
  readonly endsAtMs: number;
}

/** Builds a hash with field expiry, field by field. Instances share a buffer, so use only one at a time. */
export class TimedHash {
  readonly #keyExpiresAtMs: number;
  readonly #edit = timed.of(nothing);
  #count = 0;
  #timed = 0;
  #lastMs = 0;

  constructor(keyExpiresAtMs: number) {
    this.#keyExpiresAtMs = keyExpiresAtMs;
    this.#edit.putTime(keyExpiresAtMs);
  }

  get count(): number {
    return this.#count;
  }

  get sizeBytes(): number {
    return this.#edit.size;
  }

  get hasExpiries(): boolean {
    return this.#timed > 0;
  }

  /** The encoded hash so far. */
  get value(): Span {
    return new Span().of(this.#edit.bytes, 0, this.#edit.size);
  }

  /** Copies the current field of another hash. */
  keep({ bytes, nameAt, end }: PackedCursor, expiresAtMs: number): void {
    this.#begin(expiresAtMs);
    this.#edit.put(bytes, nameAt, end);
  }

  add(name: Span, value: Span, expiresAtMs: number): void {
    this.#begin(expiresAtMs);
    this.#edit.putText(name);
    this.#edit.putText(value);
  }

  #begin(expiresAtMs: number): void {
    this.#count++;
    if (expiresAtMs > 0) this.#timed++;
    this.#lastMs = Math.max(this.#lastMs, expiresAtMs);
    this.#edit.putTime(expiresAtMs);
  }

  /** Encodes the result, as an ordinary hash if no field expires. */
  stored(): Stored {
    const { value } = this;
    const keyMs = this.#keyExpiresAtMs;
    if (this.#timed === 0) {
      const fields = liveFieldsOf(value, 0).buffer;
      return { value: flagged(Type.hash, fields), endsAtMs: keyMs };
    }
    return {
      value: flagged(timedHash, value.buffer),
      endsAtMs: this.#timed < this.#count ? keyMs : soonerOf(keyMs, this.#lastMs),
    };
  }
}

/** Either time may be 0, for never. */
function soonerOf(keyMs: number, lastMs: number): number {
  return keyMs === 0 || lastMs === 0 ? keyMs + lastMs : Math.min(keyMs, lastMs);
}

/** Encodes the fields that are live at `nowMs` again, with a new key expiry. */
export function withKeyExpiry(value: Span, keyExpiresAtMs: number, nowMs: number): TimedHash {
  const hash = new TimedHash(keyExpiresAtMs);
  for (const all = fieldsOf(value); all.next();) if (!all.isExpired(nowMs)) hash.keep(all, all.expiresAtMs);
  return hash;
}

/** The part of `Keyspace` that a {@link TimedEntry} needs. */
export interface TimedSpace {
  readonly store: PartitionStore;
  readonly fieldIndexes: FieldIndexes;
  readonly nowMs: number;
  readonly version: number;
  patchEach(key: Key, patches: readonly Patch[], endsAtMs?: number): void;
  delete(key: Key): boolean;
}

/** A view of the hash with field expiry at a key, valid until the next change. */
export class TimedEntry {
  readonly sizeBytes: number;
  readonly #keyspace: TimedSpace;
  readonly #key: Key;
  readonly #ref: number;
  #known: FieldIndex | undefined;

  constructor(keyspace: TimedSpace, key: Key) {
    const { store } = keyspace;
    this.#keyspace = keyspace;
    this.#key = key;
    this.#ref = store.access.locate(store.hash(key), key);
    this.sizeBytes = store.access.valueBytes(this.#ref);
  }

  /** The number of live fields. */
  get count(): number {
    return this.index.totalsAt(this.#keyspace.nowMs).count;
  }

  get index(): FieldIndex {
    this.#known ??= this.#indexWithRoom(0);
    return this.#known;
  }

  /** The encoded hash. */
  whole(): Span {
    return spanOf(this.#bytes(0, this.sizeBytes));
  }

  /** An encoded hash that has at least those of the named fields that exist. */
  with(names: readonly Span[]): Span {
    return this.#isFew(names.length) ? this.at([...this.#slotsOf(names)]) : this.whole();
  }

  /** An encoded hash of the fields in these slots. */
  at(slots: readonly number[]): Span {
    return spanOf(Buffer.concat([this.#bytes(0, timeBytes), ...slots.map((slot) => this.#fieldAt(slot))]));
  }

  /** An encoded hash of the fields whose names have hashes in `[first, end)`. */
  between(first: number, end: number): Span {
    const { hashes, length } = this.index;
    const slots: number[] = [];
    for (let slot = 0; slot < length; slot++)
      if (hashes[slot]! >= first && hashes[slot]! < end) slots.push(slot);
    return this.at(slots);
  }

  /** Whether to change these fields by {@link patch}, rather than by storing the whole hash. `values` will be stored in them. */
  mayPatch(names: readonly Span[], values: readonly Span[] = []): boolean {
    const addedBytes = values.reduce((sum, { length }) => sum + fieldHeaderBytes + length, 0);
    if (!this.#isFew(names.length) || this.sizeBytes + addedBytes > storedBytesMax) return false;
    this.#known = this.#indexWithRoom(names.length);
    return 4 * this.#known.totalsAt(this.#keyspace.nowMs).deadBytes <= this.sizeBytes;
  }

  /** Replaces the named fields with those of `hash`. Without names, only takes its key expiry. Requires {@link mayPatch}. */
  patch(names: readonly Span[], hash: TimedHash): void {
    const [keyspace, { index }, { value }] = [this.#keyspace, this, hash];
    const removed = this.#slotsOf(names);
    const patches: Patch[] = [];
    const appended: Buffer[] = [];
    const overwrite = (place: number, bytes: Buffer): number =>
      patches.push({ place, removed: bytes.length, bytes });
    for (const all = fieldsOf(value); all.next();) {
      const name = new Span().of(all.bytes, all.nameFrom, all.nameTo);
      const field = value.buffer.subarray(all.from, all.end);
      const slot = this.#slotOf(name);
      if (slot >= 0 && index.sizeOf(slot) === field.length) {
        const isSame = field.subarray(timeBytes).equals(this.#fieldAt(slot).subarray(timeBytes));
        overwrite(index.offsets[slot]!, isSame ? field.subarray(0, timeBytes) : field);
        index.setExpiry(slot, all.expiresAtMs);
        removed.delete(slot);
      } else appended.push(field);
    }
    for (const slot of removed) {
      overwrite(index.offsets[slot]!, erased(this.#fieldAt(slot)));
      index.setExpiry(slot, removedMs);
    }
    if (appended.length > 0) {
      patches.push({ place: this.sizeBytes, removed: 0, bytes: Buffer.concat(appended) });
      this.#addTo(index, new TimedMembers(spanOf(patches.at(-1)!.bytes)));
    }
    if (names.length === 0) overwrite(0, value.buffer.subarray(0, timeBytes));
    // An exception must not leave an index that seems current.
    index.version = Number.NaN;
    if (this.count === 0) keyspace.delete(this.#key);
    else {
      keyspace.patchEach(
        this.#key,
        patches,
        soonerOf(keyExpiryOf(value.buffer), index.lastMsAt(keyspace.nowMs)),
      );
      index.version = keyspace.version;
    }
  }

  /** Whether handling this many fields one by one costs less than handling the whole hash. */
  #isFew(count: number): boolean {
    return this.#isIndexKept && 2 * (count + 1) * (patchBytes + this.#key.length) < this.sizeBytes;
  }

  get #isIndexKept(): boolean {
    return this.sizeBytes > fragmentation.packedBytesMax;
  }

  #slotsOf(names: readonly Span[]): Set<number> {
    return new Set(names.map((name) => this.#slotOf(name)).filter((slot) => slot >= 0));
  }

  #slotOf(name: Span): number {
    return this.index.find(this.#keyspace.store.access.hash(name.bytes, name.from, name.to) >>> 0, (slot) => {
      const field = new TimedMembers(spanOf(this.#fieldAt(slot)));
      return field.next() && spanEquals(name, field.bytes, field.nameFrom, field.nameTo);
    });
  }

  /** The kept index if it has room for `count` more fields, or else a new one. */
  #indexWithRoom(count: number): FieldIndex {
    const { store, fieldIndexes } = this.#keyspace;
    const [name, version] = [nameOf(this.#key), store.access.version(this.#ref)];
    const kept = fieldIndexes.get(name, version);
    if (kept !== undefined && kept.length + count <= kept.capacity) return kept;
    const whole = this.whole();
    const index = new FieldIndex(
      Math.ceil(1.25 * (fieldsOf(whole).skip(whole.length) + count)) + 1,
      timeBytes,
    );
    index.version = version;
    this.#addTo(index, fieldsOf(whole));
    if (this.#isIndexKept) fieldIndexes.set(name, index);
    return index;
  }

  #addTo(index: FieldIndex, all: TimedMembers): void {
    const { access } = this.#keyspace.store;
    while (all.next())
      index.add(access.hash(all.bytes, all.nameFrom, all.nameTo) >>> 0, all.end - all.from, all.expiresAtMs);
  }

  #fieldAt(slot: number): Buffer {
    const { offsets } = this.index;
    return this.#bytes(offsets[slot]!, offsets[slot + 1]!);
  }

  #bytes(from: number, to: number): Buffer {
    return this.#keyspace.store.access.segments.partOf(this.#ref, from, to);
  }
}

/** A removed field of the same size. Its name and value are zeroed, so that they don't reach later backups. */
function erased(field: Buffer): Buffer {
  const copy = Buffer.from(field);
  const parts = new TimedMembers(spanOf(copy));
  parts.next();
  copy.writeUIntBE(removedMs, 0, timeBytes);
  return copy.fill(0, parts.nameFrom, parts.nameTo).fill(0, parts.valueFrom);
}
