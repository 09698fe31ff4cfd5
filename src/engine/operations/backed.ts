/**
 * The operations of backed caches: see `docs/contributing/internals/backed-caches.md`. At its owner, a key is in one of
 * these states:
 *
 * - **missing:** the database has the key's latest write. A load stores a saved entry.
 * - **saved:** the entry equals the database's row, and may be evicted or expire. {@link forgetSaved} removes it.
 * - **unsaved:** the database may not have the entry's last write. {@link putUnsaved} and {@link addUnsaved} lead here from
 *   any state, and only {@link markSaved} with the version of the last write leads out. The entry has `Flag.unsaved`, has no
 *   expiry, and has exactly one `Listing` in its cache's `UnsavedList`.
 *
 * An unsaved entry may also be *claimed* by a process that is saving it, have *failed* its last save, or be *stale*
 * because it predates the partition's data epoch. Claims and failures exist only in the owner's memory, and only steer
 * which process saves the entry, and when.
 */

import { invariant } from "../../base/invariant.ts";
import type { Listing, UnsavedList } from "../../storage/backed/unsaved-index.ts";
import { backedNameOf } from "../../storage/databases.ts";
import { type Extension, Flag, givenFlags, noExtension, Origin } from "../../storage/extension.ts";
import { smallIntegerAt } from "../../storage/integer.ts";
import { type Key, keyOf, spanOf } from "../../storage/span.ts";
import { At } from "../arguments/fields.ts";
import { type Entry, flaggedBytes } from "../keyspace/entry.ts";
import { expiryAt } from "../keyspace/expiry.ts";
import { nameOf } from "../keyspace/key-name.ts";
import type { Keyspace } from "../keyspace/keyspace.ts";
import type { OperationOf, ResultOf } from "../keyspace/operation.ts";
import { type AtomicBatch, atomicBatchOf, Code, type Operation, operation } from "../keyspace/operation.ts";
import { unrestorableTagBytes } from "../keyspace/reserved-tags.ts";
import { noTicket } from "../keyspace/turns.ts";
import type { ClaimedTuple, ClaimTuple, PutTuple } from "../results/tuples.ts";
import { claimedTuple, claimTuple, putTuple, timesTuple } from "../results/tuples.ts";
import { inTurn } from "./turns.ts";
import {
  copyOfFound,
  type Found,
  findResultOf,
  foundOf,
  isNegative,
  PutFlag,
  type PutResult,
  type Version,
} from "./types/entries.ts";
import { notStored } from "./types/load-completion.ts";
import type { Execute } from "./types/strings.ts";

/** Background saves skip an entry for this long after it was claimed. That is also the pause after a failed save. */
const claimMs = 5_000;
/** A page takes no further entries beyond this size. */
const pageBytesMax = 256 * 1024;
const backedCodes: readonly number[] = [Code.putUnsaved, Code.addUnsaved, Code.markSaved, Code.forgetSaved];

/** Whether a write may change an entry of a backed cache. A load's `put` is void once the key has been written. */
export function mayWriteBacked({ code, flags }: Operation): boolean {
  return backedCodes.includes(code) || (code === Code.put && (flags & PutFlag.ofToken) !== 0);
}

/** What the owner tells the writer of an unsaved entry. */
export const PutNotice = {
  none: 0,
  /** The cluster may lose the entry soon, so the writer must save it before it acknowledges the write. */
  saveNow: 1,
  /** Nothing was stored, because unsaved entries have filled their share of memory. */
  full: 2,
  /** The share is half full, so the writer shouldn't wait for its `delay`. */
  filling: 3,
} as const;

interface UnsavedValue {
  readonly value: Buffer;
  readonly flags?: number;
  readonly plainBytes?: number;
  /** The write time must exceed this one. */
  readonly afterUs?: number;
  /** For the result of {@link addUnsaved}. */
  readonly sum?: number;
}

