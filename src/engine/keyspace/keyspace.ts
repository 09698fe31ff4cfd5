/**
 * The interface through which operations read and write a partition's entries. Changes are applied to the
 * store immediately and recorded as effects for the partition's followers (replicas, the disk and watchers).
 */

import { putUint32 } from "../../base/big-endian.ts";
import { countsPerEpoch } from "../../ring/partition-map/tokens.ts";
import { clearedPrefixOf } from "../../storage/cached-clear.ts";
import { isBackedKey } from "../../storage/databases.ts";
import {
  compressionOf,
  Flag,
  hasIdleAt,
  isLarge,
  isTimed,
  opaqueFlags,
  Type,
  typeOf,
} from "../../storage/extension.ts";
import { encodeInvalidation, Invalidation } from "../../storage/invalidations.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { allocate, copyBytes, Key, keyOf, Span, spanOf } from "../../storage/span.ts";
import type { Result } from "../results/result.ts";
import { AbsentKeys } from "./absent-keys.ts";
import {
  alreadyChanged,
  type Effect,
  EffectKind,
  type Patch,
  patched,
  patchHeaderBytes,
  patchSpan,
} from "./effects.ts";
import { Compression, Entry, flagsBytes, plainOf } from "./entry.ts";
import { ttlMsAt } from "./expiry.ts";
import { FieldIndexes } from "./field-index/field-indexes.ts";
import { dropFragments, isReserved } from "./fragments.ts";
import { nameOf } from "./key-name.ts";
import type { Operation } from "./operation.ts";
import type { RemovalWindows } from "./removal-windows.ts";
import { hasSchemaTagAt } from "./reserved-tags.ts";
import { ScriptClock } from "./script-clock.ts";
import { type Load, SingleFlight, type Waiter } from "./single-flight.ts";
import { TimedEntry, TimedHash, withKeyExpiry } from "./timed-hash.ts";
import { type TurnRequest, Turns } from "./turns.ts";
import type { UndoLog } from "./undo-log.ts";

/** The waiters of a load that a request has completed, and the result to send them. */
export interface CompletedLoad {
  readonly waiters: readonly Waiter[];
  readonly result: Result;
}

/** Executes Lua operations. The Redis server provides it, because scripts call its commands. */
export interface ScriptRunner {
  run(keyspace: Keyspace, operation: Operation): Result;
}

/** What operations need from the node that owns their partition. */
export interface KeyspaceHost {
  /** Absent on a node without a Redis server. */
  readonly scripts?: ScriptRunner;
  readonly windows?: RemovalWindows;
  /** That of the current partition map. Default: 0. */
  tokenBase?(): number;
  /** Whether the partition's nodes have room for an unsaved entry with a value of this size. */
  hasUnsavedRoom?(partition: number, sizeBytes: number): boolean;
  /** Whether unsaved entries have filled half of their share on this node. */
  isUnsavedFilling?(): boolean;
  /** The write time of an unsaved entry, which exceeds `afterUs`: see `WriteClock`. */
  nextWriteUs?(afterUs: number): number;
  /** Whether unsaved entries record their `Origin`, which needs feature level 11. */
  recordsOrigins?(): boolean;
  /** Whether the whole cluster is stopping, or may yield to another. */
  mayLoseEntries?(): boolean;
}

/** Shared, so it must stay empty: a request's first effect replaces it with a new array. */
const noEffects: Effect[] = [];
const noCompletedLoads: readonly CompletedLoad[] = [];
const nothing = new Span();
const noKey = new Key();
/** An entry may outlast its idle timeout by this share of it. */
const idleSlackShare = 1 / 8;

function isSet(kind: number): boolean {
  return kind === EffectKind.set || kind === EffectKind.setFlagged;
}

