/**
 * The operations of backed caches: see `docs/contributing/internals/backed-caches.md`. An entry is *unsaved* while it has
 * `Flag.unsaved`. Its extension has the version of its last write, which stays the same when the entry is marked as saved.
 */
import type { Listing, UnsavedList } from "../../storage/backed/unsaved-index.ts";
import { backedNameOf } from "../../storage/databases.ts";
import { Flag, givenFlags, noExtension } from "../../storage/extension.ts";
import { smallIntegerAt } from "../../storage/integer.ts";
import { type Key, keyOf, type Span, spanOf } from "../../storage/span.ts";
import { At } from "../arguments/fields.ts";
import { type Entry, flaggedBytes } from "../keyspace/entry.ts";
import { expiryAt } from "../keyspace/expiry.ts";
import { nameOf } from "../keyspace/key-name.ts";
import type { Keyspace } from "../keyspace/keyspace.ts";
import { type AtomicBatch, atomicBatchOf, Code, type Operation, operation } from "../keyspace/operation.ts";
import { unrestorableTagBytes } from "../keyspace/reserved-tags.ts";
import type { Result } from "../results/result.ts";
import { inTurn } from "./turns.ts";
import {
  copyOfFound,
  type Found,
  foundOf,
  isNegative,
  PutFlag,
  type PutResult,
  resultOf,
  type Version,
} from "./types/entries.ts";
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

/** The fifth number in the result of {@link putUnsaved}. {@link Found.times} come seventh. */
export const PutNotice = {
  none: 0,
  /** The cluster may lose the entry soon, so the writer must save it before it acknowledges the write. */
  saveNow: 1,
  /** Nothing was stored, because unsaved entries have filled their share of memory. */
  full: 2,
  /** The share is half full, so the writer shouldn't wait for its `delay`. */
  filling: 3,
} as const;

