/**
 * The near cache: values that this process has read. A `NearTracker` knows which of them are still valid. Values are
 * either frozen and shared between callers, or decoded or copied on every read.
 *
 * Eviction uses SIEVE (Zhang et al., NSDI '24), which keeps used entries without reordering a list on each
 * hit.
 */

import { ownString } from "../../base/own-string.ts";
import type { Runtime } from "../../base/runtime.ts";
import { copyOfFound, type Found, isNegative } from "../../engine/operations/types/entries.ts";
import { ResumeGuard } from "../../node/leases/resume-guard.ts";
import { spanOf } from "../../storage/span.ts";
import type { NamespaceCounts } from "../../telemetry/metrics/namespaces.ts";
import { type Codec, isPacked, type Retained } from "../encoding/codec.ts";
import { copyableBytesOf, deepCopy } from "../encoding/copying.ts";
import type { EntryRecord } from "../encoding/entry-record.ts";
import { requireKey } from "../encoding/keys.ts";
import { structuredSerializer } from "../encoding/serializers.ts";
import { freezeAndMeasure } from "../encoding/sharing.ts";
import { LapsedHits } from "./lapsed-hits.ts";
import type { Admission, NearAdmission } from "./near-admission.ts";
import { type Content, Detail, type Group, NearEntry, type Registry, type Wanted } from "./near-entry.ts";
import { EntryState, type NearTracker, type PendingRead, type Validity } from "./near-tracker.ts";

/** The overhead of a Buffer with memory of its own. */
const bufferBytes = 200;
/** The overhead of a {@link Group}, beyond its prefix and entries. */
const groupBytes = 500;
/** The overhead of an {@link EntryRecord}. */
const recordBytes = 350;
/** The size limit for values that are kept decoded and copied per hit. Larger ones stay encoded to save memory. */
const copiedBytesMax = 256 * 1024;

export interface NearCacheOptions {
  readonly tracker: NearTracker;
  readonly admission: NearAdmission;
  readonly runtime: Runtime;
  readonly sizeBytesMax: number;
  /** Whether callers share the values that can be frozen. Otherwise each gets an object of its own. */
  readonly sharesValues: boolean;
  /** Whether writes don't wait for this near cache, so that a hit may be outdated. */
  readonly isEventual: boolean;
}

function overheadBytesOf({ prefix }: Group<unknown>): number {
  return groupBytes + 2 * prefix.length;
}

function sizeBytesOf(encoded: Retained): number {
  return encoded.length + (typeof encoded === "string" ? 0 : bufferBytes);
}

export class NearCache {
  readonly options: NearCacheOptions;
  readonly resumes: ResumeGuard;
  readonly lapsedHits: LapsedHits = new LapsedHits();
  readonly #registries = new WeakMap<object, Registry<unknown>>();
  #newest: NearEntry<unknown> | undefined;
  #oldest: NearEntry<unknown> | undefined;
  /** SIEVE's hand: the next eviction candidate. */
  #hand: NearEntry<unknown> | undefined;
  #sizeBytes = 0;
  #size = 0;

  constructor(options: NearCacheOptions) {
    this.options = options;
    this.resumes = new ResumeGuard(options.runtime);
  }