/** `before` is the key's present entry. */
function storeUnsaved(
  keyspace: Keyspace,
  key: Key,
  before: Entry | undefined,
  { value, flags = 0, plainBytes = 0, afterUs = 0, sum }: UnsavedValue,
): PutTuple {
  const { host, tokenEpoch, version: lsn } = keyspace;
  const listing = listOf(keyspace, key)?.listings.get(key.latin1);
  const replaced = isUnsaved(before) ? before : undefined;
  invariant(
    (listing === undefined) === (replaced === undefined),
    "the list of unsaved entries disagrees with an entry",
  );
  const grows = replaced === undefined || value.length > replaced.storedBytes;
  if (grows && host?.hasUnsavedRoom?.(keyspace.partition, value.length) === false)
    return putTuple.encode({
      isStored: 0,
      tokenEpoch: 0,
      lsn: 0,
      isContended: 0,
      notice: PutNotice.full,
      sum,
    });
  const writtenUs = host?.nextWriteUs?.(afterUs) ?? 0;
  const { firstUs, origin } = host?.recordsOrigins?.() === true ? originOf(before, writtenUs) : noExtension;
  const extension = {
    ...noExtension,
    storedAtMs: listing?.sinceMs ?? Math.floor(keyspace.nowMs),
    // These two stay the same when the entry is marked as saved, so a save doesn't conflict with an update.
    writtenTokenEpoch: tokenEpoch,
    writtenAt: lsn,
    writtenUs,
    deletedUs: replaced?.extension[isNegative(replaced) ? "writtenUs" : "deletedUs"] ?? 0,
    firstUs,
    origin,
    plainBytes,
    tags: [unrestorableTagBytes],
    isLoaded: true,
  };
  keyspace.setFlagged(key, flaggedBytes((flags & givenFlags) | Flag.unsaved, extension, value), 0);
  const [notice, times] = [noticeOf(keyspace), timesTuple.encode(extension)];
  return putTuple.encode({ isStored: 1, tokenEpoch, lsn, isContended: 0, notice, sum: sum ?? 0, times });
}

/** Further writes keep the origin, except from a stale entry: the database may have taken later writes than that one. */
function originOf(before: Entry | undefined, writtenUs: number): Pick<Extension, "firstUs" | "origin"> {
  if (before === undefined || before.isStale) return { firstUs: writtenUs, origin: Origin.unknown };
  if ((before.flags & Flag.unsaved) === 0)
    return { firstUs: writtenUs, origin: isNegative(before) ? Origin.absence : Origin.value };
  const { firstUs, origin } = before.extension;
  return { firstUs: firstUs || writtenUs, origin };
}

function noticeOf({ host }: Keyspace): number {
  if (host?.mayLoseEntries?.() === true) return PutNotice.saveNow;
  return host?.isUnsavedFilling?.() === true ? PutNotice.filling : PutNotice.none;
}

export interface UnsavedPutResult extends PutResult {
  readonly notice: number | undefined;
  /** Only from {@link addUnsaved}. */
  readonly sum: number | undefined;
  readonly times: Found["times"];
}

/** Decodes the result of {@link putUnsaved} and {@link addUnsaved}. */
export function unsavedPutResultOf(result: PutTuple): UnsavedPutResult {
  const { isStored, tokenEpoch, lsn, isContended, notice, sum, times } = putTuple.decode(result);
  return {
    stored: isStored === 1,
    tokenEpoch,
    lsn,
    isContended: isContended === 1,
    notice,
    sum,
    times: times && timesTuple.decode(times),
  };
}

const put: Execute<"put"> = (keyspace, { keys, values, numbers, flags }) => {
  const before = keyspace.peekAny(keys[0]!);
  const expectedLsn = numbers[At.putUnsaved.lsn]! + keyspace.carriedLsns(numbers[At.putUnsaved.tokenEpoch]!);
  const isUnchanged = before?.isStale === false && before.writtenAt === expectedLsn;
  if ((flags & PutFlag.ifVersion) !== 0 && !isUnchanged) return notStored;
  if ((flags & PutFlag.ifAbsent) !== 0 && before !== undefined && !isNegative(before)) return notStored;
  // From feature level 11 on.
  if ((flags & PutFlag.ifPresent) !== 0 && (before?.isStale !== false || isNegative(before)))
    return notStored;
  return storeUnsaved(keyspace, keys[0]!, before, {
    value: values[At.putUnsaved.value]!.buffer,
    flags: numbers[At.putUnsaved.entryFlags]!,
    plainBytes: numbers[At.putUnsaved.plainBytes]!,
    afterUs: numbers[At.putUnsaved.expiry]!,
  });
};

const conditionalPut = inTurn(put);

/** Like `putInTurn`, for `Put.isUnsaved`. A write that doesn't compare a version ignores turns. */
export const putUnsaved: Execute<"putUnsaved"> = (keyspace, request) =>
  ((request.flags & PutFlag.ifVersion) === 0 ? put : conditionalPut)(keyspace, request);

/**
 * Adds `delta` to a loaded entry that has decimal digits. For any other entry, for a sum that is too large, and while
 * updates take turns at the key, it stores nothing, and the caller falls back to an update.
 */
