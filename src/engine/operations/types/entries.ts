/** Operations on entries with their full metadata, used by the library and by imports. */
import {
  decodeExtension,
  type Extension,
  Flag,
  givenFlags,
  isCounter,
  isLarge,
  isTimed,
  noExtension,
  tagBytesMax,
  tagsMax,
  typeOf,
} from "../../../storage/extension.ts";
import { integerBytesMax, integerOf } from "../../../storage/integer.ts";
import { type Key, keyOf, Span, spanOf } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import type { Bytes } from "../../arguments/layout.ts";
import { Entry, flaggedBytes } from "../../keyspace/entry.ts";
import { expiryAt, ttlMsAt } from "../../keyspace/expiry.ts";
import { removedMs } from "../../keyspace/field-index/field-index.ts";
import { nameOf } from "../../keyspace/key-name.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { noBytes, valueSizeBytesMax } from "../../keyspace/limits.ts";
import type { OperationOf, ResultOf } from "../../keyspace/operation.ts";
import {
  type AtomicBatch,
  atomicBatchOf,
  beforeLoad,
  Code,
  layouts,
  type Operation,
  ofKey,
  operation,
  type Request,
} from "../../keyspace/operation.ts";
import { storedBytesMax, tooLarge } from "../../keyspace/packed.ts";
import {
  counterTag,
  existsForWrite,
  hasCounterTag,
  isValue,
  schemaTagIn,
  withoutSchemaTag,
} from "../../keyspace/reserved-tags.ts";
import { withKeyExpiry } from "../../keyspace/timed-hash.ts";
import { ok } from "../../results/result.ts";
import type { FindTuple, PutTuple, WriteTimes } from "../../results/tuples.ts";
import { findTuple, putTuple, timesTuple } from "../../results/tuples.ts";
import { storeCollection } from "./collections.ts";
import { Large } from "./large.ts";
import { Basis, completeLoad, notStored, notStoredOver, type Token } from "./load-completion.ts";
import type { Execute } from "./strings.ts";

/** Increases with every change of a key, even across data loss and failovers. */
export interface Version {
  /** See `Keyspace.tokenEpoch`. */
  readonly tokenEpoch: number;
  readonly lsn: number;
  /** Whether the entry is stale. Becoming stale counts as a change of version. */
  readonly isStale?: boolean;
}

/** Options for storing an entry. All times are in milliseconds, and 0 means none. */
export interface Put extends Partial<Pick<Extension, "staleMs" | "idleMs" | "plainBytes" | "isLoaded">> {
  /** See `engine/keyspace/expiry.ts`. */
  readonly expiry?: number;
  /** `serializer`, `compression`, `pinned` and `nothing` of {@link Flag}. */
  readonly flags?: number;
  readonly tags?: readonly Uint8Array[];
  /**
   * Stores only if the key is absent, is present, has this version or has this value. An undefined `value`
   * means absent.
   */
  readonly if?: "absent" | "present" | Version | { readonly value: Uint8Array | undefined };
  /** For `if`, a loaded value whose schema version differs from that in `tags` is absent. */
  readonly isWithinSchema?: boolean;
  /**
   * With `if: "absent"`, the write precedes an increment. It gives the new entry, or the existing number, the `counterTag`.
   * Needs feature level 11.
   */
  readonly sharesCounter?: boolean;
  /**
   * Completes a single-flight load. The value is passed to the waiters, and stored unless the key was written
   * or invalidated meanwhile: see `loads.ts`.
   */
  readonly token?: Token;
  /** What the factory of that load has read. Default: nothing from the cache. */
  readonly basis?: Basis;
  /** Records when the value was stored, so that readers can tell its age. The library dates all its values: see `storage/cached-clear.ts`. */
  readonly isDated?: boolean;
  /** The entry is never evicted, and counts against the exempt share. */
  readonly isExempt?: boolean;
  /** The entry is a rate-limit counter, which overrides `isExempt`. */
  readonly isCounter?: boolean;
  /** For an update: the ticket of its turn, or else 0 or `overtaking`. See `engine/operations/turns.ts`. */
  readonly turn?: number | undefined;
  /** For a write of a backed cache, which also needs `turn`. Its `expiry` is a write time that this one must exceed. See `engine/operations/backed.ts`. */
  readonly isUnsaved?: boolean;
}