  get size(): number {
    return this.#size;
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Returns the view for one key prefix, serializer and version. */
  of<V>(prefix: string, codec: Codec<V>, counts: NamespaceCounts): NearValues<V> {
    let registry = this.#registries.get(codec.serializer);
    if (registry === undefined) {
      registry = new Map();
      this.#registries.set(codec.serializer, registry);
    }
    // The group's prefix is only its name.
    const name = codec.version.isZero ? prefix : `\0${codec.version.text}\0${prefix}`;
    return new NearValues(this, name, codec, registry as Registry<V>, counts);
  }

  add(entry: NearEntry<unknown>): void {
    const { group } = entry;
    if (entry.sizeBytes + overheadBytesOf(group) > this.options.sizeBytesMax) return;
    if (group.entries.size === 0) {
      group.registry.set(group.prefix, group);
      this.#sizeBytes += overheadBytesOf(group);
    }
    this.#sizeBytes += entry.sizeBytes;
    this.#size++;
    entry.older = this.#newest;
    if (this.#newest !== undefined) this.#newest.newer = entry;
    this.#newest = entry;
    this.#oldest ??= entry;
    group.entries.set(entry.name, entry);
    while (this.#sizeBytes > this.options.sizeBytesMax) this.#evict();
  }

  remove(entry: NearEntry<unknown>): void {
    const { group } = entry;
    if (group.entries.get(entry.name) !== entry) return;
    group.entries.delete(entry.name);
    if (group.entries.size === 0) {
      group.registry.delete(group.prefix);
      this.#sizeBytes -= overheadBytesOf(group);
    }
    this.#sizeBytes -= entry.sizeBytes;
    this.#size--;
    const { newer, older } = entry;
    if (this.#hand === entry) this.#hand = newer;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
    if (older === undefined) this.#oldest = newer;
    else older.newer = newer;
  }

  #evict(): void {
    let entry = this.#hand ?? this.#oldest!;
    while (entry.isUsed) {
      entry.isUsed = false;
      entry = entry.newer ?? this.#oldest!;
    }
    this.#hand = entry.newer;
    this.options.admission.ended(entry.askedAtMs);
    this.remove(entry);
  }
}

/** One namespace's view of the near cache. */
export class NearValues<V> {
  readonly #near: NearCache;
  readonly #tracker: NearTracker;
  readonly #admission: NearAdmission;
  readonly #runtime: Runtime;
  readonly #prefix: string;
  readonly #codec: Codec<V>;
  readonly #registry: Registry<V>;
  readonly #counts: NamespaceCounts;
  /** Caches the registry look-up. An empty group has been unregistered, and must be looked up again. */
  #lastGroup: Group<V> | undefined;

  constructor(
    near: NearCache,
    prefix: string,
    codec: Codec<V>,
    registry: Registry<V>,
    counts: NamespaceCounts,
  ) {
    this.#near = near;
    this.#registry = registry;
    this.#tracker = near.options.tracker;
    this.#admission = near.options.admission;
    this.#runtime = near.options.runtime;
    this.#codec = codec;
    this.#prefix = prefix;
    this.#counts = counts;
  }

  get #group(): Group<V> | undefined {
    if (!this.#lastGroup?.entries.size) this.#lastGroup = this.#registry.get(this.#prefix);
    return this.#lastGroup;
  }

  /** Whether this kind of read may use the near cache. An eventual near cache serves only plain value reads. */
  #serves(detail: Detail): boolean {
    return detail === Detail.value || !this.#near.options.isEventual;
  }

  /** Whether to cache the result of the read that follows a miss. */
  admits(name: string, detail: Detail = Detail.value, admission?: Admission): boolean {
    if (!this.#tracker.isOn || !this.#serves(detail)) return false;
    if (admission === "repeated" && !this.#admission.isRepeated(this.#prefix, requireKey(name))) return false;
    return admission === "always" || this.#admission.admits(this.#prefix, requireKey(name));
  }

  /** See `Cache.peek`. */
  peek(name: string): V | undefined {
    const entry = this.#group && this.find(name, Detail.value, undefined, this.#tracker.peekMs);
    const value = entry && this.valueIn(entry, undefined);
    // Near hits also count as hits. A miss isn't counted: it says nothing of the cluster, and a `get` usually follows.
    if (value !== undefined) this.#counts.hits++;
    return value;
  }

  /** Returns the valid entry with at least that detail, if it is as `wanted`. */
  find(name: string, detail: Detail, wanted?: Wanted, atMs?: number): NearEntry<V> | undefined {
    const entry = this.#group?.entries.get(name);
    if (entry === undefined || !this.#serves(detail)) return undefined;
    const nowMs = atMs ?? this.#runtime.monotonicMs();
    if (!this.#near.resumes.trustsLeases(nowMs)) return undefined;
    const state = entry.validity.stateAt(nowMs);
    if (state !== EntryState.valid || nowMs >= entry.endsAtMs) {
      this.#miss(entry, state, nowMs >= entry.endsAtMs);
      return undefined;
    }
    if (entry.detail < detail || (wanted !== undefined && !entry.suits(wanted, nowMs))) return undefined;
    entry.isUsed = true;
    entry.hits++;
    entry.validity.recordHit(nowMs);
    return entry;
  }

  /** The validity of an entry that {@link find} would return if its lease were renewed. */
  lapsed(name: string, detail: Detail): Validity | undefined {
    const entry = this.#group?.entries.get(name);
    if (entry === undefined || entry.detail < detail || !this.#serves(detail)) return undefined;
    return entry.validity.stateAt(this.#runtime.monotonicMs()) === EntryState.lapsed
      ? entry.validity
      : undefined;
  }

  /** Returns the value, or `ifNegative` for a negative entry. Counts a near hit unless the result is undefined. */
  valueIn<N>(entry: NearEntry<V>, ifNegative: N): V | N | undefined {
    const result = entry.isNegative ? ifNegative : this.#valueOf(entry);
    if (result !== undefined) this.#counts.nearHits++;
    return result;
  }

  #valueOf({ encoded, isCopied, value, name }: NearEntry<V>): V | undefined {
    if (encoded !== undefined) return this.#codec.decodeRetained(encoded, name);
    return isCopied ? deepCopy(value) : value;
  }

  #miss(entry: NearEntry<V>, state: EntryState, hasExpired: boolean): void {
    if (state === EntryState.overwritten) this.#admission.invalidated(this.#prefix, entry.name, entry.hits);
    else if (hasExpired) this.#admission.ended(entry.askedAtMs);
    const mayReturn = state === EntryState.suspended || state === EntryState.lapsed;
    if (hasExpired || !mayReturn) this.#near.remove(entry as NearEntry<unknown>);
  }

  /** See `NearTracker.beginRead`. Pass the result to {@link keep} along with the reply. */
  beginRead(key: Buffer, isRead = false): PendingRead | undefined {
    return this.#tracker.beginRead(key, isRead);
  }

  /**
   * Decodes the value, and caches it if the key is being tracked for invalidation. The bytes of `found` need
   * to be valid only during the call.
   */
  keep(name: string, pendingRead: PendingRead, found: Found): V | Promise<V> {
    if (!isPacked(found)) return this.#keep(name, pendingRead, found, found.value);
    const copy = copyOfFound(found);
    return this.#codec.unpack(copy).then((plain) => this.#keep(name, pendingRead, copy, plain));
  }

  /** Like {@link keep}, for a negative entry or a read without the value. */
  keepExistence(name: string, pendingRead: PendingRead, found: Found): void {
    const detail = isNegative(found) ? Detail.record : Detail.existence;
    this.#add(name, pendingRead, found, () => ({ detail, sizeBytes: 0 }));
  }

  /** Like {@link keep}, for a read of the value with its metadata. */
  keepRecord(name: string, pendingRead: PendingRead, found: Found, record: EntryRecord): void {
    this.#add(name, pendingRead, found, () => {
      const { encoded } = record;
      const shared = this.#near.options.sharesValues
        ? sharedContentOf(this.#codec.decodeRetained(encoded, name), encoded.length)
        : undefined;
      const sizeBytes = recordBytes + sizeBytesOf(encoded) + (shared?.sizeBytes ?? 0);
      return { ...(shared ?? { encoded }), detail: Detail.record, record, sizeBytes };
    });
  }

  #keep(name: string, pendingRead: PendingRead, found: Found, plain: Buffer): V {
    const value = this.#codec.decode(spanOf(plain), name);
    this.#add(name, pendingRead, found, () => {
      const shared = this.#near.options.sharesValues ? sharedContentOf(value, plain.length) : undefined;
      if (shared !== undefined) return shared;
      const isStructured = this.#codec.serializer === structuredSerializer;
      const sizeBytes = isStructured ? Math.max(copyableBytesOf(value), plain.length) : Infinity;
      if (sizeBytes <= copiedBytesMax)
        return { detail: Detail.value, value: deepCopy(value), isCopied: true, sizeBytes };
      const encoded = this.#codec.retain(plain);
      return { detail: Detail.value, encoded, sizeBytes: sizeBytesOf(encoded) };
    });
    return value;
  }

  #add(name: string, pendingRead: PendingRead, found: Found, contentOf: () => Content<V>): void {
    const validity = found.isStale ? undefined : pendingRead.validityOf(found);
    if (validity === undefined) return;
    const content = contentOf();
    const before = this.#group?.entries.get(name);
    if (before !== undefined) {
      // Concurrent reads finish in any order, so don't replace a valid entry with a less detailed one.
      if (before.detail > content.detail && this.#isUsable(before)) return;
      this.#near.remove(before as NearEntry<unknown>);
    }
    const group = this.#group ?? { prefix: this.#prefix, entries: new Map(), registry: this.#registry };
    const entry = new NearEntry(ownString(name), group, validity, pendingRead.askedAtMs, found, content);
    this.#near.add(entry as NearEntry<unknown>);
  }

  #isUsable({ validity, endsAtMs }: NearEntry<V>): boolean {
    const nowMs = this.#runtime.monotonicMs();
    return nowMs < endsAtMs && validity.stateAt(nowMs) === EntryState.valid;
  }
}

/** Freezes the value. Undefined if it can't be shared. */
function sharedContentOf<V>(value: V, encodedBytes: number): Content<V> | undefined {
  const sizeBytes = freezeAndMeasure(value);
  if (sizeBytes === undefined) return undefined;
  // The measure omits field names, and the text from which a custom serializer may have sliced its strings.
  return { detail: Detail.value, value, sizeBytes: Math.max(sizeBytes, encodedBytes) };
}
