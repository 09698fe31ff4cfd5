/**
 * The near cache: decoded values that this process has read. `cache/near/` tracks which of them are still
 * valid. Callers share the values, so they are frozen. A value that can't be frozen is decoded from its bytes
 * on every read.
 *
 * Eviction uses SIEVE (Zhang et al., NSDI '24), which keeps used entries without reordering a list on each
 * hit.
 */

import { mutants } from "../base/mutants.ts";
import type { Runtime } from "../base/runtime.ts";
import type { EntryValidity, NearReader, Source } from "../cache/near/near-reader.ts";
import { copyOfFound, type Found } from "../cache/operations/types/entries.ts";
import { spanOf } from "../storage/span.ts";
import type { NamespaceCounts } from "../telemetry/metrics/namespaces.ts";
import { type Codec, isPacked } from "./encoding/codec.ts";
import { requireKey } from "./encoding/keys.ts";
import { freezeAndMeasure } from "./encoding/sharing.ts";
import { NearAdmission } from "./near-admission.ts";

/** An entry's overhead beyond its key and value: the object, its list links and its map slot. */
const entryBytes = 250;
/** The overhead of a {@link Group}, beyond its prefix and entries. */
const groupBytes = 500;
/** Allows for 2% clock drift between nodes, so that a near-cache entry never outlives the owner's entry. */
const lifeShare = 0.98;
/**
 * An entry with an idle timeout is re-read from the cluster this many times per idle period, which keeps it
 * alive.
 */
const usesPerIdle = 8;

/** The state captured before a read is sent, so that invalidations during the read apply to its result. */
export interface PendingRead extends Omit<EntryValidity, "bucket"> {
  readonly askedAtMs: number;
  /** See `NearNeighbours.orderOf`. */
  readonly order: number;
  /** The key's invalidation bucket, if this node's replica tracks the key. Otherwise the owner assigns it. */
  readonly bucket: number | undefined;
}

/** The entries of one namespace and serializer. It is registered only while it has entries, so dropped namespaces leave nothing behind. */
interface Group<V> {
  readonly prefix: string;
  readonly entries: Map<string, NearEntry<V>>;
  readonly registry: Registry<V>;
}

/** The groups of one serializer, by prefix. */
type Registry<V> = Map<string, Group<V>>;

function overheadBytesOf({ prefix }: Group<unknown>): number {
  return groupBytes + 2 * prefix.length;
}

/** All entries have the same object shape, which keeps look-ups monomorphic. */
class NearEntry<V> implements EntryValidity {
  readonly source: Source;
  readonly partition: number;
  readonly bucket: number;
  readonly requestedAt: number;
  readonly order: number;
  readonly name: string;
  readonly group: Group<V>;
  readonly value: V | undefined;
  /** Set if the value must be decoded for each read. Otherwise callers share {@link value}. */
  readonly bytes: Buffer | undefined;
  readonly sizeBytes: number;
  /** On the monotonic clock. */
  readonly storedAtMs: number;
  readonly endsAtMs: number;
  isUsed = false;
  hits = 0;
  /** The source's renewal count when this entry was last reported as used. */
  reportedInRenewal = -1;
  newer: NearEntry<unknown> | undefined = undefined;
  older: NearEntry<unknown> | undefined = undefined;

  constructor(
    name: string,
    group: Group<V>,
    { source, partition, requestedAt, askedAtMs, order, bucket: replicaPlace }: PendingRead,
    { place: bucket = replicaPlace, ttlMs, ageMs = 0, idleMs }: Found,
    value: V,
    plain: Buffer,
  ) {
    const sharedBytes = freezeAndMeasure(value);
    const lifeMs = Math.min(ttlMs === 0 ? Infinity : ttlMs, idleMs === 0 ? Infinity : idleMs / usesPerIdle);
    this.source = source;
    this.partition = partition;
    this.bucket = bucket!;
    this.requestedAt = requestedAt;
    this.order = order;
    this.name = name;
    this.group = group;
    this.value = sharedBytes === undefined ? undefined : value;
    this.bytes = sharedBytes === undefined ? Buffer.from(plain) : undefined;
    this.sizeBytes = entryBytes + 2 * name.length + (sharedBytes ?? plain.length);
    this.storedAtMs = askedAtMs - ageMs;
    this.endsAtMs = askedAtMs + lifeMs * lifeShare;
  }

  /** Whether the fraction `eager` of the entry's lifetime has passed. */
  isOld(nowMs: number, eager: number): boolean {
    return nowMs >= this.storedAtMs + eager * (this.endsAtMs - this.storedAtMs);
  }
}

export class NearCache {
  readonly reader: NearReader;
  readonly runtime: Runtime;
  readonly admission: NearAdmission;
  readonly #sizeBytesMax: number;
  readonly #registries = new WeakMap<object, Registry<unknown>>();
  #newest: NearEntry<unknown> | undefined;
  #oldest: NearEntry<unknown> | undefined;
  /** SIEVE's hand: the next eviction candidate. */
  #hand: NearEntry<unknown> | undefined;
  #sizeBytes = 0;
  #size = 0;

  constructor(reader: NearReader, runtime: Runtime, sizeBytesMax: number) {
    this.reader = reader;
    this.runtime = runtime;
    this.admission = new NearAdmission(runtime, reader);
    this.#sizeBytesMax = sizeBytesMax;
  }