/** Whether the options need {@link put} rather than a plain set. */
export function hasMetadata(put: Put): boolean {
  const { flags = 0, idleMs = 0, staleMs = 0, tags = [], isExempt = false, isCounter = false } = put;
  return (
    flags !== 0 ||
    idleMs !== 0 ||
    staleMs !== 0 ||
    tags.length > 0 ||
    isExempt ||
    isCounter ||
    put.isLoaded === true
  );
}

export const PutFlag = {
  ifAbsent: 1,
  ifPresent: 2,
  ifVersion: 4,
  ofToken: 8,
  dated: 16,
  ifStale: 32,
  ifValue: 64,
  exempt: 128,
} as const;

/** {@link PutFlag} is full, so {@link Put.isCounter} travels in the entry's flags, outside `givenFlags`. */
export const givenCounter = 1;
/** {@link Put.basis} takes the next two bits. */
const basisShift = 1;
const basisMask = 3;
/** {@link Put.isLoaded}, which every completion of a load implies. */
const givenLoaded = 8;
const givenWithinSchema = 16;
const givenSharesCounter = 32;
/** {@link Found.isState}, in the flags of a result. Nodes of 0.10.0 neither set nor read it. */
const foundState = 1;
const conditions = PutFlag.ifAbsent | PutFlag.ifPresent | PutFlag.ifVersion | PutFlag.ifValue;

export function putOf(key: Uint8Array, value: Uint8Array, put: Put = {}): OperationOf<"put"> {
  const { expiry = 0, staleMs = 0, idleMs = 0, plainBytes = 0, flags = 0, tags = [] } = put;
  const [tokenEpoch, lsn] =
    put.token !== undefined
      ? [put.token.ownershipEpoch, put.token.id]
      : typeof put.if === "object" && "lsn" in put.if
        ? [put.if.tokenEpoch, put.if.lsn]
        : [0, 0];
  const expected = typeof put.if === "object" && "value" in put.if ? put.if.value : undefined;
  const entryFlags =
    (put.isCounter === true ? flags | givenCounter : flags) +
    ((put.basis ?? Basis.source) << basisShift) +
    (put.isLoaded === true || put.token !== undefined ? givenLoaded : 0) +
    (put.isWithinSchema === true ? givenWithinSchema : 0) +
    (put.sharesCounter === true ? givenSharesCounter : 0);
  const code = put.turn === undefined ? Code.put : put.isUnsaved === true ? Code.putUnsaved : Code.putInTurn;
  // Filled by position, because `operation` would look up each name on this hot path.
  const numbers = new Array<number>(layouts[code]!.numbers.length);
  numbers[At.put.expiry] = expiry;
  numbers[At.put.staleMs] = staleMs;
  numbers[At.put.idleMs] = idleMs;
  numbers[At.put.plainBytes] = plainBytes;
  numbers[At.put.entryFlags] = entryFlags;
  numbers[At.put.tokenEpoch] = tokenEpoch;
  numbers[At.put.lsn] = lsn;
  if (put.turn !== undefined) numbers[At.putInTurn.turn] = put.turn;
  const tagsAt = tagsAtOf(expected);
  const values = new Array<Span>(tagsAt + tags.length);
  values[At.put.value] = spanOf(value);
  if (expected !== undefined) values[At.put.expected] = spanOf(expected);
  for (let i = 0; i < tags.length; i++) values[tagsAt + i] = spanOf(tags[i]!);
  return {
    code,
    keys: [keyOf(key)],
    values,
    numbers,
    flags: putFlags(put) | (put.isExempt === true ? PutFlag.exempt : 0),
  };
}

function tagsAtOf(expected: Bytes | undefined): number {
  return expected === undefined ? At.put.expected : At.put.tags;
}

