/**
 * The near cache: values that this process has read. A `NearTracker` knows which of them are still valid. Values are
 * either frozen and shared between callers, or kept encoded and decoded on every read.
 *
 * Eviction uses SIEVE (Zhang et al., NSDI '24), which keeps used entries without reordering a list on each
 * hit.
 */

import type { Runtime } from "../../base/runtime.ts";
import { copyOfFound, type Found } from "../../cache/operations/types/entries.ts";
import { spanOf } from "../../storage/span.ts";
import type { NamespaceCounts, Namespaces } from "../../telemetry/metrics/namespaces.ts";
import { type Codec, isPacked, type Retained } from "../encoding/codec.ts";
import { requireKey } from "../encoding/keys.ts";
import { freezeAndMeasure } from "../encoding/sharing.ts";
import {
  type Admission,
  EntryState,
  type NearTracker,
  type PendingRead,
  type Validity,
} from "./near-tracker.ts";

/** An entry's overhead beyond its key and value: the object, its validity and its map slot. */
const entryBytes = 300;
/** The overhead of a Buffer with memory of its own. */
const bufferBytes = 200;
/** The overhead of a {@link Group}, beyond its prefix and entries. */
const groupBytes = 500;
/** Allows for 2% clock drift between nodes, so that a near-cache entry never outlives the owner's entry. */
const lifeShare = 0.98;
/**
 * An entry with an idle timeout is re-read from the cluster this many times per idle period, which keeps it
 * alive.
 */
const usesPerIdle = 8;

export interface NearCacheOptions {
  readonly tracker: NearTracker;
  readonly admission: Admission;
  readonly runtime: Runtime;
  readonly namespaces: Namespaces;
  readonly sizeBytesMax: number;
  /** Whether callers share the values that can be frozen. Otherwise each gets an object of its own. */
  readonly sharesValues: boolean;
}

/** What an entry holds: a frozen value, or else its encoded form. */
interface Content<V> {
  readonly value: V | undefined;
  readonly encoded: Retained | undefined;
  readonly sizeBytes: number;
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
class NearEntry<V> implements Content<V> {
  readonly validity: Validity;
  readonly name: string;
  readonly group: Group<V>;
  readonly value: V | undefined;
  readonly encoded: Retained | undefined;
  readonly sizeBytes: number;
  /** On the monotonic clock. */
  readonly storedAtMs: number;
  readonly endsAtMs: number;
  isUsed = false;
  hits = 0;
  newer: NearEntry<unknown> | undefined = undefined;
  older: NearEntry<unknown> | undefined = undefined;

  constructor(
    name: string,
    group: Group<V>,
    validity: Validity,
    askedAtMs: number,
    { ttlMs, ageMs = 0, idleMs }: Found,
    { value, encoded, sizeBytes }: Content<V>,
  ) {
    const lifeMs = Math.min(ttlMs === 0 ? Infinity : ttlMs, idleMs === 0 ? Infinity : idleMs / usesPerIdle);
    this.validity = validity;
    this.name = name;
    this.group = group;
    this.value = value;
    this.encoded = encoded;
    this.sizeBytes = entryBytes + 2 * name.length + sizeBytes;
    this.storedAtMs = askedAtMs - ageMs;
    this.endsAtMs = askedAtMs + lifeMs * lifeShare;
  }

  /** Whether the fraction `eager` of the entry's lifetime has passed. */
  isOld(nowMs: number, eager: number): boolean {
    return nowMs >= this.storedAtMs + eager * (this.endsAtMs - this.storedAtMs);
  }
}

export class NearCache {
  readonly options: NearCacheOptions;
  readonly #registries = new WeakMap<object, Registry<unknown>>();
  #newest: NearEntry<unknown> | undefined;
  #oldest: NearEntry<unknown> | undefined;
  /** SIEVE's hand: the next eviction candidate. */
  #hand: NearEntry<unknown> | undefined;
  #sizeBytes = 0;
  #size = 0;

