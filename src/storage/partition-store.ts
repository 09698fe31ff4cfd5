/**
 * The in-memory store of one partition: a hash index over segments of raw bytes. It knows nothing about
 * nodes. Keys and values are bytes, with no object per entry. Growth, expiry, compaction and eviction are
 * incremental, so every step is short.
 */
import type { EvictionPolicy } from "../config/config.ts";
import { Access, compactPerWrite, type PlacedEntry } from "./access.ts";
import type { UnsavedIndex } from "./backed/unsaved-index.ts";
import { Compactor } from "./compactor.ts";
import { CounterEvictor } from "./counter-evictor.ts";
import { type DatabaseSize, isBackedKey } from "./databases.ts";
import { Entries } from "./entries.ts";
import { Evictor, evictsLoaded, type Spares } from "./evictor.ts";
import type { ExemptKeys } from "./exemptions.ts";
import { compressionOf, decodeExtension, Flag, typeOf } from "./extension.ts";
import type { HashSeed } from "./hash.ts";
import { applyImage, imageOf } from "./image.ts";
import { type Invalidations, Verdict } from "./invalidations.ts";
import { cursorEnd } from "./key-index.ts";
import { blockBytesMax, StoreMemory } from "./memory.ts";
import { flagsAt, Mark, recordBytesAt, valueLengthAt, writeExpiry, writeVersion } from "./record.ts";
import { Queue } from "./segments.ts";
import { type Key, keyOf, Span } from "./span.ts";
import { countOf, digestOf } from "./survey.ts";
import { Sweeper } from "./sweeper.ts";

export interface StoreOptions {
  /** Shared by all stores of a node. Default: a private, unlimited memory. */
  readonly memory?: StoreMemory;
  /** Stores with the same seed have their entries in the same order. */
  readonly seed: HashSeed;
  /** The policy of {@link PartitionStore.evict}. Default: `s3-fifo`. */
  readonly eviction?: EvictionPolicy;
  /** Never evicted, like entries with `Flag.exempt`. */
  readonly exemptKeys?: ExemptKeys | undefined;
  /** A power of 4 from 1,024 to 65,536 (the default). An entry larger than an eighth of it gets its own segments. */
  readonly segmentBytesMax?: number;
}

export interface Inspected {
  readonly valueBytes: number;
  readonly recordBytes: number;
  readonly frequency: number;
  readonly type: number;
}

/** The least memory that an entry can use. */
const entryBytesMin = 20;

/**
 * Scratch spans shared by all stores. Per-store spans would each retain their last buffer, which may be a
 * large message.
 */
const keySpan = new Span();
const valueSpan = new Span();

export class PartitionStore {
  readonly seed: HashSeed;
  /** The low-level API, for callers that already know a key's hash or handle many keys. */
  readonly access: Access;
  readonly #entries: Entries;
  readonly #compactor: Compactor;
  readonly #evictor: Evictor;
  readonly #counterEvictor: CounterEvictor;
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
    this.#counterEvictor = new CounterEvictor(this.#entries);
    this.#sweeper = new Sweeper(this.#entries);
    this.access = new Access(this.#entries, this.#compactor, this.#evictor);
  }

  /** The key's hash under this store's seed, cached in the key. */
  hash(key: Key): number {
    if (key.seed !== this.seed) {
      key.hash = this.access.hash(key.bytes, key.from, key.to);
      key.seed = this.seed;
    }
    return key.hash;
  }

  /** The number of entries, including fragments and expired entries not yet removed. */
  get size(): number {
    return this.#entries.index.size;
  }

  /** The number of entries that are parts of large collections: see `Flag.fragment`. */
  get fragments(): number {
    return this.#entries.fragments;
  }

  get sizeWithTtl(): number {
    return this.#entries.withTtl;
  }

  /** No entry expires before this time. */
  get dueAtMs(): number {
    return this.#entries.segments.dueMs;
  }

  /** The number of entries with tags or other metadata: see `extension.ts`. */
  get sizeWithFlags(): number {
    return this.#entries.withFlags;
  }

  get invalidations(): Invalidations {
    return this.#entries.invalidations;
  }

  get unsaved(): UnsavedIndex {
    return this.#entries.exemptions.unsaved;
  }

  /** Whether there are keys outside database 0. */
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