/** Whether the operation only prepares a counter for the increment that follows it: see {@link Put.sharesCounter}. */
export function preparesCounter({ code, numbers }: Operation): boolean {
  return code === Code.put && (numbers[At.put.entryFlags]! & givenSharesCounter) !== 0;
}

export function isExemptPut({ code, flags, numbers }: Operation): boolean {
  if (code === Code.putRecord) return optionsOfFlags(numbers[At.putRecord.recordFlags]!).isExempt === true;
  if (code === Code.putUnsaved || code === Code.addUnsaved) return true;
  return (code === Code.put || code === Code.putInTurn) && (flags & PutFlag.exempt) !== 0;
}

/** The options that store an entry with these flags again. */
export function optionsOfFlags(flags: number): Pick<Found, "flags" | "isExempt" | "isCounter"> {
  return isCounter(flags)
    ? { flags: flags & givenFlags & ~Flag.counter, isExempt: false, isCounter: true }
    : { flags: flags & givenFlags, isExempt: (flags & Flag.exempt) !== 0 };
}

function putFlags({ if: condition, token, isDated }: Put): number {
  const dated = isDated === true ? PutFlag.dated : 0;
  if (token !== undefined) return PutFlag.ofToken | dated;
  if (condition === undefined) return dated;
  if (typeof condition === "object") {
    if ("value" in condition) {
      return (condition.value === undefined ? PutFlag.ifAbsent : PutFlag.ifValue) | dated;
    }
    return PutFlag.ifVersion | (condition.isStale === true ? PutFlag.ifStale : 0) | dated;
  }
  return (condition === "absent" ? PutFlag.ifAbsent : PutFlag.ifPresent) | dated;
}

export interface PutResult extends Version {
  readonly stored: boolean;
  /** Other updates are waiting for the key's turn. */
  readonly isContended?: boolean;
}

/** Decodes the result of {@link put}. */
export function storedOf(result: PutTuple): PutResult {
  const { isStored, tokenEpoch, lsn, isContended } = putTuple.decode(result);
  return isContended === 1
    ? { stored: isStored === 1, tokenEpoch, lsn, isContended: true }
    : { stored: isStored === 1, tokenEpoch, lsn };
}

function storedResultOf({ tokenEpoch, version: lsn }: Keyspace): PutTuple {
  return putTuple.encode({ isStored: 1, tokenEpoch, lsn });
}

/** Executes an operation built by {@link putOf}. See {@link Put} for the options. */
export const put: Execute<"put"> = (keyspace, { keys, values, numbers, flags }) => {
  const key = keys[0]!;
  const value = values[At.put.value]!;
  const expected = (flags & PutFlag.ifValue) === 0 ? undefined : values[At.put.expected]!;
  const tags = values.slice(tagsAtOf(expected));
  const expiry = numbers[At.put.expiry]!;
  const staleMs = numbers[At.put.staleMs]!;
  const idleMs = numbers[At.put.idleMs]!;
  const plainBytes = numbers[At.put.plainBytes]!;
  const given = numbers[At.put.entryFlags]!;
  const tokenEpoch = numbers[At.put.tokenEpoch]!;
  const lsn = numbers[At.put.lsn]!;
  if (tags.length > tagsMax || tags.some(({ length }) => length > tagBytesMax)) {
    return { failure: `ERR an entry can have at most ${tagsMax} tags of ${tagBytesMax} bytes` };
  }
  if (plainBytes > valueSizeBytesMax) return { failure: "ERR the value is too large" };
  if ((flags & PutFlag.ofToken) !== 0) {
    const basis = ((given >> basisShift) & basisMask) as Basis;
    const found = loadedValueOf(value, given & givenFlags, plainBytes, basis === Basis.stale, tags);
    const isNothing = (given & Flag.nothing) !== 0;
    const unconditional = { code: Code.put, keys, values, numbers, flags: flags & ~PutFlag.ofToken };
    const token = { ownershipEpoch: tokenEpoch, id: lsn };
    return completeLoad(keyspace, key, {
      token,
      basis,
      tags,
      found,
      isNothing,
      store: () => put(keyspace, unconditional),
    });
  }
  const condition = flags & conditions;
  const sharesCounter = (given & givenSharesCounter) !== 0;
  if (condition !== 0) {
    const before =
      condition === PutFlag.ifVersion ? keyspace.find(key) : entryFor(keyspace, key, given, tags);
    if (!holds(before, flags, expected, lsn + keyspace.carriedLsns(tokenEpoch))) {
      const result = before === undefined ? notStored : notStoredOver(keyspace, before.writtenAt);
      if (sharesCounter && before !== undefined) shareCounter(keyspace, key, before, tags);
      return result;
    }
  }
  const tagBytes = tags.map(({ buffer }) => buffer);
  const endsAtMs = expiryAt(expiry, keyspace.nowMs);
  const extension = {
    ...noExtension,
    staleMs,
    idleMs,
    plainBytes,
    tags: sharesCounter ? counterTagsOf(tagBytes) : tagBytes,
    isLoaded: (given & givenLoaded) !== 0,
  };
  if (isLarge(given)) return tooLarge;
  if ((given & Flag.collection) !== 0 && !isTimed(given) && idleMs + staleMs + tags.length === 0) {
    return storeCollection(keyspace, key, typeOf(given), value, endsAtMs) ?? storedResultOf(keyspace);
  }
  store(
    keyspace,
    key,
    value.buffer,
    storedFlags(given, flags),
    endsAtMs,
    extension,
    (flags & PutFlag.dated) !== 0,
  );
  return storedResultOf(keyspace);
};