function storeUnsaved(
  keyspace: Keyspace,
  key: Key,
  before: Entry | undefined,
  value: Buffer,
  flags = 0,
  plainBytes = 0,
  afterUs = 0,
): Result[] {
  const listing = listOf(keyspace, key)?.listings.get(key.latin1);
  const grows = listing === undefined || value.length > before!.storedBytes;
  if (grows && keyspace.host?.hasUnsavedRoom?.(keyspace.partition, value.length) === false)
    return [0, 0, 0, 0, PutNotice.full];
  const extension = {
    ...noExtension,
    storedAtMs: listing?.sinceMs ?? Math.floor(keyspace.nowMs),
    writtenTokenEpoch: keyspace.tokenEpoch,
    writtenAt: keyspace.version,
    writtenUs: keyspace.host?.nextWriteUs?.(afterUs) ?? 0,
    deletedUs: listing === undefined ? 0 : before!.extension[isNegative(before!) ? "writtenUs" : "deletedUs"],
    plainBytes,
    tags: [unrestorableTagBytes],
    isLoaded: true,
  };
  keyspace.setFlagged(key, flaggedBytes((flags & givenFlags) | Flag.unsaved, extension, value), 0);
  return [
    1,
    keyspace.tokenEpoch,
    keyspace.version,
    0,
    noticeOf(keyspace),
    0,
    [extension.writtenUs, extension.deletedUs],
  ];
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
export function unsavedPutResultOf(result: Result): UnsavedPutResult {
  type Fields = readonly [number, number, number, number?, number?, number?, Found["times"]?];
  const [stored, tokenEpoch, lsn, isContended, notice, sum, times] = result as Fields;
  return { stored: stored === 1, tokenEpoch, lsn, isContended: isContended === 1, notice, sum, times };
}

const put: Execute = (keyspace, { keys, values, numbers, flags }) => {
  const plainBytes = numbers[At.putUnsaved.plainBytes]!;
  const entryFlags = numbers[At.putUnsaved.entryFlags]!;
  const tokenEpoch = numbers[At.putUnsaved.tokenEpoch]!;
  const lsn = numbers[At.putUnsaved.lsn]!;
  const before = keyspace.peekAny(keys[0]!);
  const isUnchanged =
    before?.isStale === false && before.writtenAt === lsn + keyspace.carriedLsns(tokenEpoch);
  if ((flags & PutFlag.ifVersion) !== 0 && !isUnchanged) return [0, 0, 0];
  if ((flags & PutFlag.ifAbsent) !== 0 && before !== undefined && !isNegative(before)) return [0, 0, 0];
  const { buffer: value } = values[At.putUnsaved.value]!;
  return storeUnsaved(
    keyspace,
    keys[0]!,
    before,
    value,
    entryFlags,
    plainBytes,
    numbers[At.putUnsaved.expiry],
  );
};

const conditionalPut = inTurn(put);

/** Like `putInTurn`, for `Put.isUnsaved`. Without a version as its condition, it ignores turns. */
export const putUnsaved: Execute = (keyspace, request) =>
  ((request.flags & PutFlag.ifVersion) === 0 ? put : conditionalPut)(keyspace, request);

/**
 * Adds `delta` to a loaded entry that has decimal digits or no value. The result is that of {@link putUnsaved}, with the sum as its
 * sixth number. In any other case, and while updates take turns, it stores nothing, and the caller uses an update.
 */
export const addUnsaved: Execute = (keyspace, { keys, numbers }) => {
  const key = keys[0]!;
  const before = keyspace.find(key);
  const hasTurn = !keyspace.turns.isEmpty && keyspace.turns.holderOf(nameOf(key)) !== 0;
  if (before === undefined || before.isStale || before.isOpaque || hasTurn) return [0, 0, 0];
  const { stored } = before;
  const sum =
    (isNegative(before) ? 0 : smallIntegerAt(stored, 0, stored.length)) + numbers[At.addUnsaved.delta]!;
  if (!Number.isSafeInteger(sum)) return [0, 0, 0];
  const result = storeUnsaved(keyspace, key, before, Buffer.from(`${sum}`));
  result[5] = sum;
  return result;
};

/** A position among a partition's unsaved entries. A pass covers those that were unsaved at its first page. */
export interface ClaimCursor {
  readonly partition: number;
  /** The other numbers are valid only in this ownership epoch. With another one, the pass starts over. */
  readonly ownershipEpoch: number;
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
  /** Includes the entries that others have claimed, because those may never finish. */
  readonly isForced?: boolean;
  /** Excludes the entries that have failed, or have become unsaved after this write time. Needs feature level 10. */
  readonly untilUs?: number | undefined;
}

export function claimOf(name: Buffer, cursor: ClaimCursor, count: number, terms: ClaimTerms): AtomicBatch {
  const { ownershipEpoch, after, upTo } = cursor;
  const { isForced, untilUs } = terms;
  const fields = { flags: isForced ? 1 : 0, ownershipEpoch, after, upTo, count, name, untilUs };
  return atomicBatchOf([operation(Code.claimUnsaved, [], fields)], cursor.partition);
}

/** It has no key, so its reply waits until all writes of the partition are committed. */
export const claimUnsaved: Execute = (keyspace, { numbers, values, flags }) => {
  const { unsaved } = keyspace.store;
  const ownershipEpoch = numbers[At.claimUnsaved.ownershipEpoch]!;
  const after = numbers[At.claimUnsaved.after]!;
  const upTo = numbers[At.claimUnsaved.upTo]!;
  const count = numbers[At.claimUnsaved.count]!;
  const untilUs = numbers[At.claimUnsaved.untilUs];
  const [from, to] = ownershipEpoch === keyspace.ownershipEpoch ? [after, upTo] : [0, unsaved.lastOrder];
  const list = unsaved.lists.get(values[At.claimUnsaved.name]!.latin1);
  const entries: Result[] = [];
  let [sizeBytes, skipped, next] = [0, 0, 0];
  for (const [name, listing] of list?.listings ?? []) {
    if (listing.order <= from) continue;
    if (listing.order > to) break;
    const hasFailed = list!.errors.has(name);
    if (untilUs !== undefined && (hasFailed || listing.firstUs > untilUs)) continue;
    if (flags === 0 && isClaimed(listing, keyspace.nowMs)) {
      skipped += Number(!hasFailed);
      continue;
    }
    listing.claimedAtMs = Math.floor(keyspace.nowMs);
    listing.claimedUntilMs = keyspace.nowMs + claimMs;
    const key = keyOf(Buffer.from(name, "latin1"));
    const entry = keyspace.peekAny(key)!;
    entries.push([
      spanOf(key.buffer),
      entry.extension.writtenTokenEpoch,
      Number(hasFailed),
      resultOf(keyspace, entry),
      listing.firstUs,
    ]);
    sizeBytes += key.length + entry.storedBytes;
    if (entries.length < count && sizeBytes < pageBytesMax) continue;
    next = listing.order;
    break;
  }
  return [keyspace.ownershipEpoch, next, to, skipped, entries];
};

/** The second condition ends a claim if the clock has been set back. */
function isClaimed({ claimedAtMs, claimedUntilMs }: Listing, nowMs: number): boolean {
  return nowMs < claimedUntilMs && nowMs >= claimedAtMs;
}

/** Decodes and copies the result of {@link claimOf}. */
export function claimedPageOf(results: Result, partition: number): ClaimedPage {
  type Claimed = readonly [Span, number, number, Result, number?];
  const [[ownershipEpoch, after, upTo, skipped, all]] = results as [
    [number, number, number, number, Claimed[]],
  ];
  const entries = all.map(([key, tokenEpoch, hasFailed, result, firstUs = 0]) => {
    const found = copyOfFound(foundOf(result)!);
    const write = { ...found, version: { tokenEpoch, lsn: found.version.lsn } };
    return { key: Buffer.from(key.buffer), partition, write, hasFailed: hasFailed === 1, firstUs };
  });
  const next = after === 0 ? undefined : { partition, ownershipEpoch, after, upTo };
  return { entries, next, hasSkipped: skipped > 0 };
}

/** `expiry` is that of the saved entry. */
export function markSavedOf(key: Uint8Array, { tokenEpoch, lsn }: Version, expiry: number): Operation {
  return operation(Code.markSaved, [key], { tokenEpoch, lsn, expiry });
}

/** Returns 1 if the entry was unsaved and had that version. */
export const markSaved: Execute = (keyspace, { keys, numbers }) => {
  const key = keys[0]!;
  const tokenEpoch = numbers[At.markSaved.tokenEpoch]!;
  const lsn = numbers[At.markSaved.lsn]!;
  const expiry = numbers[At.markSaved.expiry]!;
  const entry = keyspace.peekAny(key);
  if (!isUnsaved(entry)) return 0;
  const { extension, flags, stored, isStale } = entry;
  if (extension.writtenTokenEpoch !== tokenEpoch || extension.writtenAt !== lsn) {
    listOf(keyspace, key)!.savedEarlier(key.latin1);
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

export function markFailedOf(key: Uint8Array, message: string): Operation {
  return operation(Code.markFailed, [key], { message: Buffer.from(message) });
}

/** Records why an entry could not be saved, for the status. */
export const markFailed: Execute = (keyspace, { keys, values }) => {
  const [list, name] = [listOf(keyspace, keys[0]!), keys[0]!.latin1];
  if (list?.listings.has(name) !== true) return 0;
  list.errors.delete(name);
  list.errors.set(name, {
    message: values[At.markFailed.message]!.buffer.toString(),
    atMs: Math.floor(keyspace.nowMs),
  });
  return 1;
};

/** Removes the entry and voids its load, unless it is unsaved. Returns 0 in that case. */
export const forgetSaved: Execute = (keyspace, { keys }) => {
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
