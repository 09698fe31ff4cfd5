/**
 * The entries of one partition: an index over segments of raw bytes. Knows nothing of nodes; keys and values are bytes, and no
 * object is kept per entry. Every step is short: growing, sweeping, compacting and evicting are done in pieces.
 */
import type { EvictionPolicy } from "../config/config.ts";
import { Access, compactPerWrite, type PlacedEntry } from "./access.ts";
import { Compactor } from "./compactor.ts";
import type { DatabaseSize } from "./databases.ts";
import { Entries } from "./entries.ts";
import { Evictor } from "./evictor.ts";
import type { ExemptKeys } from "./exemptions.ts";
import { compressionOf, decodeExtension, Flag, typeOf } from "./extension.ts";
import type { HashSeed } from "./hash.ts";
import { applyImage, imageOf } from "./image.ts";
import { sumOf } from "./integer.ts";
import { type Invalidations, Verdict } from "./invalidations.ts";
import { cursorEnd } from "./key-index.ts";
import { blockBytesMax, StoreMemory } from "./memory.ts";
import { flagsAt, Mark, recordBytesAt, valueLengthAt, writeExpiry, writeVersion } from "./record.ts";
import { Queue } from "./segments.ts";
import { type Key, Span } from "./span.ts";
import { countOf, digestOf } from "./survey.ts";
import { Sweeper } from "./sweeper.ts";

export interface StoreOptions {
  /** Of all stores of a node; default: this store's own, without a limit. */
  readonly memory?: StoreMemory;
  /** Stores with the same seed have their entries in the same order. */
  readonly seed: HashSeed;
  /** What {@link PartitionStore.evict} takes; default `s3-fifo`. */
  readonly eviction?: EvictionPolicy;
  /** Never evicted, like entries with `Flag.exempt`. */
  readonly exemptKeys?: ExemptKeys | undefined;
  /** Of one segment, in bytes: 1,024 to 65,536 (the default), a power of 4. An entry larger than an eighth gets its own. */
  readonly segmentBytesMax?: number;
}

/** When {@link PartitionStore.setIf} stores; all that are given must hold. */
export interface SetCondition {
  /** Only if there is no entry, or only if there is one. */
  readonly if?: "absent" | "present";
  /** Only if there is one with this value. */
  readonly value?: Uint8Array;
  /** Only if there is one of this version. */
  readonly version?: number;
  /** An entry that there is keeps its expiry. */
  readonly keepExpiry?: boolean;
}

export interface Inspected {
  readonly valueBytes: number;
  readonly recordBytes: number;
  readonly frequency: number;
  readonly type: number;
}

/** What an entry takes at the least. */
const entryBytesMin = 20;

/** Of the operation under way, in whichever store: one for each would keep what its last one was given, a large message perhaps. */
const keySpan = new Span();
const valueSpan = new Span();

export class PartitionStore {
  readonly seed: HashSeed;
  /** For whoever knows a key's hash already, or has many keys. */
  readonly access: Access;
  readonly #entries: Entries;
  readonly #compactor: Compactor;
  readonly #evictor: Evictor;
  readonly #sweeper: Sweeper;