/** The entry that a condition on the key's existence or value refers to. */
function entryFor(keyspace: Keyspace, key: Key, given: number, tags: readonly Span[]): Entry | undefined {
  const entry = keyspace.peek(key);
  if (entry === undefined || (given & givenWithinSchema) === 0) return entry;
  return existsForWrite(entry, schemaTagOf(tags)) ? entry : undefined;
}

function schemaTagOf(tags: readonly Span[]): Buffer | undefined {
  return tags.length === 0 ? undefined : schemaTagIn([tags[0]!.buffer]);
}

/** An entry of version 0 that has no room for another tag keeps its version. */
function counterTagsOf(tags: readonly Buffer[]): readonly Buffer[] {
  const own = withoutSchemaTag(tags);
  return own.length < tagsMax ? [counterTag, ...own] : tags;
}

/** Makes a number that `set` or a load has stored a counter of all versions. `tags` are the caller's. */
function shareCounter(keyspace: Keyspace, key: Key, entry: Entry, tags: readonly Span[]): void {
  if (hasCounterTag(entry) || !isValue(entry) || entry.isOpaque) return;
  // A Redis client's key stays one, unless the caller couldn't read it.
  if (entry.extensionBytes === 0 && schemaTagOf(tags) === undefined) return;
  if (entry.storedBytes > integerBytesMax || integerOf(entry.stored) === undefined) return;
  keyspace.setFlagged(
    key,
    entry.flagged(entry.stored, { tags: counterTagsOf(entry.tags), isLoaded: false }),
    entry.endsAtMs,
  );
}

function storedFlags(given: number, putFlags: number): number {
  if ((given & givenCounter) !== 0) return ((given & givenFlags) | Flag.counter) >>> 0;
  return ((given & givenFlags) | ((putFlags & PutFlag.exempt) === 0 ? 0 : Flag.exempt)) >>> 0;
}

/** Whether the existing entry meets the condition in `flags`. `lsn` is that of the expected version. */
function holds(before: Entry | undefined, flags: number, expected: Span | undefined, lsn: number): boolean {
  if (expected !== undefined) return before?.holds(expected.buffer) === true;
  if ((flags & PutFlag.ifVersion) === 0) return (before === undefined) === ((flags & PutFlag.ifAbsent) !== 0);
  if (before?.writtenAt !== lsn) return false;
  return before.isStale === ((flags & PutFlag.ifStale) !== 0);
}