export const addUnsaved: Execute<"addUnsaved"> = (keyspace, { keys, numbers }) => {
  const key = keys[0]!;
  const before = keyspace.find(key);
  const hasTurn = !keyspace.turns.isEmpty && keyspace.turns.holderOf(nameOf(key)) !== noTicket;
  if (before === undefined || before.isStale || before.isOpaque || hasTurn) return notStored;
  const { stored } = before;
  const sum = smallIntegerAt(stored, 0, stored.length) + numbers[At.addUnsaved.delta]!;
  if (!Number.isSafeInteger(sum) || Math.abs(sum) > (numbers[At.addUnsaved.sumMax] ?? Infinity))
    return notStored;
  return storeUnsaved(keyspace, key, before, { value: Buffer.from(`${sum}`), sum });
};

/** A position among a partition's unsaved entries. A pass covers the entries that were unsaved when it read its first page. */
export interface ClaimCursor {
  readonly partition: number;
  /** The other numbers are valid only in this ownership epoch. With another one, the pass starts over. */
  readonly ownershipEpoch: number;
  /** The pass has yet to claim the entries whose `Listing.order` is above `after`, and at most `upTo`. */
  readonly after: number;
  readonly upTo: number;
}

export type UnsavedWrite = Pick<Found, "value" | "flags" | "plainBytes" | "version" | "times">;

export interface ClaimedEntry {
  /** As stored. */
  readonly key: Buffer;
  readonly partition: number;
  readonly write: UnsavedWrite;
  readonly hasFailed: boolean;
  /** See `Listing.firstUs`. */
  readonly firstUs: number;
}

export interface ClaimedPage {
  readonly entries: readonly ClaimedEntry[];
  /** Undefined after the last page. */
  readonly next: ClaimCursor | undefined;
  /** Another process is saving some entries, which may have been written again since. */
  readonly hasSkipped: boolean;
}

export interface ClaimTerms {
  /** Includes the entries that other processes have claimed, because those processes may never finish. */
  readonly isForced?: boolean;
  /** Excludes the entries that have failed, or have become unsaved after this write time. */
  readonly untilUs?: number | undefined;
}

/** The operation has no key, so a batch around it names the partition. */
type ClaimResults = readonly [ResultOf<"claimUnsaved">];

export function claimOf(
  name: Buffer,
  cursor: ClaimCursor,
  count: number,
  terms: ClaimTerms,
): AtomicBatch<ClaimResults> {
  const { ownershipEpoch, after, upTo } = cursor;
  const { isForced, untilUs } = terms;
  const fields = { flags: isForced ? 1 : 0, ownershipEpoch, after, upTo, count, name, untilUs };
  return atomicBatchOf([operation(Code.claimUnsaved, [], fields)], cursor.partition);
}

/** Returns a page of unsaved entries, and claims them. The reply waits until all writes of the partition are committed. */
export const claimUnsaved: Execute<"claimUnsaved"> = (keyspace, { numbers, values, flags }) => {
  const { unsaved } = keyspace.store;
  const ownershipEpoch = numbers[At.claimUnsaved.ownershipEpoch]!;
  const after = numbers[At.claimUnsaved.after]!;
  const upTo = numbers[At.claimUnsaved.upTo]!;
  const count = numbers[At.claimUnsaved.count]!;
  const untilUs = numbers[At.claimUnsaved.untilUs];
  const isForced = flags !== 0;
  const [from, to] = ownershipEpoch === keyspace.ownershipEpoch ? [after, upTo] : [0, unsaved.lastOrder];
  const list = unsaved.lists.get(values[At.claimUnsaved.name]!.latin1);
  const entries: ClaimedTuple[] = [];
  let [sizeBytes, skipped, next] = [0, 0, 0];
  for (const [name, listing] of list?.listings ?? []) {
    if (listing.order <= from) continue;
    if (listing.order > to) break;
    const hasFailed = list!.errors.has(name);
    if (untilUs !== undefined && (hasFailed || listing.firstUs > untilUs)) continue;
    if (!isForced && isClaimed(listing, keyspace.nowMs)) {
      skipped += Number(!hasFailed);
      continue;
    }
    listing.claimedAtMs = Math.floor(keyspace.nowMs);
    listing.claimedUntilMs = keyspace.nowMs + claimMs;
    const key = keyOf(Buffer.from(name, "latin1"));
    const entry = keyspace.peekAny(key);
    invariant(isUnsaved(entry), "the list of unsaved entries names a key that isn't unsaved");
    entries.push(
      claimedTuple.encode({
        key: spanOf(key.buffer),
        tokenEpoch: entry.extension.writtenTokenEpoch,
        hasFailed: Number(hasFailed),
        found: findResultOf(keyspace, entry),
        firstUs: listing.firstUs,
      }),
    );
    sizeBytes += key.length + entry.storedBytes;
    if (entries.length < count && sizeBytes < pageBytesMax) continue;
    next = listing.order;
    break;
  }
  return claimTuple.encode({
    ownershipEpoch: keyspace.ownershipEpoch,
    after: next,
    upTo: to,
    skipped,
    entries,
  });
};