  constructor(options: NearCacheOptions) {
    this.options = options;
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
    this.options.admission.ended(entry.hits);
    this.remove(entry);
  }
}

/** One namespace's view of the near cache. */
export class NearValues<V> {
  readonly #near: NearCache;
  readonly #tracker: NearTracker;
  readonly #admission: Admission;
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
    this.#tracker = near.options.tracker;
    this.#admission = near.options.admission;
    this.#runtime = near.options.runtime;
    this.#codec = codec;
    this.#prefix = prefix;
    // A prefix is the namespace and a separator.
    this.#counts = near.options.namespaces.of(prefix.slice(0, -1));
  }

  get #group(): Group<V> | undefined {
    if (!this.#lastGroup?.entries.size) this.#lastGroup = this.#registry.get(this.#prefix);
    return this.#lastGroup;
  }

  /** After a miss: whether the value should be kept this time. */
  admits(name: string): boolean {
    return this.#tracker.isOn && this.#admission.admits(this.#prefix, requireKey(name));
  }

  /** Like {@link find}, for `Cache.peek`. */
  peek(name: string): V | undefined {
    const value = this.#group === undefined ? undefined : this.find(name, undefined, this.#tracker.peekMs);
    // Hits include near hits. A miss isn't counted: it says nothing about the cluster, and a `get` usually follows.
    if (value !== undefined) this.#counts.hits++;
    return value;
  }

  /** Returns undefined if there is no valid entry, or if the fraction `eager` of its lifetime has passed. */
  find(name: string, eager?: number, atMs?: number): V | undefined {
    const entry = this.#group?.entries.get(name);
    if (entry === undefined) return undefined;
    const nowMs = atMs ?? this.#runtime.monotonicMs();
    const state = entry.validity.stateAt(nowMs);
    if (state !== EntryState.valid || nowMs >= entry.endsAtMs) {
      this.#miss(entry, state, nowMs >= entry.endsAtMs);
      return undefined;
    }
    if (eager !== undefined && entry.isOld(nowMs, eager)) return undefined;
    entry.isUsed = true;
    entry.hits++;
    this.#counts.nearHits++;
    entry.validity.recordHit(nowMs);
    return entry.encoded === undefined ? entry.value : this.#codec.decodeRetained(entry.encoded, name);
  }

  #miss(entry: NearEntry<V>, state: EntryState, hasExpired: boolean): void {
    if (state === EntryState.overwritten) this.#admission.invalidated(this.#prefix, entry.name, entry.hits);
    else if (hasExpired) this.#admission.ended(entry.hits);
    if (hasExpired || state !== EntryState.suspended) this.#near.remove(entry as NearEntry<unknown>);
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
    return this.#codec
      .unpack(copyOfFound(found))
      .then((plain) => this.#keep(name, pendingRead, found, plain));
  }

  #keep(name: string, pendingRead: PendingRead, found: Found, plain: Buffer): V {
    const value = this.#codec.decode(spanOf(plain), name);
    const validity = pendingRead.validityOf(found);
    if (validity === undefined) return value;
    const before = this.#group?.entries.get(name);
    if (before !== undefined) this.#near.remove(before as NearEntry<unknown>);
    const group = this.#group ?? { prefix: this.#prefix, entries: new Map(), registry: this.#registry };
    const entry = new NearEntry(
      name,
      group,
      validity,
      pendingRead.askedAtMs,
      found,
      this.#contentOf(value, plain),
    );
    this.#near.add(entry as NearEntry<unknown>);
    return value;
  }

  #contentOf(value: V, plain: Buffer): Content<V> {
    const sharedBytes = this.#near.options.sharesValues ? freezeAndMeasure(value) : undefined;
    if (sharedBytes !== undefined) return { value, encoded: undefined, sizeBytes: sharedBytes };
    const encoded = this.#codec.retain(plain);
    return {
      value: undefined,
      encoded,
      sizeBytes: plain.length + (typeof encoded === "string" ? 0 : bufferBytes),
    };
  }
}