function store(
  keyspace: Keyspace,
  key: Operation["keys"][0],
  value: Buffer,
  flags: number,
  lifeEndsAtMs: number,
  given: Extension,
  isDated: boolean,
): void {
  const { staleMs, idleMs, plainBytes, tags } = given;
  if (isTimed(flags)) {
    // A hash with field expiry embeds its key's expiry and has no extension.
    const timed = withKeyExpiry(spanOf(value), lifeEndsAtMs, removedMs).stored();
    keyspace.setFlagged(key, timed.value, timed.endsAtMs);
    return;
  }
  if (!isDated && flags === 0 && staleMs === 0 && idleMs === 0 && plainBytes === 0 && tags.length === 0) {
    keyspace.set(key, spanOf(value), lifeEndsAtMs);
    return;
  }
  const nowMs = Math.floor(keyspace.nowMs);
  const extension = {
    ...given,
    storedAtMs: nowMs,
    endsAtMs: idleMs === 0 ? 0 : lifeEndsAtMs,
    writtenAt: idleMs === 0 ? 0 : keyspace.version,
  };
  const idleEndsAtMs = idleMs === 0 ? lifeEndsAtMs : Math.min(nowMs + idleMs, lifeEndsAtMs || Infinity);
  keyspace.setFlagged(
    key,
    flaggedBytes(flags, extension, value),
    idleEndsAtMs === 0 ? 0 : idleEndsAtMs + staleMs,
  );
}

/** Unlike {@link put}, which starts them anew, it keeps the entry's age and its idle deadline. */
export const putRecord: Execute<"putRecord"> = (keyspace, { keys, values, numbers }) => {
  const shifted = (atMs: number): number => atMs && atMs + numbers[At.putRecord.shiftMs]!;
  const flags = numbers[At.putRecord.recordFlags]!;
  const record = values[At.putRecord.record]!.buffer;
  const saved = decodeExtension(record.subarray(0, flags & Flag.length));
  const extension = {
    ...saved,
    storedAtMs: shifted(saved.storedAtMs),
    endsAtMs: shifted(saved.endsAtMs),
    writtenAt: keyspace.version,
  };
  const bytes = flaggedBytes(flags, extension, record.subarray(flags & Flag.length));
  keyspace.setFlagged(keys[0]!, bytes, shifted(numbers[At.putRecord.expiresAtMs]!));
  return ok;
};

/** Ends its atomic batch unless the entry still has that version. */
export function guardOf(key: Uint8Array, { tokenEpoch, lsn }: Version): OperationOf<"guard"> {
  return operation(Code.guard, [key], { versions: [lsn, tokenEpoch] });
}

/** Removes the entry if it still has that version. Its result says whether it did: see {@link wasRemoved}. */
export function removalOf(key: Uint8Array, version: Version): AtomicBatch<RemovalResults> {
  return atomicBatchOf([guardOf(key, version), ofKey(Code.delete, key)]);
}

type RemovalResults = readonly [guard: ResultOf<"guard">, removed: ResultOf<"delete">];

export function wasRemoved([, removed]: RemovalResults): boolean {
  return removed === 1;
}

/** An entry and its metadata, as returned by {@link find}. */
export interface Found {
  /** The stored bytes; `flags` says how they are encoded. */
  readonly value: Buffer;
  /** `serializer`, `compression`, `pinned` and `nothing` of {@link Flag}. */
  readonly flags: number;
  readonly version: Version;
  readonly isStale: boolean;
  /** The remaining TTL, or 0 if there is no expiry. For a stale entry, the time until it is removed. */
  readonly ttlMs: number;
  /** The time since the value was stored; undefined if the entry has no metadata. */
  readonly ageMs: number | undefined;
  readonly plainBytes: number;
  readonly tags: readonly Buffer[];
  /** The time until the absolute expiry, which sliding expiry can't extend; 0 if there is none. */
  readonly lifeMs: number;
  readonly idleMs: number;
  readonly staleMs: number;
  /** Whether the entry was stored with {@link Put.isExempt} and, below, with {@link Put.isCounter}. */
  readonly isExempt?: boolean;
  readonly isCounter?: boolean;
  /** Whether the entry is known not to be a loaded value, so that nothing could restore it. */
  readonly isState?: boolean;
  /**
   * The number by which invalidations refer to the reader's near-cache entry: see `node/near/`. Undefined if
   * the reader may not cache it.
   */
  readonly place?: number | undefined;
  /** Follows `place` in a result that a node's thread passes to its application: see `library/thread/application/validity-table.ts`. */
  readonly stamp?: readonly number[] | undefined;
  /** Present for an unsaved entry, unless it is read for a near cache. */
  readonly times?: WriteTimes | undefined;
}

