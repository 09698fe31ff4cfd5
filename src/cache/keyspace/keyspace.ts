/** A partition's entries as operations see them. What they change is applied at once, and noted for whoever follows the partition. */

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
import { Key, keyOf, Span, spanOf } from "../../storage/span.ts";
import { AbsentKeys } from "./absent-keys.ts";
import {
  again,
  type Effect,
  EffectKind,
  type Patch,
  patched,
  patchHeaderBytes,
  patchSpan,
} from "./effects.ts";
import { Compression, Entry, flagsBytes, plainOf } from "./entry.ts";
import { ttlMsAt } from "./expiry.ts";
import { dropFragments, isReserved } from "./fragments.ts";
import { nameOf } from "./key-name.ts";
import type { Operation } from "./operation.ts";
import type { Result } from "./result.ts";
import { ScriptClock } from "./script-clock.ts";
import { type Flight, SingleFlight, type Waiter } from "./single-flight.ts";
import { withKeyExpiry } from "./timed-hash.ts";
import type { UndoLog } from "./undo-log.ts";

/** Who waited for what a request has ended, and what they are told. */
export interface Landed {
  readonly waiters: readonly Waiter[];
  readonly result: Result;
}

/** Executes Lua operations. The Redis server provides it, because scripts call its commands. */
export interface ScriptRunner {
  run(space: Keyspace, operation: Operation): Result;
}

/** Shared: the first effect replaces it. */
const noEffects: Effect[] = [];
const noLanded: readonly Landed[] = [];
const nothing = new Span();
const noKey = new Key();

function isSet(kind: number): boolean {
  return kind === EffectKind.set || kind === EffectKind.setFlagged;
}

export class Keyspace {
  readonly store: PartitionStore;
  /** Where versions begin again: see `Partition.born`. */
  readonly born: number;
  /** The epoch at which the present owner became that. */
  readonly reign: number;
  /** Of those who keep near copies: see `PartitionReaders`. */
  readonly readers: { register(session: number, key: Key): number } | undefined;
  readonly flights = new SingleFlight();
  readonly absent = new AbsentKeys();
  readonly scriptClock = new ScriptClock();
  /** The owning node. */
  host: { readonly scripts?: ScriptRunner } | undefined;
  /** What the scripts of the current request have used. */
  scriptSteps = 0;
  scriptReplyBytes = 0;
  /** Where the present request saves entries before it changes them. */
  undo: UndoLog | undefined;
  /** For what the present request has to wait, and how long at most: a value that is being made, or the end of the entry with that name. */
  awaited: { readonly what: Flight | string; readonly waitMs: number } | undefined;
  /** Who waited for what the present request has ended, and what they are told. */
  landed: readonly Landed[] = noLanded;
  /** Keys that were looked up and there, or not there, ever. */
  hits = 0;
  misses = 0;
  /** Milliseconds since 1970, by the partition's clock. */
  nowMs = 0;
  /** How many entries the present request has changed. */
  changes = 0;
  /** About how many bytes it has added. */
  addedBytes = 0;
  /** What has become of them; empty if nobody follows the partition. */
  effects: Effect[] = [];
  /** Entries that live on because the present request has asked for them, and until when. */
  used: { readonly key: Key; readonly expiresAtMs: number }[] = [];
  /** Of the write that the present request becomes, if it changes something. */
  version = 0;
  /** What is being carried out; undefined: the node changes something itself. */
  by: Operation | undefined;
  #isFollowed = false;
  #mayPatch = false;
  /** What {@link read} has found. */
  readonly #value = new Span();
  #ref = 0;

  constructor(store: PartitionStore, born = 0, reign = born, readers?: Keyspace["readers"]) {
    this.store = store;
    this.born = born;
    this.reign = reign;
    this.readers = readers;
  }

  /** Another request begins. `version`: the number of the write that it becomes if it changes something; `mayPatch`: whoever follows knows patches. */
  begin(nowMs: number, version: number, isFollowed: boolean, mayPatch = false): void {
    this.nowMs = nowMs;
    this.changes = 0;
    this.addedBytes = 0;
    this.scriptSteps = 0;
    this.scriptReplyBytes = 0;
    this.effects = noEffects;
    if (this.used.length > 0) this.used = [];
    this.awaited = undefined;
    this.landed = noLanded;
    this.version = version;
    this.by = undefined;
    this.undo = undefined;
    this.#isFollowed = isFollowed;
    this.#mayPatch = mayPatch;
  }

