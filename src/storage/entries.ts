/** Keeps a store's index, segments and counters consistent. Compaction, eviction, expiry and images build on it. */
import { invariant } from "../base/invariant.ts";
import { type DatabaseSize, databaseOf } from "./databases.ts";
import { Exemptions, type ExemptKeys } from "./exemptions.ts";
import { Flag } from "./extension.ts";
import { type HashSeed, hashOf } from "./hash.ts";
import { Invalidations } from "./invalidations.ts";
import { type EntryFilter, KeyIndex } from "./key-index.ts";
import type { StoreMemory } from "./memory.ts";
import { NamespaceFilter, rangeOf } from "./namespace-filter.ts";
import { flagsAt, headerBytesOf, keyLengthAt, Mark } from "./record.ts";
import { type LogQueue, type Segment, Segments } from "./segments.ts";
import { Span, spanEquals } from "./span.ts";
import { TagIndex } from "./tag-index.ts";

/** Shared by all stores, because a span keeps its last segment alive. */
const keySpan = new Span();

export class Entries {
  readonly memory: StoreMemory;
  readonly index: KeyIndex;
  readonly segments: Segments;
  readonly exemptions: Exemptions;
  readonly tags: TagIndex;
  readonly namespaces = new NamespaceFilter();
  readonly seed: HashSeed;
  readonly invalidations = new Invalidations();
  /** The numbers of entries with an expiry and with flags. */
  withTtl = 0;
  withFlags = 0;
  /** The number of entries that are fragments. */
  fragments = 0;
  /** The sizes of non-empty databases 1 to 15. Database 0 has the remaining keys. */
  readonly databases = new Map<number, DatabaseSize>();

  constructor(memory: StoreMemory, seed: HashSeed, segmentBytesMax?: number, exemptKeys?: ExemptKeys) {
    this.memory = memory;
    this.seed = seed;
    this.index = new KeyIndex(memory);
    this.segments = new Segments(memory, segmentBytesMax);
    this.exemptions = new Exemptions(memory, this.segments, exemptKeys);
    this.tags = new TagIndex(memory, this.index, this.segments, seed);
  }

  hash(key: Buffer): number {
    return hashOf(key, 0, key.length, this.seed);
  }

  /** The hash of the record's key. */
  hashAt(ref: number): number {
    const { segments } = this;
    const bytes = segments.bytesOf(ref);
    const at = segments.placeOf(ref);
    const marks = bytes[at]!;
    if ((marks & Mark.own) !== 0) return this.hash(segments.keyOf(ref));
    const from = at + headerBytesOf(marks);
    return hashOf(bytes, from, from + keyLengthAt(bytes, at), this.seed);
  }

  /** The database of the record's key. */
  databaseAt(ref: number): number {
    const { bytes, from, to } = this.#keyAt(ref);
    return databaseOf(bytes, from, to);
  }

  /** Tests the keys of an index range for a prefix. Undefined if none has it. */
  prefixFilter(prefix: Span): EntryFilter | undefined {
    const ranges = this.namespaces.rangesOf(prefix);
    if (ranges === 0) return undefined;
    return (hash, ref) => {
      if ((ranges & rangeOf(hash)) === 0) return false;
      const { bytes, from, length } = this.#keyAt(ref);
      return length >= prefix.length && spanEquals(prefix, bytes, from, from + prefix.length);
    };
  }

  /** Adjusts the numbers of keys, and of keys with an expiry. */
  countIn(database: number, keys: number, withTtl: number): void {
    this.withTtl += withTtl;
    if (database === 0) return;
    const size = this.databases.get(database) ?? { keys: 0, withTtl: 0 };
    size.keys += keys;
    size.withTtl += withTtl;
    if (size.keys === 0) this.databases.delete(database);
    else this.databases.set(database, size);
  }

  /** Moves a live record: see {@link Segments.move}. */
  move(ref: number, queue: LogQueue, frequency: number, target?: Segment): void {
    this.#seek(ref, this.hashAt(ref));
    this.index.replace(this.segments.move(ref, queue, frequency, target));
  }

  /** Removes the entry of a live record. */
  remove(ref: number, hash: number = this.hashAt(ref)): void {
    this.#seek(ref, hash);
    this.index.remove();
    this.#count(ref, hash, -1);
    this.exemptions.subtract(ref);
    this.segments.kill(ref);
  }

  /**
   * Indexes a record that is already in a segment, replacing any entry with the same key. The record must not
   * be exempt or have its own segments.
   */
  adopt(ref: number): void {
    const { index, segments } = this;
    const bytes = segments.bytesOf(ref);
    const at = segments.placeOf(ref);
    const from = at + headerBytesOf(bytes[at]!);
    const to = from + keyLengthAt(bytes, at);
    const hash = hashOf(bytes, from, to, this.seed);
    const before = index.find(hash, segments, keySpan.of(bytes, from, to));
    this.#count(ref, hash, 1);
    if (before === 0) index.insert(hash, ref);
    else {
      this.#count(before, hash, -1);
      this.exemptions.subtract(before);
      index.replace(ref);
      segments.kill(before);
    }
  }

  clear(): void {
    this.index.clear();
    this.segments.clear();
    this.exemptions.clear();
    this.tags.clear();
    this.namespaces.clear();
    this.invalidations.clear();
    this.withTtl = 0;
    this.withFlags = 0;
    this.fragments = 0;
    this.databases.clear();
  }

  #count(ref: number, hash: number, change: 1 | -1): void {
    const bytes = this.segments.bytesOf(ref);
    const at = this.segments.placeOf(ref);
    const marks = bytes[at]!;
    const hasFlags = (marks & Mark.flags) !== 0;
    const isFragment = hasFlags && (flagsAt(bytes, at) & Flag.fragment) !== 0;
    const key = this.#keyAt(ref);
    const withTtl = (marks & Mark.expires) === 0 || isFragment ? 0 : change;
    this.countIn(databaseOf(key.bytes, key.from, key.to), change, withTtl);
    this.namespaces.count(key, hash, change);
    if (!hasFlags) return;
    this.withFlags += change;
    this.tags.count(ref, hash, change);
    if (isFragment) this.fragments += change;
  }

  /** Valid until the next call. */
  #keyAt(ref: number): Span {
    const bytes = this.segments.bytesOf(ref);
    const at = this.segments.placeOf(ref);
    const marks = bytes[at]!;
    if ((marks & Mark.own) !== 0) return keySpan.of(this.segments.keyOf(ref));
    const from = at + headerBytesOf(marks);
    return keySpan.of(bytes, from, from + keyLengthAt(bytes, at));
  }

  #seek(ref: number, hash: number): void {
    invariant(this.index.seek(hash, ref), "a live record is missing from the index");
  }
}