/** Whether the entry is a cached miss. */
export function isNegative({ flags }: Pick<Found, "flags">): boolean {
  return (flags & Flag.nothing) !== 0;
}

/** Options of {@link find} and {@link nearFind}. */
export const FindFlag = { withNegative: 1, withStale: 2, withoutValue: 4 } as const;

/** Whether the request is the library's `has`, which reads metadata because the entry's schema version matters. */
export function isExistenceCheck(request: Request): boolean {
  return request.code === Code.find && (request.flags & FindFlag.withoutValue) !== 0;
}

/**
 * Returns the entry with all its metadata, or null. Includes stale and negative entries. {@link foundOf}
 * decodes the result.
 */
export const find: Execute<"find"> = (keyspace, { keys, flags }) => {
  const entry = lookUp(keyspace, keys[0]!, flags);
  if (entry === undefined) return null;
  if ((flags & FindFlag.withoutValue) !== 0) return findResultOf(keyspace, entry, -1, noBytes);
  return findResultOf(keyspace, isLarge(entry.flags) ? asSingleEntry(keyspace, keys[0]!, entry) : entry);
};

function lookUp(keyspace: Keyspace, key: Key, flags: number): Entry | undefined {
  const entry = keyspace.find(key);
  if ((flags & beforeLoad) !== 0 && entry?.isStale !== false) keyspace.misses--;
  return entry;
}

/** Packs a large collection into a single entry. Returns just the head if it is too large. */
function asSingleEntry(keyspace: Keyspace, key: Operation["keys"][0], head: Entry): Entry {
  const { type, endsAtMs, version } = head;
  const large = Large.of(keyspace, key, type, spanOf(head.stored));
  if (large.head.sizeBytes > storedBytesMax) return head;
  const value = large.whole().buffer;
  const first = (length: number): Buffer => value.subarray(0, length);
  return new Entry({
    flags: type << 16,
    expiresAtMs: endsAtMs,
    version,
    value,
    valueBytes: value.length,
    first,
  });
}

/**
 * Like {@link find}, for a reader that will keep the result in its near cache. Returns null for stale and
 * negative entries, unless a {@link FindFlag} asks for them. A stale entry may not be cached.
 */
export const nearFind: Execute<"nearFind"> = (keyspace, { keys, numbers, flags }) => {
  const entry = lookUp(keyspace, keys[0]!, flags);
  if (entry === undefined || (isNegative(entry) && (flags & FindFlag.withNegative) === 0)) return null;
  if (entry.isStale) return (flags & FindFlag.withStale) === 0 ? null : findResultOf(keyspace, entry);
  const value = (flags & FindFlag.withoutValue) === 0 ? entry.stored : noBytes;
  return findResultOf(
    keyspace,
    entry,
    keyspace.readers?.register(numbers[At.nearFind.reader]!, keys[0]!),
    value,
  );
};