  /** This store's share of its {@link StoreMemory}. */
  get allocatedBytes(): number {
    const { index, segments, tags } = this.#entries;
    const indexBytes = index.allocatedBytes + tags.allocatedBytes + this.unsaved.allocatedBytes;
    return indexBytes + segments.allocatedBytes + this.#evictor.allocatedBytes;
  }

  /** The approximate memory that a new replica of this store would count against its limit; 0 if it is empty. */
  get replicaBytes(): number {
    const { index, segments, tags } = this.#entries;
    const indexBytes = index.allocatedBytes + tags.allocatedBytes + this.unsaved.allocatedBytes;
    return this.size === 0 ? 0 : indexBytes + segments.compactedBytes;
  }

  /** The size of all entries with their headers, excluding dead records, free space and the index. */
  get liveBytes(): number {
    const { segments } = this.#entries;
    return (
      this.#queuedBytes +
      segments.liveBytes(Queue.kept) +
      segments.liveBytes(Queue.exempt) +
      this.counterBytes
    );
  }

  /** The part of {@link liveBytes} that rate-limit counters take. */
  get counterBytes(): number {
    return this.#entries.segments.liveBytes(Queue.counters);
  }

  /** Memory used by entries that are exempt from eviction. */
  get exemptBytes(): number {
    return this.#entries.exemptions.sizeBytes;
  }

  /** About how much of {@link liveBytes} eviction can free; 0 only if {@link evict} finds nothing. */
  get evictableBytes(): number {
    const queuedBytes = this.#queuedBytes;
    if (queuedBytes === this.loadedBytes || this.fragments === 0) return queuedBytes;
    return Math.max(this.liveBytes - this.exemptBytes - this.counterBytes, queuedBytes);
  }

  /** The part of {@link evictableBytes} that loaded values take. */
  get loadedBytes(): number {
    const { segments } = this.#entries;
    return segments.liveBytes(Queue.loadedSmall) + segments.liveBytes(Queue.loadedMain);
  }