  get size(): number {
    return this.#size;
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Returns the view for one key prefix and serializer. */
  of<V>(prefix: string, codec: Codec<V>): NearValues<V> {
    let registry = this.#registries.get(codec.serializer);
    if (registry === undefined) {
      registry = new Map();
      this.#registries.set(codec.serializer, registry);
    }
    return new NearValues(this, prefix, codec, registry as Registry<V>);
  }

  add(entry: NearEntry<unknown>): void {
    const { group } = entry;
    if (entry.sizeBytes + overheadBytesOf(group) > this.#sizeBytesMax) return;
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
    while (this.#sizeBytes > this.#sizeBytesMax) this.#evict();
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
    this.admission.ended(entry.hits);
    this.remove(entry);
  }
}

/** One namespace's view of the near cache. */
export class NearValues<V> {
  readonly #near: NearCache;
  readonly #reader: NearReader;
  readonly #runtime: Runtime;
  readonly #prefix: string;
  readonly #codec: Codec<V>;
  readonly #registry: Registry<V>;
  readonly #counts: NamespaceCounts;
  /** Saves the look-up in the registry. Once empty, it has been unregistered. */
  #lastGroup: Group<V> | undefined;

  constructor(near: NearCache, prefix: string, codec: Codec<V>, registry: Registry<V>) {
    this.#near = near;
    this.#registry = registry;
    this.#reader = near.reader;
    this.#runtime = near.runtime;
    this.#codec = codec;
    this.#prefix = prefix;
    // A prefix is the namespace and a separator.
    this.#counts = near.reader.countsOf(prefix.slice(0, -1));
  }

  get #group(): Group<V> | undefined {
    if (!this.#lastGroup?.entries.size) this.#lastGroup = this.#registry.get(this.#prefix);
    return this.#lastGroup;
  }

  /** Whether all members support near caches. */
  get isEnabled(): boolean {
    return this.#reader.isOn;
  }

  /** After a miss: whether the value should be kept this time. */
  admits(name: string): boolean {
    return this.isEnabled && this.#near.admission.admits(this.#prefix, requireKey(name));
  }

  /** Like {@link find}, but reads the clock only once for consecutive synchronous calls. */
  peek(name: string): V | undefined {
    const value = this.#group === undefined ? undefined : this.find(name, undefined, this.#reader.callbackMs);
    // Hits include near hits. A miss isn't counted: it says nothing about the cluster, and a `get` usually follows.
    if (value !== undefined) this.#counts.hits++;
    return value;
  }

  /** Returns undefined if there is no valid entry, or if the fraction `eager` of its lifetime has passed. */
  find(name: string, eager?: number, atMs?: number): V | undefined {
    const entry = this.#group?.entries.get(name);
    if (entry === undefined) return undefined;
    const nowMs = atMs ?? this.#runtime.monotonicMs();
    const reader = this.#reader;
    if (nowMs >= entry.endsAtMs || !reader.isValid(entry, nowMs)) {
      if (reader.isOverwritten(entry)) this.#near.admission.invalidated(this.#prefix, name, entry.hits);
      else if (nowMs >= entry.endsAtMs) this.#near.admission.ended(entry.hits);
      // An entry whose lease has lapsed is kept, because the lease may still be renewed.
      if (nowMs >= entry.endsAtMs || reader.isInvalidated(entry))
        this.#near.remove(entry as NearEntry<unknown>);
      return undefined;
    }
    if (eager !== undefined && entry.isOld(nowMs, eager)) return undefined;
    if (reader.neighbours?.hasEarlier(entry.partition, entry.order) === true) return undefined;
    entry.isUsed = true;
    entry.hits++;
    reader.hits++;
    this.#counts.nearHits++;
    const { source } = entry;
    if (entry.reportedInRenewal !== source.renewals) {
      entry.reportedInRenewal = source.renewals;
      reader.recordHit(source, this.#prefix + name, nowMs);
    }
    return entry.bytes === undefined ? entry.value : this.#codec.decode(spanOf(entry.bytes), name);
  }

  /**
   * Call before sending a read, and pass the result to {@link keep} along with the reply. Returns undefined
   * if nothing can be cached at the moment. `isRead` means that the reply will be a stored, fresh value,
   * which a replica can track.
   */
  beginRead(key: Buffer, isRead = false): PendingRead | undefined {
    const { reader, runtime } = this.#near;
    const partition = reader.partitionOf(key);
    const askedAtMs = runtime.monotonicMs();
    const tracked = isRead ? reader.neighbours?.trackAtReplica(partition, key, askedAtMs) : undefined;
    const source = tracked?.source ?? reader.sourceOf(partition);
    const order = reader.neighbours?.orderOf(key) ?? 0;
    return (
      source && { order, source, partition, bucket: tracked?.bucket, requestedAt: reader.now, askedAtMs }
    );
  }

  /**
   * Decodes the value, and caches it if the key is being tracked for invalidation. The bytes of `found` need
   * to be valid only during the call.
   */
  keep(name: string, pendingRead: PendingRead, found: Found): V | Promise<V> {
    if (!isPacked(found)) return this.#keep(name, pendingRead, found, found.value);
    return this.#codec
      .unpack(copyOfFound(found))
      .then((plain) => this.#keep(name, pendingRead, found, plain));
  }

  #keep(name: string, pendingRead: PendingRead, found: Found, plain: Buffer): V {
    const value = this.#codec.decode(spanOf(plain), name);
    if ((found.place ?? pendingRead.bucket) === undefined) return value;
    const before = this.#group?.entries.get(name);
    if (before !== undefined) this.#near.remove(before as NearEntry<unknown>);
    const asked = mutants.keepOvertakenEntry
      ? { ...pendingRead, requestedAt: this.#near.reader.now }
      : pendingRead;
    const group = this.#group ?? { prefix: this.#prefix, entries: new Map(), registry: this.#registry };
    this.#near.add(new NearEntry(name, group, asked, found, value, plain) as NearEntry<unknown>);
    return value;
  }
}