/** For `place`, see {@link Found}; -1 means that the entry may not be cached. */
export function findResultOf(
  keyspace: Keyspace,
  entry: Entry,
  place = -1,
  value: Uint8Array = entry.stored,
): FindTuple {
  const { extension, endsAtMs, expiresAtMs, writtenAt, isStale } = entry;
  const { storedAtMs, staleMs, idleMs, plainBytes, tags, writtenUs } = extension;
  return findTuple.encode({
    value: spanOf(value),
    flags: ((entry.flags & (givenFlags | Flag.exempt)) | (extension.isLoaded ? 0 : foundState)) >>> 0,
    // A stale entry of a backed cache is saved under the version of its write.
    tokenEpoch: (isStale && extension.writtenTokenEpoch) || keyspace.tokenEpoch,
    lsn: writtenAt,
    isStale: isStale ? 1 : 0,
    ttlMs: isStale && endsAtMs === 0 ? staleMs : ttlMsAt(isStale ? endsAtMs : expiresAtMs, keyspace.nowMs),
    ageMs: storedAtMs === 0 ? -1 : Math.max(Math.floor(keyspace.nowMs) - storedAtMs, 0),
    plainBytes,
    tags: tags.map((tag) => new Span().of(tag)),
    lifeMs: ttlMsAt(idleMs === 0 ? expiresAtMs : extension.endsAtMs, keyspace.nowMs),
    idleMs,
    staleMs,
    place: place >= 0 ? place : undefined,
    stamp: undefined,
    times: place >= 0 || writtenUs === 0 ? undefined : timesTuple.encode(extension),
  });
}

/** A result in the format of {@link find}, for a value that was just loaded. It has neither a version nor an expiry. */
function loadedValueOf(
  value: Span,
  flags: number,
  plainBytes: number,
  isStale: boolean,
  tags: readonly Span[],
): FindTuple {
  return findTuple.encode({
    value,
    flags,
    tokenEpoch: 0,
    lsn: 0,
    isStale: isStale ? 1 : 0,
    ttlMs: 0,
    ageMs: 0,
    plainBytes,
    tags,
    lifeMs: 0,
    idleMs: 0,
    staleMs: 0,
  });
}

/** Decodes the result of {@link find}. The bytes are valid only as long as the result's. */
export function foundOf(result: FindTuple | null): Found | undefined {
  if (result === null) return undefined;
  const fields = findTuple.decode(result);
  const { flags, isExempt, isCounter } = optionsOfFlags(fields.flags);
  const isStale = fields.isStale === 1;
  return {
    value: fields.value.buffer,
    flags,
    isExempt,
    isCounter,
    isState: (fields.flags & foundState) !== 0,
    version: { tokenEpoch: fields.tokenEpoch, lsn: fields.lsn, isStale },
    isStale,
    ttlMs: fields.ttlMs,
    ageMs: fields.ageMs < 0 ? undefined : fields.ageMs,
    plainBytes: fields.plainBytes,
    tags: fields.tags.map(({ buffer }) => buffer),
    lifeMs: fields.lifeMs,
    idleMs: fields.idleMs,
    staleMs: fields.staleMs,
    place: fields.place ?? undefined,
    stamp: fields.stamp ?? undefined,
    times: fields.times && timesTuple.decode(fields.times),
  };
}

/** Adds {@link Found.stamp} to a result that has a `place`, unless `stampOf` returns undefined. */
export function withStamp(
  result: FindTuple,
  stampOf: (place: number) => readonly number[] | undefined,
): FindTuple {
  const fields = findTuple.decode(result);
  const stamp = typeof fields.place === "number" ? stampOf(fields.place) : undefined;
  return stamp === undefined ? result : findTuple.encode({ ...fields, stamp });
}

/** A copy that outlives the result. */
export function copyOfFound(found: Found): Found {
  return { ...found, value: Buffer.from(found.value), tags: found.tags.map((tag) => Buffer.from(tag)) };
}

/**
 * Expires the entry now. It stays as stale if it has a stale period, and is removed otherwise. Returns 1 if
 * it existed, else 0.
 */
export const outdate: Execute<"outdate"> = (keyspace, { keys }) => {
  const entry = keyspace.peek(keys[0]!);
  keyspace.loads.removed(nameOf(keys[0]!));
  if (entry !== undefined) {
    keyspace.outdate(keys[0]!);
    return 1;
  }
  // A cached miss is invisible to `peek`, but would keep answering loads.
  if (((keyspace.peekAny(keys[0]!)?.flags ?? 0) & Flag.nothing) !== 0) keyspace.remove(keys[0]!);
  return 0;
};