  constructor({
    memory = new StoreMemory(),
    seed,
    eviction,
    exemptKeys,
    segmentBytesMax = blockBytesMax,
  }: StoreOptions) {
    this.seed = seed;
    this.#entries = new Entries(memory, seed, segmentBytesMax, exemptKeys);
    this.#compactor = new Compactor(this.#entries);
    this.#evictor = new Evictor(this.#entries, eviction ?? "s3-fifo");
    this.#sweeper = new Sweeper(this.#entries);
    this.access = new Access(this.#entries, this.#compactor, this.#evictor);
  }

  /** The key's hash here: worked out once, however often it is looked up. */
  hash(key: Key): number {
    if (key.seed !== this.seed) {
      key.hash = this.access.hash(key.bytes, key.from, key.to);
      key.seed = this.seed;
    }
    return key.hash;
  }

  /** Entries, fragments and expired ones that were not removed yet included. */
  get size(): number {
    return this.#entries.index.size;
  }

  /** How many of them are parts of large collections: see `Flag.fragment`. */
  get fragments(): number {
    return this.#entries.fragments;
  }

  get sizeWithTtl(): number {
    return this.#entries.withTtl;
  }

  /** No entry expires before. */
  get dueAtMs(): number {
    return this.#entries.segments.dueMs;
  }

  /** Those with tags, and whatever else `extension.ts` has. */
  get sizeWithFlags(): number {
    return this.#entries.withFlags;
  }

  get invalidations(): Invalidations {
    return this.#entries.invalidations;
  }

  /** It has keys outside database 0. */
  get hasOtherDatabases(): boolean {
    return this.#entries.databases.size > 0;
  }

  /** Includes expired and invalidated keys that weren't removed yet. */
  sizeOf(database: number): Readonly<DatabaseSize> {
    const { databases } = this.#entries;
    if (database !== 0) return databases.get(database) ?? { keys: 0, withTtl: 0 };
    const rest = { keys: this.size - this.fragments, withTtl: this.sizeWithTtl };
    for (const { keys, withTtl } of databases.values()) {
      rest.keys -= keys;
      rest.withTtl -= withTtl;
    }
    return rest;
  }

  /** The database's keys without invalidated ones. While an invalidation is pending, this visits every entry. */
  count(database: number): number {
    const { keys } = this.sizeOf(database);
    return keys === 0 || this.invalidations.last === 0 ? keys : countOf(this.#entries, this.access, database);
  }

  /** Bytes of memory that it takes, of its {@link StoreMemory}. */
  get allocatedBytes(): number {
    const { index, segments } = this.#entries;
    return index.allocatedBytes + segments.allocatedBytes + this.#evictor.allocatedBytes;
  }

  /** About what a new replica of it would count against a memory limit; 0 if it is empty. */
  get replicaBytes(): number {
    const { index, segments } = this.#entries;
    return this.size === 0 ? 0 : index.allocatedBytes + segments.compactedBytes;
  }

  /** Bytes of its entries, each with its header; what is dead, empty or index is not in it. */
  get liveBytes(): number {
    const { segments } = this.#entries;
    return this.#queuedBytes + segments.liveBytes(Queue.kept) + segments.liveBytes(Queue.exempt);
  }

  /** Memory that the entries take which are exempt from eviction. */
  get exemptBytes(): number {
    return this.#entries.exemptions.sizeBytes;
  }

  /** About how much of {@link liveBytes} eviction can free; 0 only if {@link evict} finds nothing. */
  get evictableBytes(): number {
    const queuedBytes = this.#queuedBytes;
    if (queuedBytes === 0 || this.fragments === 0) return queuedBytes;
    return Math.max(this.liveBytes - this.exemptBytes, queuedBytes);
  }

  get #queuedBytes(): number {
    const { segments } = this.#entries;
    return segments.liveBytes(Queue.small) + segments.liveBytes(Queue.main);
  }

  /** Whether the key is exempt from eviction, or has an entry that is. */
  isExempt(key: Key): boolean {
    const { exemptions } = this.#entries;
    if (exemptions.covers(key, 0)) return true;
    const ref = exemptions.count === 0 ? 0 : this.access.refOf(this.hash(key), key);
    return ref !== 0 && exemptions.holds(ref);
  }

  /** Never an entry after its expiry, whether it was removed or not. Counts as a use of the entry. */
  get(key: Buffer, nowMs: number): PlacedEntry | undefined {
    const ref = this.access.find(this.#entries.hash(key), keySpan.of(key), nowMs);
    if (ref === 0) return undefined;
    this.access.use(ref);
    return this.access.entry(ref);
  }

  has(key: Buffer, nowMs: number): boolean {
    const ref = this.access.find(this.#entries.hash(key), keySpan.of(key), nowMs);
    if (ref === 0) return false;
    this.access.use(ref);
    return true;
  }

  /** Like {@link get}, but doesn't count as a use. */
  peek(key: Buffer, nowMs: number): PlacedEntry | undefined {
    const ref = this.access.find(this.#entries.hash(key), keySpan.of(key), nowMs);
    return ref === 0 ? undefined : this.access.entry(ref);
  }

  /** Bytes of the value, with its extension; of one that is compressed, what it was before. 0 if there is none. Doesn't count as a use. */
  valueLength(key: Buffer, nowMs: number): number {
    const ref = this.access.refOf(this.#entries.hash(key), keySpan.of(key));
    if (ref === 0 || this.access.isOver(ref, nowMs)) return 0;
    const { segments } = this.#entries;
    const length = valueLengthAt(segments.bytesOf(ref), segments.placeOf(ref));
    const flags = this.access.flagsOf(ref);
    if (compressionOf(flags) === 0) return length;
    const extension = segments.valueOf(ref, flags & Flag.length);
    return Math.max(length, extension.length + decodeExtension(extension).plainBytes);
  }

  /** What the entry takes: bytes of its value and of its record; how often it was used lately, 0 to 3; and its {@link typeOf type}. */
  inspect(key: Buffer, nowMs: number): Inspected | undefined {
    const ref = this.access.find(this.#entries.hash(key), keySpan.of(key), nowMs);
    if (ref === 0) return undefined;
    const { segments } = this.#entries;
    const bytes = segments.bytesOf(ref);
    const at = segments.placeOf(ref);
    const length = valueLengthAt(bytes, at);
    const contentBytes = segments.isLarge(key.length + length) ? key.length + length : 0;
    const recordBytes = recordBytesAt(bytes, at) + contentBytes;
    const flags = flagsAt(bytes, at);
    const valueBytes = length - (flags & Flag.length);
    return { valueBytes, recordBytes, frequency: bytes[at]! & Mark.frequency, type: typeOf(flags) };
  }

  /**
   * Copies the bytes. `expiresAtMs`: milliseconds since 1970, 0 for never. Throws a RangeError, and changes nothing, if key and
   * value take more than some 16,000 segments: a gigabyte, and 16 million bytes if a segment has 1,024.
   */
  set(key: Buffer, value: Uint8Array, expiresAtMs: number, version = 0, flags = 0): void {
    const hash = this.#entries.hash(key);
    this.#store(hash, this.access.refOf(hash, keySpan.of(key)), key, value, expiresAtMs, version, flags);
  }

  /** Whether it was stored. */
  setIf(
    condition: SetCondition,
    key: Buffer,
    value: Uint8Array,
    expiresAtMs: number,
    nowMs: number,
    version = 0,
    flags = 0,
  ): boolean {
    const hash = this.#entries.hash(key);
    const ref = this.access.refOf(hash, keySpan.of(key));
    const before = ref === 0 || this.access.isExpired(ref, nowMs) ? undefined : this.access.entry(ref);
    if (condition.if === "absent" && before !== undefined) return false;
    if (condition.if === "present" && before === undefined) return false;
    if (condition.value !== undefined && before?.value.equals(condition.value) !== true) return false;
    if (condition.version !== undefined && before?.version !== condition.version) return false;
    const kept = condition.keepExpiry === true && before !== undefined ? before.expiresAtMs : expiresAtMs;
    this.#store(hash, ref, key, value, kept, version, flags);
    return true;
  }

  /** Whether there was an entry that had not expired. */
  delete(key: Buffer, nowMs: number): boolean {
    const hash = this.#entries.hash(key);
    const ref = this.access.refOf(hash, keySpan.of(key));
    if (ref === 0) return false;
    const wasAlive = !this.access.isExpired(ref, nowMs);
    this.#entries.remove(ref, hash);
    this.#compactor.step(compactPerWrite);
    return wasAlive;
  }

  /** Removes an entry, whatever its state, and moves no other: so it may be called while others are evicted or swept. Whether there was one. */
  drop(key: Key): boolean {
    const hash = this.hash(key);
    const ref = this.access.refOf(hash, key);
    if (ref !== 0) this.#entries.remove(ref, hash);
    return ref !== 0;
  }

  /** Gives the entry another expiry; whether there was one. */
  touch(key: Buffer, expiresAtMs: number, nowMs: number, version = 0): boolean {
    const hash = this.#entries.hash(key);
    const ref = this.access.refOf(hash, keySpan.of(key));
    if (ref === 0 || this.access.isExpired(ref, nowMs)) return false;
    const { segments } = this.#entries;
    const bytes = segments.bytesOf(ref);
    const at = segments.placeOf(ref);
    if (((bytes[at]! & Mark.expires) !== 0) !== (expiresAtMs !== 0)) {
      // Views of what is there stay valid until its record is dead, which is after the new one was written.
      this.#store(hash, ref, key, segments.valueOf(ref), expiresAtMs, version, flagsAt(bytes, at));
      return true;
    }
    writeVersion(bytes, at, version);
    if (expiresAtMs !== 0) {
      writeExpiry(bytes, at, expiresAtMs);
      segments.due(segments.segmentOf(ref), expiresAtMs);
    }
    this.access.use(ref);
    return true;
  }

  /**
   * Adds to a decimal number of 64 bits, signed; none is 0. The entry keeps its expiry. Returns the sum; changes nothing if the
   * value isn't such a number, or the sum is none.
   */
  add(key: Buffer, delta: bigint, nowMs: number, version = 0): bigint | "not-an-integer" | "out-of-range" {
    const hash = this.#entries.hash(key);
    const ref = this.access.refOf(hash, keySpan.of(key));
    const before = ref === 0 || this.access.isExpired(ref, nowMs) ? undefined : this.access.entry(ref);
    const sum = sumOf(before?.value, delta);
    if (typeof sum !== "bigint") return sum;
    const value = Buffer.from(String(sum), "latin1");
    this.#store(hash, ref, key, value, before?.expiresAtMs ?? 0, version, before?.flags ?? 0);
    return sum;
  }

  /**
   * Puts `bytes` in place of `removed` bytes of the value of an entry that there is, from byte `place` on. The entry keeps its expiry, which isn't looked at.
   * Returns the length of the value in bytes.
   */
  patch(key: Buffer, place: number, removed: number, bytes: Uint8Array, version = 0): number {
    const hash = this.#entries.hash(key);
    const ref = this.access.refOf(hash, keySpan.of(key));
    return this.access.patch(hash, ref, keySpan.of(key), place, removed, valueSpan.of(bytes), version);
  }

  /**
   * Removes entries that have expired, and calls `expired` with the key of each (a view, valid during the call). Only segments in
   * which something is due are looked at. Returns how many records it has looked at, up to `limit` and a segment's; 0 if nothing is
   * due. An entry is due at the latest a quarter of a second after its expiry.
   */
  sweep(nowMs: number, limit: number, expired: (key: Buffer) => void): number {
    const looked = this.#sweeper.step(nowMs, limit, expired);
    if (looked > 0) this.#compactor.step(limit);
    return looked;
  }

  /**
   * Looks at up to `limit` of the oldest entries and removes those that are worth least, and calls `evicted` with the key of each (a
   * view, valid during the call). Returns how many it has looked at; 0 if there are none.
   */
  evict(
    limit: number,
    nowMs: number,
    evicted: (key: Buffer, hasExpired: boolean) => void,
    isPinned?: (key: Buffer) => boolean,
  ): number {
    return this.#evictor.step(limit, nowMs, evicted, isPinned);
  }

  /** Takes memory back from what is dead; looks at up to `limit` records. Writes do it too, as far as they cause it. */
  compact(limit: number): number {
    return this.#compactor.step(limit);
  }

  /**
   * Calls `visit` with about `limit` entries from the cursor on (0: the first), expired ones and fragments left out, and returns the cursor to go
   * on with; {@link cursorEnd} at the end. Key and value are views, valid during the call; once it returns false, the scan ends as soon
   * as a cursor can name the next entry. An entry that is there throughout comes exactly once, whatever changes meanwhile, also if it
   * goes on in another store with the same seed. `database`: only its entries; absent: all.
   */
  scan(
    cursor: number,
    limit: number,
    nowMs: number,
    visit: (key: Buffer, entry: PlacedEntry) => unknown,
    database?: number,
  ): number {
    const { index, segments } = this.#entries;
    const found = { hash: [] as number[], ref: [] as number[] };
    const next = index.range(cursor, limit, found);
    let goesOn = true;
    for (const [i, ref] of found.ref.entries()) {
      if (!goesOn && found.hash[i] !== found.hash[i - 1]) return found.hash[i]!;
      if (database !== undefined && this.#entries.databaseAt(ref) !== database) continue;
      if (this.access.isExpired(ref, nowMs) || (this.access.flagsOf(ref) & Flag.fragment) !== 0) continue;
      goesOn = visit(segments.keyOf(ref), this.access.entry(ref)) !== false && goesOn;
    }
    return next;
  }

  /** As {@link scan}, also of what has expired, but calls `visit` with the keys of those only that a write after `version` has stored. */
  changedAfter(version: number, cursor: number, limit: number, visit: (key: Buffer) => void): number {
    const { index, segments } = this.#entries;
    const found = { hash: [], ref: [] as number[] };
    const next = index.range(cursor, limit, found);
    for (const ref of found.ref) if (this.access.version(ref) > version) visit(segments.keyOf(ref));
    return next;
  }

  /** As {@link scan}, but calls `visit` with the keys of those only that an invalidation has made something of. */
  invalidated(cursor: number, limit: number, visit: (key: Buffer, verdict: Verdict) => void): number {
    const { index, segments } = this.#entries;
    const found = { hash: [], ref: [] as number[] };
    const next = index.range(cursor, limit, found);
    for (const ref of found.ref) {
      const verdict = this.access.verdict(ref);
      if (verdict !== Verdict.alive) visit(segments.keyOf(ref), verdict);
    }
    return next;
  }

  /**
   * Records of about `sizeBytes`, and at least one, from the cursor on, in the form of a segment; expired ones too. A large entry
   * comes alone. For {@link apply}; the cursor is as in {@link scan}. `space`: where to write it, of exactly that size.
   */
  image(
    cursor: number,
    sizeBytes: number,
    space: (sizeBytes: number) => Buffer = Buffer.allocUnsafeSlow,
  ): { image: Buffer; next: number } {
    return imageOf(this.#entries, cursor, sizeBytes, space);
  }

  /** Stores the entries of an image, in place of those with the same keys. Throws a RangeError if it isn't one. */
  apply(image: Buffer): void {
    applyImage(this.#entries, image, (key, value, expiresAtMs, version, flags) => {
      this.set(key, value, expiresAtMs, version, flags);
    });
  }

  /** A number that two stores share if they hold the same, however they came to it; else by chance only, 1 in 2^32. */
  digest(): number {
    return digestOf(this.#entries, this.access);
  }

  /** So many entries are about to come, into a store without any: it gets ready for them. */
  reserve(entries: number): void {
    const { memory, index } = this.#entries;
    if (entries > 0) index.reserve(Math.min(entries, memory.limitBytes / entryBytesMin));
  }

  /** Removes everything and gives all memory back at once. */
  clear(): void {
    this.#entries.clear();
    this.#evictor.clear();
  }

  /** `ref`: of the key's record before, which the index has found last; 0 if there was none. */
  #store(
    hash: number,
    ref: number,
    key: Buffer,
    value: Uint8Array,
    expiresAtMs: number,
    version: number,
    flags: number,
  ): void {
    this.access.store(hash, ref, keySpan.of(key), valueSpan.of(value), expiresAtMs, version, flags);
  }
}