  get #queuedBytes(): number {
    const { segments } = this.#entries;
    return segments.liveBytes(Queue.small) + segments.liveBytes(Queue.main) + this.loadedBytes;
  }

  get exemptPatterns(): readonly string[] {
    return this.#entries.exemptions.keys?.patterns ?? [];
  }

  /** Whether the key is exempt from eviction, or has an entry that is. */
  isExempt(key: Key): boolean {
    const { exemptions } = this.#entries;
    if (exemptions.covers(key, 0)) return true;
    const ref = exemptions.count === 0 ? 0 : this.access.refOf(this.hash(key), key);
    return ref !== 0 && exemptions.holds(ref);
  }

  isUnsaved(key: Key): boolean {
    return isBackedKey(key) && this.isExempt(key);
  }

  /** Never returns an expired entry, even if it hasn't been removed yet. Counts as an access. */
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

  /** Like {@link get}, but doesn't count as an access. */
  peek(key: Buffer, nowMs: number): PlacedEntry | undefined {
    const ref = this.access.find(this.#entries.hash(key), keySpan.of(key), nowMs);
    return ref === 0 ? undefined : this.access.entry(ref);
  }

  /** The value's uncompressed size, including its extension; 0 if the key is missing. Doesn't count as an access. */
  valueLength(key: Buffer, nowMs: number): number {
    const ref = this.access.refOf(this.#entries.hash(key), keySpan.of(key));
    if (ref === 0 || this.access.isGone(ref, nowMs)) return 0;
    const { segments } = this.#entries;
    const length = valueLengthAt(segments.bytesOf(ref), segments.placeOf(ref));
    const flags = this.access.flagsOf(ref);
    if (compressionOf(flags) === 0) return length;
    const extension = segments.valueOf(ref, flags & Flag.length);
    return Math.max(length, extension.length + decodeExtension(extension).plainBytes);
  }

  /** The sizes of the entry's value and record, its recent access frequency (0 to 3), and its {@link typeOf type}. */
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
   * Copies the bytes. `expiresAtMs` is in milliseconds since 1970, or 0 for never. Throws a RangeError and
   * changes nothing if the key and value need more than about 16,000 segments: 1 GB by default, or 16 MB with
   * 1 KiB segments.
   */
  set(key: Buffer, value: Uint8Array, expiresAtMs: number, version = 0, flags = 0): void {
    const hash = this.#entries.hash(key);
    this.#store(hash, this.access.refOf(hash, keySpan.of(key)), key, value, expiresAtMs, version, flags);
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

  /**
   * Removes an entry in any state, and returns whether it existed. It moves no other entry, so it is safe
   * during eviction or a sweep.
   */
  drop(key: Key): boolean {
    const hash = this.hash(key);
    const ref = this.access.refOf(hash, key);
    if (ref !== 0) this.#entries.remove(ref, hash);
    return ref !== 0;
  }

  /** Changes the entry's expiry, and returns whether it existed. */
  touch(key: Buffer, expiresAtMs: number, nowMs: number, version = 0): boolean {
    const hash = this.#entries.hash(key);
    const ref = this.access.refOf(hash, keySpan.of(key));
    if (ref === 0 || this.access.isExpired(ref, nowMs)) return false;
    const { segments } = this.#entries;
    const bytes = segments.bytesOf(ref);
    const at = segments.placeOf(ref);
    if (((bytes[at]! & Mark.expires) !== 0) !== (expiresAtMs !== 0)) {
      this.access.toggleExpiry(hash, ref, keySpan.of(key), expiresAtMs, version);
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
   * Replaces `removed` bytes at offset `place` of an existing entry's value with `bytes`. The expiry is
   * neither checked nor changed. Returns the value's new length.
   */
  patch(key: Buffer, place: number, removed: number, bytes: Uint8Array, version = 0): number {
    const hash = this.#entries.hash(key);
    const ref = this.access.refOf(hash, keySpan.of(key));
    return this.access.patch(hash, ref, keySpan.of(key), place, removed, valueSpan.of(bytes), version);
  }

  /**
   * Removes expired entries, calling `expired` with each key (a view, valid during the call). Only segments
   * with entries due are scanned. Returns the number of records visited: at most `limit` plus one segment's,
   * and 0 if nothing is due. An entry is due at most 250 ms after it expires.
   */
  sweep(nowMs: number, limit: number, expired: (key: Buffer) => void): number {
    const visited = this.#sweeper.step(nowMs, limit, expired);
    if (visited > 0) this.#compactor.step(limit);
    return visited;
  }

  /**
   * Visits up to `limit` of the oldest entries and evicts the least valuable, calling `evicted` with each key
   * (a view, valid during the call). Returns the number visited; 0 if there are none, eviction is disabled,
   * or `isPinned` returns true for the first. `ofLoaded` selects the loaded values or the other entries.
   */
  evict(
    limit: number,
    nowMs: number,
    evicted: (key: Buffer, hasExpired: boolean) => void,
    isPinned?: (key: Buffer) => boolean,
    spares?: Spares,
    ofLoaded: boolean = evictsLoaded(this.loadedBytes, this.evictableBytes),
  ): number {
    return this.#evictor.step(ofLoaded, limit, nowMs, evicted, isPinned, spares);
  }

  /** Like {@link evict}, but visits one rate-limit counter, even if eviction is disabled. */
  evictCounter(
    nowMs: number,
    evicted: (key: Buffer, hasExpired: boolean) => void,
    isPinned?: (key: Buffer) => boolean,
  ): void {
    this.#counterEvictor.step(nowMs, evicted, isPinned);
  }

  /**
   * Reclaims the memory of dead records, visiting up to `limit` records. Writes also compact, in proportion
   * to the dead records that they create.
   */
  compact(limit: number): number {
    return this.#compactor.step(limit);
  }

  /**
   * Calls `visit` with about `limit` entries starting at the cursor (0 to start), skipping expired entries
   * and fragments. Returns the next cursor, or {@link cursorEnd} at the end. Keys and values are views, valid
   * during the call. If `visit` returns false, the scan stops before the next distinct hash. `database`
   * restricts it to one database, and `prefix` to the stored keys that begin with it.
   *
   * An entry that exists throughout the scan is visited exactly once, despite concurrent changes, even if the
   * scan continues in another store with the same seed.
   */
  scan(
    cursor: number,
    limit: number,
    nowMs: number,
    visit: (key: Buffer, entry: PlacedEntry) => unknown,
    database?: number,
    prefix?: Span,
  ): number {
    const { index, segments } = this.#entries;
    const filter = prefix && this.#entries.prefixFilter(prefix);
    if (prefix !== undefined && filter === undefined) return cursorEnd;
    const found = { hash: [] as number[], ref: [] as number[] };
    const next = index.range(cursor, limit, found, filter);
    let shouldContinue = true;
    for (const [i, ref] of found.ref.entries()) {
      if (!shouldContinue && found.hash[i] !== found.hash[i - 1]) return found.hash[i]!;
      if (database !== undefined && this.#entries.databaseAt(ref) !== database) continue;
      if (this.access.isExpired(ref, nowMs) || (this.access.flagsOf(ref) & Flag.fragment) !== 0) continue;
      shouldContinue = visit(segments.keyOf(ref), this.access.entry(ref)) !== false && shouldContinue;
    }
    return next;
  }

  /** Like {@link scan}, but visits only the keys written after LSN `version`, including expired ones. */
  changedAfter(version: number, cursor: number, limit: number, visit: (key: Buffer) => void): number {
    const { index, segments } = this.#entries;
    const found = { hash: [], ref: [] as number[] };
    const next = index.range(cursor, limit, found);
    for (const ref of found.ref) if (this.access.version(ref) > version) visit(segments.keyOf(ref));
    return next;
  }

  /** Like {@link scan}, but visits only the keys affected by an invalidation. */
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

  /** Whether a marker affects an entry whose unsigned hash is in `[from, to)`. */
  hasInvalidated(from: number, to: number): boolean {
    for (let cursor = from; cursor < to;) {
      const found = { hash: [] as number[], ref: [] as number[] };
      cursor = this.#entries.index.range(cursor, 4, found);
      if (found.ref.some((ref, i) => found.hash[i]! < to && this.access.verdict(ref) !== Verdict.alive))
        return true;
    }
    return false;
  }

  /** The effect of the markers on the key's entry; `alive` if it has none. */
  verdictOf(key: Key): Verdict {
    const ref = this.invalidations.last === 0 ? 0 : this.access.refOf(this.hash(key), key);
    return ref === 0 ? Verdict.alive : this.access.verdict(ref);
  }

  /** Copies of the keys that `TagIndex.find` finds. */
  keysWithTag(tag: Buffer): Key[] | undefined {
    const { segments, tags } = this.#entries;
    return tags.find(tag)?.map((ref) => keyOf(Buffer.from(segments.keyOf(ref))));
  }

  /** False only if {@link keysWithTag} would find no key. */
  mayHaveTag(tag: Span): boolean {
    return this.#entries.tags.mayHave(tag);
  }

  /** False only if no key has the prefix, not even that of an expired or invalidated entry. */
  mayHavePrefix(prefix: Span): boolean {
    return this.size > 0 && this.#entries.namespaces.rangesOf(prefix) !== 0;
  }

  /** Views of the tags of the key's entry. */
  tagsOf(key: Key): Buffer[] {
    const ref = this.access.locate(this.hash(key), key);
    return ref === 0 ? [] : this.#entries.tags.of(ref);
  }

  /**
   * Exports about `sizeBytes` of records (at least one) in segment format, for {@link apply}. Expired entries
   * are included, and an oversized entry gets an image to itself. The cursor works as in {@link scan}.
   * `allocate` must return a buffer of exactly the requested size.
   */
  image(
    cursor: number,
    sizeBytes: number,
    allocate: (sizeBytes: number) => Buffer = Buffer.allocUnsafeSlow,
  ): { image: Buffer; next: number } {
    return imageOf(this.#entries, cursor, sizeBytes, allocate);
  }

  /** Stores the entries of an image, overwriting existing keys. Throws a RangeError if the image is malformed. */
  apply(image: Buffer): void {
    applyImage(this.#entries, image, (key, value, expiresAtMs, version, flags) => {
      this.set(key, value, expiresAtMs, version, flags);
    });
  }

  /**
   * A checksum of the content that doesn't depend on how it was written. Different contents collide with
   * probability 1 in 2^32.
   */
  digest(): number {
    return digestOf(this.#entries, this.access);
  }

  /** Preallocates the index of an empty store for this many entries. */
  reserve(entries: number): void {
    const { memory, index } = this.#entries;
    if (entries > 0) index.reserve(Math.min(entries, memory.limitBytes / entryBytesMin));
  }

  /** Removes all entries and frees all memory immediately. */
  clear(): void {
    this.#entries.clear();
    this.#evictor.clear();
  }

  /** `ref` is the key's existing record, or 0. It must come from the index's most recent lookup. */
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