export class Keyspace {
  readonly store: PartitionStore;
  /** The epoch at which the current owner took ownership. */
  readonly ownershipEpoch: number;
  /** Tracks the readers that hold near-cache entries: see `PartitionReaders`. */
  readonly readers: { register(session: number, key: Key): number } | undefined;
  readonly loads = new SingleFlight();
  readonly turns = new Turns();
  readonly absent = new AbsentKeys();
  readonly fieldIndexes = new FieldIndexes();
  readonly scriptClock = new ScriptClock();
  /** The owning node. */
  host: KeyspaceHost | undefined;
  /** The partition's number. */
  partition = 0;
  /** Resources used by the scripts of the current request. */
  scriptSteps = 0;
  scriptReplyBytes = 0;
  /** Where the current request saves entries before it changes them. */
  undo: UndoLog | undefined;
  /** What the current request must wait for, and the timeout: a load in progress, a turn, or the removal of the named key. */
  awaited: { readonly what: Load | TurnRequest | string; readonly waitMs: number } | undefined;
  /** The loads that the current request has completed, whose waiters must be notified. */
  completedLoads: readonly CompletedLoad[] = noCompletedLoads;
  /** Cumulative lookup counters. */
  hits = 0;
  misses = 0;
  /** Milliseconds since 1970, by the partition's clock. */
  nowMs = 0;
  /** The number of changes made by the current request. */
  changes = 0;
  /** Approximate bytes added by the current request. */
  addedBytes = 0;
  /** The current request's changes. Empty if the partition has no followers. */
  effects: Effect[] = [];
  /** Entries whose sliding expiry the current request renews, with their new expiry. */
  used: { readonly key: Key; readonly expiresAtMs: number }[] = [];
  /** The LSN that the current request gets if it changes anything. */
  version = 0;
  /** The operation being executed; undefined if the node itself makes the change. */
  by: Operation | undefined;
  /** The current request changes no value that a reader may have, so near caches and watchers needn't know. */
  keepsValues = false;
  /** Whether the partition's changes are reported to watchers. */
  isWatched = false;
  readonly #dataEpoch: number;
  #isFollowed = false;
  /** The result of the last {@link read}. */
  readonly #value = new Span();
  #ref = 0;

  constructor(
    store: PartitionStore,
    dataEpoch = 0,
    ownershipEpoch = dataEpoch,
    readers?: Keyspace["readers"],
  ) {
    this.store = store;
    this.#dataEpoch = dataEpoch;
    this.ownershipEpoch = ownershipEpoch;
    this.readers = readers;
  }

  /** The partition's data epoch as a token epoch, which is the first part of every version. LSNs may restart when it changes. */
  get tokenEpoch(): number {
    return this.#dataEpoch + (this.host?.tokenBase?.() ?? 0);
  }

  /**
   * The LSNs that a version's text has carried into its `tokenEpoch`, which takes trillions of writes. NaN if
   * the version predates {@link tokenEpoch}, so that it matches no entry.
   */
  carriedLsns(tokenEpoch: number): number {
    return tokenEpoch < this.tokenEpoch ? Number.NaN : ((tokenEpoch - this.tokenEpoch) * countsPerEpoch) / 2;
  }

  /** Starts a request. `version` is the LSN that it gets if it changes anything. */
  begin(nowMs: number, version: number, isFollowed: boolean): void {
    this.nowMs = nowMs;
    this.changes = 0;
    this.addedBytes = 0;
    this.scriptSteps = 0;
    this.scriptReplyBytes = 0;
    this.effects = noEffects;
    if (this.used.length > 0) this.used = [];
    this.awaited = undefined;
    this.completedLoads = noCompletedLoads;
    this.version = version;
    this.by = undefined;
    this.undo = undefined;
    this.keepsValues = false;
    this.#isFollowed = isFollowed;
  }

  /** Makes the current request wait. Its operation returns this in place of a result, which no caller receives. */
  defer(what: Load | TurnRequest | string, waitMs: number): never {
    this.awaited = { what, waitMs };
    return null as never;
  }