/** The second condition ends a claim if the clock has been set back. */
function isClaimed({ claimedAtMs, claimedUntilMs }: Listing, nowMs: number): boolean {
  return nowMs < claimedUntilMs && nowMs >= claimedAtMs;
}

/** Decodes and copies the result of {@link claimUnsaved}. */
export function claimedPageOf(result: ClaimTuple, partition: number): ClaimedPage {
  const { ownershipEpoch, after, upTo, skipped, entries: claimed } = claimTuple.decode(result);
  const entries = claimed.map((one) => {
    const { key, tokenEpoch, hasFailed, found: entry, firstUs } = claimedTuple.decode(one);
    const found = copyOfFound(foundOf(entry)!);
    const write = { ...found, version: { tokenEpoch, lsn: found.version.lsn } };
    return { key: Buffer.from(key.buffer), partition, write, hasFailed: hasFailed === 1, firstUs };
  });
  const next = after === 0 ? undefined : { partition, ownershipEpoch, after, upTo };
  return { entries, next, hasSkipped: skipped > 0 };
}

/** `expiry` applies to the entry once it is saved. */
export function markSavedOf(
  key: Uint8Array,
  { tokenEpoch, lsn }: Version,
  expiry: number,
): OperationOf<"markSaved"> {
  return operation(Code.markSaved, [key], { tokenEpoch, lsn, expiry });
}

/** Returns 1 if the entry is now saved. If the key has been written again, it stays unsaved. */
export const markSaved: Execute<"markSaved"> = (keyspace, { keys, numbers }) => {
  const key = keys[0]!;
  const tokenEpoch = numbers[At.markSaved.tokenEpoch]!;
  const lsn = numbers[At.markSaved.lsn]!;
  const expiry = numbers[At.markSaved.expiry]!;
  const entry = keyspace.peekAny(key);
  if (!isUnsaved(entry)) return 0;
  const { extension, flags, stored, isStale } = entry;
  if (extension.writtenTokenEpoch !== tokenEpoch || extension.writtenAt !== lsn) {
    const list = listOf(keyspace, key);
    invariant(list !== undefined, "an unsaved entry is in no list");
    list.savedEarlier(key.latin1);
    return 0;
  }
  keyspace.keepsValues = true;
  // The database may have a newer value than an entry from a disk.
  if (isStale) keyspace.delete(key);
  else
    keyspace.setFlagged(
      key,
      flaggedBytes(flags & ~Flag.unsaved, { ...extension, writtenUs: 0 }, stored),
      expiryAt(expiry, keyspace.nowMs),
    );
  return 1;
};

export function markFailedOf(key: Uint8Array, message: string): OperationOf<"markFailed"> {
  return operation(Code.markFailed, [key], { message: Buffer.from(message) });
}

/** Records why an entry could not be saved, for the status. */
export const markFailed: Execute<"markFailed"> = (keyspace, { keys, values }) => {
  const [list, name] = [listOf(keyspace, keys[0]!), keys[0]!.latin1];
  if (list?.listings.has(name) !== true) return 0;
  list.errors.delete(name);
  list.errors.set(name, {
    message: values[At.markFailed.message]!.buffer.toString(),
    atMs: Math.floor(keyspace.nowMs),
  });
  return 1;
};

/** Removes the entry and voids its load, and returns 1. An unsaved entry stays, and the result is 0. */
export const forgetSaved: Execute<"forgetSaved"> = (keyspace, { keys }) => {
  if (isUnsaved(keyspace.peekAny(keys[0]!))) return 0;
  keyspace.delete(keys[0]!);
  return 1;
};

function isUnsaved(entry: Entry | undefined): entry is Entry {
  return entry !== undefined && (entry.flags & Flag.unsaved) !== 0;
}

function listOf({ store }: Keyspace, key: Key): UnsavedList | undefined {
  return store.unsaved.lists.get(backedNameOf(key.buffer).toString("latin1"));
}