  /** The request is answered: what it has read or written is kept from here no longer. */
  end(): void {
    this.by = undefined;
    if (this.#value.isOwn) this.#value.of(nothing.bytes);
    this.effects = noEffects;
  }

  /** A look-up, counted as one and as a use of the entry: its value, until the next one or a change; or null. */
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

  /** As {@link read}, outside a request. Undefined, and not counted, if the entry is large or has flags. */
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
    return access.valueInto(this.#value, ref);
  }

  /** As {@link read}, without the value, which takes time if it is large: see {@link valueBytes} and {@link part}. */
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

  /** Of the value that was looked up last. */
  get valueBytes(): number {
    const { access } = this.store;
    return access.valueBytes(this.#ref) - (access.flags & Flag.length);
  }

  /** Bytes `[from, to)` of that value, until the next look-up or a change. */
  part(from: number, to: number): Span {
    const { access } = this.store;
    const first = access.flags & Flag.length;
    return this.#value.of(access.segments.partOf(this.#ref, first + from, first + to));
  }

  /** Whether the value that was looked up last means nothing byte by byte. */
  get isOpaque(): boolean {
    return this.#ref !== 0 && (this.store.access.flags & opaqueFlags) !== 0;
  }

  /** Of the entry that was looked up last: see `Type`. */
  get type(): number {
    return this.#ref === 0 ? Type.string : typeOf(this.store.access.flags);
  }

  /** Some fields of the hash that was looked up last expire: see `timed-hash.ts`. */
  get isTimed(): boolean {
    return this.#ref !== 0 && isTimed(this.store.access.flags);
  }

  /** What was looked up last is the head of a large collection: see `cache/operations/types/large.ts`. */
  get isLarge(): boolean {
    return this.#ref !== 0 && isLarge(this.store.access.flags);
  }

  /** How long what {@link read} has found lives yet, in milliseconds; 0 for ever. */
  get ttlMs(): number {
    const { access } = this.store;
    const staleMs = access.flags === 0 ? 0 : access.staleMs(this.#ref);
    const expiresAtMs = access.expiresAtMs(this.#ref);
    return ttlMsAt(expiresAtMs === 0 ? 0 : expiresAtMs - staleMs, this.nowMs);
  }

  /** The whole entry. Counts neither as a look-up nor as a use. */
  peek(key: Key): Entry | undefined {
    const { access } = this.store;
    const ref = access.find(this.hash(key), key, this.nowMs);
    return ref === 0 ? undefined : new Entry(access.entry(ref));
  }

  /** Whether there is an entry, stale or not. */
  has(key: Key): boolean {
    const { access } = this.store;
    const ref = access.refOf(this.hash(key), key);
    return ref !== 0 && !access.isOver(ref, this.nowMs);
  }

  /** As {@link peek}, but also one that is stale, or stands for nothing. */
  peekAny(key: Key): Entry | undefined {
    const { access } = this.store;
    const ref = access.refOf(this.hash(key), key);
    if (ref === 0 || access.isOver(ref, this.nowMs)) return undefined;
    return new Entry(access.entry(ref), access.isStale(ref, this.nowMs));
  }

  /** As {@link peekAny}, but counted as a look-up, and as a use. */
  find(key: Key): Entry | undefined {
    const { access } = this.store;
    const ref = access.refOf(this.hash(key), key);
    if (ref === 0 || access.isOver(ref, this.nowMs)) {
      this.misses++;
      return undefined;
    }
    this.hits++;
    access.use(ref);
    const entry = new Entry(access.entry(ref), access.isStale(ref, this.nowMs));
    if (entry.extension.idleMs !== 0 && !entry.isStale) this.#used(key, entry);
    return entry;
  }

  /** `expiresAtMs` that is over deletes. */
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

  /** As {@link set}, of an entry with flags: `value` has them in front, as {@link EffectKind.setFlagged} has, and then its extension. */
  setFlagged(key: Key, value: Buffer, expiresAtMs: number): void {
    if (expiresAtMs !== 0 && expiresAtMs <= this.nowMs) {
      this.delete(key);
      return;
    }
    this.undo?.save(key);
    this.#dropFragments(key);
    const stored = new Span().of(value, flagsBytes);
    this.store.access.set(this.hash(key), key, stored, expiresAtMs, this.version, value.readUInt32BE(0));
    this.changed(EffectKind.setFlagged, key, spanOf(value), expiresAtMs);
  }

  /** Stores an entry under another key, with all that it has. */
  setEntry(key: Key, entry: Entry): void {
    if (entry.flags === 0) this.set(key, spanOf(entry.raw), entry.expiresAtMs);
    else this.setFlagged(key, entry.writtenBy(this.version, entry.stored), entry.endsAtMs);
  }

  /** Gives an entry that there is another value, or stores one without anything else. */
  setValue(key: Key, entry: Entry | undefined, value: Buffer): void {
    if (entry === undefined || entry.flags === 0) this.set(key, spanOf(value), entry?.expiresAtMs ?? 0);
    else this.setFlagged(key, entry.writtenBy(this.version, value), entry.usedUntilMs(this.nowMs));
  }

  /** Puts `bytes` in place of `removed` bytes of an entry's value, from byte `place` on. Returns its length then. */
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
    if (!this.#mayPatch || patchHeaderBytes + bytes.length >= length) this.#stored(key);
    else {
      this.changes++;
      if (!this.flights.isEmpty) this.flights.overtaken(nameOf(key));
      this.addedBytes += key.length;
      if (this.#isFollowed) {
        const value = patchSpan(extensionBytes + place, removed, bytes);
        this.#note({ kind, key, value, expiresAtMs: 0, by: this.by });
      }
    }
    return length - extensionBytes;
  }

  /** Applies patches to an entry's value, one after the other, as one keyspace event. */
  patchEach(key: Key, patches: readonly Patch[]): void {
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
    this.by = by;
  }

  /** Of integers of up to 15 digits; NaN, with nothing changed, if the value or the sum is another one. */
  addSmall(key: Key, delta: number): number {
    this.undo?.save(key);
    // What has expired is replaced.
    if (this.store.fragments > 0 && !this.has(key)) this.#dropFragments(key);
    const sum = this.store.access.add(this.hash(key), key, delta, this.nowMs, this.version);
    if (!Number.isNaN(sum)) this.#stored(key);
    return sum;
  }

  /** Whether there was one. `isMoved`: it goes under another key, with its fragments. */
  delete(key: Key, isMoved = false): boolean {
    if (!this.flights.isEmpty) this.flights.removed(nameOf(key));
    return this.remove(key, isMoved);
  }

  /** As {@link delete}, of what is gone for everybody already: it overtakes nobody. */
  remove(key: Key, isMoved = false): boolean {
    this.undo?.save(key);
    if (!isMoved) this.#dropFragments(key);
    const { size } = this.store;
    const found = this.store.delete(key.buffer, this.nowMs);
    // One that had expired is removed too, and must go everywhere.
    if (this.store.size !== size) this.changed(EffectKind.delete, key, nothing, 0);
    return found;
  }

  /** Gives the entry another expiry (0: none); whether there was one. One that is over deletes. */
  touch(key: Key, expiresAtMs: number): boolean {
    if (expiresAtMs !== 0 && expiresAtMs <= this.nowMs) return this.delete(key);
    const entry = this.peek(key);
    if (entry === undefined) return false;
    if (isTimed(entry.flags)) {
      const { value, endsAtMs } = withKeyExpiry(spanOf(entry.stored), expiresAtMs);
      this.setFlagged(key, value, endsAtMs);
      return true;
    }
    if (entry.flags !== 0 && entry.extension.idleMs !== 0) {
      // From now on it ends then, used or not.
      const value = entry.flagged(entry.stored, { idleMs: 0 });
      const write = (): void => this.setFlagged(key, value, expiresAtMs && expiresAtMs + entry.staleMs);
      this.flights.voidingUpTo(nameOf(key), 0, write);
      return true;
    }
    this.retime(key, expiresAtMs && expiresAtMs + entry.staleMs);
    return true;
  }

  /** Ends entries, or forgets those invalidations up to `lsn` that have nothing left to end. */
  invalidate(kind: Invalidation, name: Uint8Array, lsn: number = this.version): void {
    for (let log = this.undo; log !== undefined; log = log.outer) log.discard();
    const encoded = encodeInvalidation(kind, name, lsn);
    this.store.invalidations.apply(encoded);
    const text = Buffer.from(name).toString("latin1");
    if (kind === Invalidation.clear) this.flights.cleared(text);
    else if (kind === Invalidation.clearDatabase) {
      // Only the library loads values.
      if (name[0] === 0) this.flights.cleared("");
    } else if (kind !== Invalidation.forget) this.flights.invalidated(text, lsn);
    this.changed(EffectKind.invalidate, noKey, spanOf(encoded), 0);
  }

  /** Ends the life of an entry that there is: it is kept as a stale one if it was stored to be, and else removed. */
  outdate(key: Key): void {
    const { access } = this.store;
    const staleMs = access.staleMs(access.refOf(this.hash(key), key));
    if (staleMs === 0) this.remove(key);
    else this.retime(key, Math.floor(this.nowMs) + staleMs);
  }

  /** Gives an entry that there is another end: when it is kept no longer. */
  retime(key: Key, endsAtMs: number): void {
    this.undo?.savePart(key);
    const { access } = this.store;
    const isFirst = access.version(access.refOf(this.hash(key), key)) !== this.version;
    this.store.touch(key.buffer, endsAtMs, Number.NEGATIVE_INFINITY, this.version);
    this.changed(EffectKind.touch, key, isFirst ? nothing : again, endsAtMs);
  }

  hash(key: Key): number {
    return this.store.hash(key);
  }

  #readFlagged(key: Key): Span {
    const { bytes, from } = this.#value;
    const { flags } = this.store.access;
    const length = flags & Flag.length;
    const isUse = length !== 0 && hasIdleAt(bytes, from - length);
    // Of most entries nothing else is asked for.
    if (!isUse && compressionOf(flags) === Compression.none) return this.#value;
    return plainOf(this.#value, this.#useFlagged(key));
  }

  #useFlagged(key: Key): Entry {
    const entry = new Entry(this.store.access.entry(this.#ref));
    if (entry.extension.idleMs !== 0) this.#used(key, entry);
    return entry;
  }

  /** It lives on. What is the same for all copies is told them only now and then. */
  #used(key: Key, entry: Entry): void {
    const endsAtMs = entry.usedUntilMs(this.nowMs);
    if (endsAtMs - entry.endsAtMs < entry.extension.idleMs / 8) return;
    this.used.push({ key: keyOf(Buffer.from(key.buffer)), expiresAtMs: endsAtMs });
  }

  #dropFragments(key: Key): void {
    if (this.store.fragments === 0) return;
    for (const one of dropFragments(this.store, key, this.undo))
      this.changed(EffectKind.delete, one, nothing, 0);
  }

  /** Records a change that was made to the store. */
  changed(kind: number, key: Key, value: Span, expiresAtMs: number): void {
    this.changes++;
    if (!this.flights.isEmpty && isSet(kind)) this.flights.overtaken(nameOf(key));
    this.addedBytes += key.length + value.length;
    if (this.#isFollowed) this.#note({ kind, key, value, expiresAtMs, by: this.by });
  }

  #note(effect: Effect): void {
    // Nearly always there is one: a list that grows takes room for many.
    if (this.effects.length === 0) this.effects = [effect];
    else this.effects.push(effect);
  }

  /** Notes what the entry has become, whole: a number takes no more than a patch would. */
  #stored(key: Key): void {
    this.changes++;
    if (!this.flights.isEmpty) this.flights.overtaken(nameOf(key));
    this.addedBytes += key.length;
    if (!this.#isFollowed) return;
    const entry = this.peek(key)!;
    const [kind, value] =
      entry.flags === 0 ? [EffectKind.set, Buffer.from(entry.raw)] : [EffectKind.setFlagged, entry.flagged()];
    this.#note({ kind, key, value: spanOf(value), expiresAtMs: entry.endsAtMs, by: this.by });
  }
}