  /** Ends the request, dropping references to the buffers that it read or wrote. */
  end(): void {
    this.by = undefined;
    if (this.#value.isOwn) this.#value.of(nothing.bytes);
    this.effects = noEffects;
  }

  /**
   * Returns the value, or null. Counts as a hit or miss and as an access. The span is valid until the next
   * lookup or change. It is empty for a hash with field expiry, which is read through a `TimedEntry`.
   */
  read(key: Key): Span | null {
    const { access } = this.store;
    this.#ref = access.get(this.hash(key), key, this.nowMs, this.#value);
    if (this.#ref === 0) {
      this.misses++;
      return null;
    }
    this.hits++;
    return access.flags === 0 ? this.#value : this.#readFlagged(key);
  }

  /** As {@link read}, outside a request. Undefined, and not counted, unless `Access.isPlain` holds. */
  readPlain(key: Key, nowMs: number): Span | null | undefined {
    if (isReserved(key)) return undefined;
    const { access } = this.store;
    const ref = access.locate(this.hash(key), key);
    if (ref !== 0 && !access.isPlain(ref)) return undefined;
    if (ref === 0 || access.isExpired(ref, nowMs)) {
      this.misses++;
      return null;
    }
    this.hits++;
    access.use(ref);
    access.valueInto(this.#value, ref).from += access.flagsOf(ref);
    return this.#value;
  }

  /**
   * Like {@link read}, but doesn't fetch the value, which is expensive if it is large. See {@link valueBytes}
   * and {@link part}.
   */
  lookUp(key: Key): boolean {
    const { access } = this.store;
    this.#ref = access.lookUp(this.hash(key), key, this.nowMs);
    if (this.#ref === 0) {
      this.misses++;
      return false;
    }
    this.hits++;
    if (access.flags !== 0) this.#useFlagged(key);
    return true;
  }

  /** Size of the value that was looked up last. */
  get valueBytes(): number {
    const { access } = this.store;
    return access.valueBytes(this.#ref) - (access.flags & Flag.length);
  }

  /** Bytes `[from, to)` of the value that was looked up last. Valid until the next lookup or change. */
  part(from: number, to: number): Span {
    const { access } = this.store;
    const first = access.flags & Flag.length;
    return this.#value.of(access.segments.partOf(this.#ref, first + from, first + to));
  }

  /** Whether the value that was looked up last is encoded, so that byte-level operations make no sense on it. */
  get isOpaque(): boolean {
    return this.#ref !== 0 && (this.store.access.flags & opaqueFlags) !== 0;
  }

  /** The `Type` of the entry that was looked up last. */
  get type(): number {
    return this.#ref === 0 ? Type.string : typeOf(this.store.access.flags);
  }

  /** Whether the entry that was looked up last is a hash with field expiry: see `timed-hash.ts`. */
  get isTimed(): boolean {
    return this.#ref !== 0 && isTimed(this.store.access.flags);
  }

  /**
   * Whether the entry that was looked up last is the head of a large collection: see
   * `engine/operations/types/large.ts`.
   */
  get isLarge(): boolean {
    return this.#ref !== 0 && isLarge(this.store.access.flags);
  }

  /** Whether the entry found by {@link read} has a schema version. Its extension precedes the value. */
  get isVersioned(): boolean {
    const length = this.#ref === 0 ? 0 : this.store.access.flags & Flag.length;
    return length !== 0 && hasSchemaTagAt(this.#value.bytes as Buffer, this.#value.from - length);
  }

  /** The remaining TTL of the entry found by {@link read}; 0 if it has no expiry. */
  get ttlMs(): number {
    const { access } = this.store;
    const staleMs = access.flags === 0 ? 0 : access.staleMs(this.#ref);
    const expiresAtMs = access.expiresAtMs(this.#ref);
    return ttlMsAt(expiresAtMs === 0 ? 0 : expiresAtMs - staleMs, this.nowMs);
  }

  /** Returns the whole entry, without counting a hit, a miss or an access. */
  peek(key: Key): Entry | undefined {
    const { access } = this.store;
    const ref = access.find(this.hash(key), key, this.nowMs);
    return ref === 0 ? undefined : new Entry(access.entry(ref));
  }

  /** Whether there is an entry, stale or not. */
  has(key: Key): boolean {
    const { access } = this.store;
    const ref = access.refOf(this.hash(key), key);
    return ref !== 0 && !access.isGone(ref, this.nowMs);
  }

  /** Like {@link peek}, but also returns stale entries and negative ones (cached misses). */
  peekAny(key: Key): Entry | undefined {
    const { access } = this.store;
    const ref = access.refOf(this.hash(key), key);
    if (ref === 0 || access.isGone(ref, this.nowMs)) return undefined;
    return this.#entryAt(ref, key);
  }

  /** Like {@link peekAny}, but counts as an access, and as a hit unless the entry is absent or stale. */
  find(key: Key): Entry | undefined {
    const { access } = this.store;
    const ref = access.refOf(this.hash(key), key);
    if (ref === 0 || access.isGone(ref, this.nowMs)) {
      this.misses++;
      return undefined;
    }
    access.use(ref);
    const entry = this.#entryAt(ref, key);
    if (entry.isStale) this.misses++;
    else this.hits++;
    return entry.extension.idleMs === 0 || entry.isStale ? entry : entry.retimed(this.#renew(key, entry));
  }

  /** An `expiresAtMs` in the past deletes the key. */
  set(key: Key, value: Span, expiresAtMs: number): void {
    if (expiresAtMs !== 0 && expiresAtMs <= this.nowMs) {
      this.delete(key);
      return;
    }
    this.undo?.save(key);
    this.#dropFragments(key);
    this.store.access.set(this.hash(key), key, value, expiresAtMs, this.version);
    this.changed(EffectKind.set, key, value, expiresAtMs);
  }

  /**
   * Like {@link set}, for an entry with flags. `value` starts with the flags and the extension, as in
   * {@link EffectKind.setFlagged}.
   */
  setFlagged(key: Key, value: Buffer, expiresAtMs: number): void {
    if (expiresAtMs !== 0 && expiresAtMs <= this.nowMs) {
      this.delete(key);
      return;
    }
    this.undo?.save(key);
    this.#dropFragments(key);
    const stored = new Span().of(value, flagsBytes);
    const flags = value.readUInt32BE(0);
    if (isTimed(flags)) this.fieldIndexes.delete(nameOf(key));
    this.store.access.set(this.hash(key), key, stored, expiresAtMs, this.version, flags);
    this.changed(EffectKind.setFlagged, key, spanOf(value), expiresAtMs);
  }

  /** Stores an entry under another key, with all its metadata. */
  setEntry(key: Key, entry: Entry): void {
    if (entry.flags === 0) this.set(key, spanOf(entry.raw), entry.expiresAtMs);
    else this.setFlagged(key, entry.writtenBy(this.version, entry.stored), entry.endsAtMs);
  }

  /** Replaces an existing entry's value and keeps its metadata, or creates a plain entry. */
  setValue(key: Key, entry: Entry | undefined, value: Buffer): void {
    if (entry === undefined || entry.flags === 0) this.set(key, spanOf(value), entry?.expiresAtMs ?? 0);
    else this.setFlagged(key, entry.writtenBy(this.version, value), entry.usedUntilMs(this.nowMs));
  }

  /** Replaces `removed` bytes of the value at offset `place` with `bytes`. Returns the new length. */
  patch(key: Key, place: number, removed: number, bytes: Span): number {
    const { access } = this.store;
    const hash = this.hash(key);
    const ref = access.locate(hash, key);
    const extensionBytes = access.flagsOf(ref) & Flag.length;
    const entry = extensionBytes === 0 ? undefined : this.peek(key);
    if (entry !== undefined && entry.extension.idleMs !== 0) {
      const value = patched(entry.stored, [{ place, removed, bytes: bytes.buffer }]);
      this.setValue(key, entry, value);
      return value.length;
    }
    this.undo?.savePart(key, extensionBytes + place, removed, bytes.length);
    const kind = access.version(ref) === this.version ? EffectKind.patchMore : EffectKind.patch;
    const length = access.patch(hash, ref, key, extensionBytes + place, removed, bytes, this.version);
    this.addedBytes += bytes.length;
    if (patchHeaderBytes + bytes.length >= length) this.#recordWholeEntry(key);
    else {
      this.changes++;
      if (!this.loads.isEmpty) this.loads.keyWritten(nameOf(key));
      this.addedBytes += key.length;
      if (this.#isFollowed) {
        const value = patchSpan(extensionBytes + place, removed, bytes);
        this.#recordEffect({ kind, key, value, expiresAtMs: 0, by: this.by });
      }
    }
    return length - extensionBytes;
  }

  /** Applies patches to an entry's value, one after the other, as one keyspace event. `endsAtMs`: its new removal time. */
  patchEach(key: Key, patches: readonly Patch[], endsAtMs?: number): void {
    const entry = patches.length > 1 ? this.peek(key)! : undefined;
    // With sliding expiry, each patch would store the whole value.
    if (entry !== undefined && entry.extension.idleMs !== 0) {
      this.setValue(key, entry, patched(entry.stored, patches));
      return;
    }
    const { by } = this;
    for (const { place, removed, bytes } of patches) {
      this.patch(key, place, removed, spanOf(bytes));
      this.by = undefined;
    }
    if (endsAtMs !== undefined && endsAtMs !== this.peek(key)!.endsAtMs) this.retime(key, endsAtMs);
    this.by = by;
  }

  /**
   * Increments an integer of up to 15 digits. Returns NaN and changes nothing if the value or the sum isn't
   * such an integer.
   */
  addSmall(key: Key, delta: number): number {
    this.undo?.save(key);
    // An expired collection is about to be overwritten.
    if (this.store.fragments > 0 && !this.has(key)) this.#dropFragments(key);
    const sum = this.store.access.add(this.hash(key), key, delta, this.nowMs, this.version);
    if (!Number.isNaN(sum)) this.#recordWholeEntry(key);
    return sum;
  }

  /** Returns whether the key existed. With `isMoved`, the fragments are kept because the entry moves to another key. */
  delete(key: Key, isMoved = false): boolean {
    if (!this.loads.isEmpty) this.loads.removed(nameOf(key));
    return this.remove(key, isMoved);
  }

  /** Like {@link delete}, for an entry that clients already can't see, so loads in progress stay valid. */
  remove(key: Key, isMoved = false): boolean {
    this.undo?.save(key);
    if (!isMoved) this.#dropFragments(key);
    const { size } = this.store;
    const found = this.store.delete(key.buffer, this.nowMs);
    // An expired entry is removed too, and that removal must be replicated.
    if (this.store.size !== size) this.changed(EffectKind.delete, key, nothing, 0);
    return found;
  }

  /** Sets the expiry (0 for none) and returns whether the key existed. An expiry in the past deletes the key. */
  touch(key: Key, expiresAtMs: number): boolean {
    if (expiresAtMs !== 0 && expiresAtMs <= this.nowMs) return this.delete(key);
    const entry = this.peek(key);
    if (entry === undefined) return false;
    if (isTimed(entry.flags)) {
      const timed = new TimedEntry(this, key);
      if (timed.mayPatch([])) timed.patch([], new TimedHash(expiresAtMs));
      else {
        const { value, endsAtMs } = withKeyExpiry(timed.whole(), expiresAtMs, this.nowMs).stored();
        this.setFlagged(key, value, endsAtMs);
      }
      return true;
    }
    if (entry.flags !== 0 && entry.extension.idleMs !== 0) {
      // The fixed expiry replaces the sliding one.
      const value = entry.flagged(entry.stored, { idleMs: 0 });
      const write = (): void => this.setFlagged(key, value, expiresAtMs && expiresAtMs + entry.staleMs);
      this.loads.voidingUpTo(nameOf(key), 0, write);
      return true;
    }
    this.retime(key, expiresAtMs && expiresAtMs + entry.staleMs);
    return true;
  }

  /** Adds a marker or, with `Invalidation.forget`, drops the markers up to `lsn`, which no longer match any entry. */
  invalidate(kind: Invalidation, name: Uint8Array, lsn: number = this.version): void {
    for (let log = this.undo; log !== undefined; log = log.outer) log.discard();
    const encoded = encodeInvalidation(kind, name, lsn);
    this.store.invalidations.apply(encoded);
    const text = Buffer.from(name).toString("latin1");
    if (kind === Invalidation.clear) this.loads.cleared(text);
    else if (kind === Invalidation.clearCached) this.loads.cleared(clearedPrefixOf(text));
    // Only the library loads values.
    else if (kind === Invalidation.clearDatabase && name[0] === 0) this.loads.cleared("");
    this.changed(EffectKind.invalidate, noKey, spanOf(encoded), 0);
  }

  /** Expires an existing entry now. It stays as stale if it has a stale period, and is removed otherwise. */
  outdate(key: Key): void {
    const { access } = this.store;
    const staleMs = access.staleMs(access.refOf(this.hash(key), key));
    if (staleMs === 0) this.remove(key);
    else this.retime(key, Math.floor(this.nowMs) + staleMs);
  }

  /** Sets an existing entry's removal time, which includes any stale period. */
  retime(key: Key, endsAtMs: number): void {
    this.undo?.savePart(key);
    const { access } = this.store;
    const isFirst = access.version(access.refOf(this.hash(key), key)) !== this.version;
    this.store.touch(key.buffer, endsAtMs, Number.NEGATIVE_INFINITY, this.version);
    this.changed(EffectKind.touch, key, isFirst ? nothing : alreadyChanged, endsAtMs);
  }

  /** For a command that leaves an existing entry as it is, but for which Redis notifies subscribers and tracking clients. */
  signal(key: Key): void {
    const { access } = this.store;
    if (this.isWatched) this.retime(key, access.expiresAtMs(access.refOf(this.hash(key), key)));
  }

  hash(key: Key): number {
    return this.store.hash(key);
  }

  /** An unsaved entry is stale if it predates {@link tokenEpoch}, because the partition may have lost a later write of its key. */
  #entryAt(ref: number, key: Key): Entry {
    const { access } = this.store;
    const entry = new Entry(access.entry(ref), access.isStale(ref, this.nowMs));
    const isUnsaved = (entry.flags & Flag.unsaved) !== 0 && isBackedKey(key);
    return isUnsaved && entry.extension.writtenTokenEpoch < this.tokenEpoch
      ? new Entry(access.entry(ref), true)
      : entry;
  }

  #readFlagged(key: Key): Span {
    const { bytes, from } = this.#value;
    const { flags } = this.store.access;
    const length = flags & Flag.length;
    const isUse = length !== 0 && hasIdleAt(bytes, from - length);
    // Fast path: most entries need neither renewal nor decompression.
    if (!isUse && compressionOf(flags) === Compression.none) return this.#value;
    return plainOf(this.#value, this.#useFlagged(key));
  }

  #useFlagged(key: Key): Entry {
    const entry = new Entry(this.store.access.entry(this.#ref));
    if (entry.extension.idleMs !== 0) this.#renew(key, entry);
    return entry;
  }

  /**
   * Renews a sliding expiry if less than the idle time is left, and returns the removal time. Renewals must be
   * replicated, so each adds a slack, during which reads need no other and near caches may answer them.
   */
  #renew(key: Key, entry: Entry): number {
    if (entry.endsAtMs >= entry.usedUntilMs(this.nowMs)) return entry.endsAtMs;
    const endsAtMs = entry.usedUntilMs(this.nowMs + entry.extension.idleMs * idleSlackShare);
    this.used.push({ key: keyOf(Buffer.from(key.buffer)), expiresAtMs: endsAtMs });
    return endsAtMs;
  }

  #dropFragments(key: Key): void {
    if (this.store.fragments === 0) return;
    for (const one of dropFragments(this.store, key, this.undo))
      this.changed(EffectKind.delete, one, nothing, 0);
  }

  /** Records a change that was made to the store. */
  changed(kind: number, key: Key, value: Span, expiresAtMs: number): void {
    this.changes++;
    // Renewals are applied after the request, and would replace the expiry that this change sets.
    if (this.used.length > 0) this.used = this.used.filter((one) => !one.key.buffer.equals(key.buffer));
    if (!this.loads.isEmpty && isSet(kind)) this.loads.keyWritten(nameOf(key));
    this.addedBytes += key.length + value.length;
    if (this.#isFollowed) this.#recordEffect({ kind, key, value, expiresAtMs, by: this.by });
  }

  #recordEffect(effect: Effect): void {
    // There is almost always just one effect, and pushing to an empty array would allocate room for many.
    if (this.effects.length === 0) this.effects = [effect];
    else this.effects.push(effect);
  }

  /** Records the whole entry as the effect. For a short value such as a counter, that is no larger than a patch. */
  #recordWholeEntry(key: Key): void {
    this.changes++;
    if (!this.loads.isEmpty) this.loads.keyWritten(nameOf(key));
    this.addedBytes += key.length;
    if (!this.#isFollowed) return;
    const { access } = this.store;
    const ref = access.refOf(this.hash(key), key);
    const [flags, raw] = [access.flagsOf(ref), access.valueInto(new Span(), ref)];
    const kind = flags === 0 ? EffectKind.set : EffectKind.setFlagged;
    const value = allocate(new Span(), (flags === 0 ? 0 : flagsBytes) + raw.length);
    if (flags !== 0) putUint32(value.bytes, value.from, flags);
    copyBytes(raw.bytes, raw.from, raw.to, value.bytes, value.to - raw.length);
    this.#recordEffect({ kind, key, value, expiresAtMs: access.expiresAtMs(ref), by: this.by });
  }
}
