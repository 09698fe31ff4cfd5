/** Operations on keys, whatever their values, and on a partition as a whole. */

import { globOf, globWork, literalPrefixOf } from "../../../input/glob.ts";
import type { PlacedEntry } from "../../../storage/access.ts";
import { backedDatabase, clientKey, storedKey } from "../../../storage/databases.ts";
import { Flag, isCounter, isLarge, Type, typeOf } from "../../../storage/extension.ts";
import { cursorEnd } from "../../../storage/key-index.ts";
import { type Key, keyOf, type Span, spanOf } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import { expiryAt, ttlMsAt } from "../../keyspace/expiry.ts";
import { fragmentsOf, headUnder } from "../../keyspace/fragments.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { hidesLocks } from "../../keyspace/operation.ts";
import { storedBytesMax, tooLarge } from "../../keyspace/packed.ts";
import { sharedWindowId, windowGraceMs } from "../../keyspace/removal-windows.ts";
import { isUnrestorable, unrestorableTagBytes } from "../../keyspace/reserved-tags.ts";
import { Compensated, compensate } from "../../keyspace/rollback.ts";
import { ok, type Result } from "../../results/result.ts";
import { stateOf } from "./describe.ts";
import { Large } from "./large.ts";
import type { Execute } from "./strings.ts";

/** Conditions of {@link expire}. A key without expiry counts as having an infinite TTL. */
export const ExpireFlag = { ifNone: 1, ifAny: 2, ifLater: 4, ifSooner: 8 } as const;
/**
 * Flags. `onlyIfNew`: {@link rename} only if the destination is missing. `replaces`: {@link copy} overwrites
 * the destination. `asTime`: {@link expiry} returns a timestamp.
 */
export const onlyIfNew = 1;
export const replaces = 1;
export const asTime = 1;

/** Limits the total size of the keys that one operation returns or removes. */
const foundBytesMax = 1024 * 1024;
/** Limits the entries that one operation visits. */
const entriesMax = 1_000;
/**
 * Limits the pages that a scan skips because they hold only fragments or other databases. This many take a
 * few milliseconds.
 */
const fragmentPagesMax = 64;
/** Overhead per fragment: its key, header and index slot. */
const fragmentBytes = 50;
/** The {@link globWork} budget, about a millisecond. */
const workMax = 1_000_000;

const noSuchKey: Result = { failure: "ERR no such key" };

/** Returns the number of keys that existed. A deadline above 0 extends the shared window. */
export const remove: Execute = (space, { keys, numbers }) => {
  const deadlineMs = numbers[At.delete.deadlineMs] ?? 0;
  if (deadlineMs > 0) space.host?.windows?.open(sharedWindowId, deadlineMs + windowGraceMs, []);
  let count = 0;
  for (const key of keys) if (space.delete(key)) count++;
  return count;
};

/** Returns the number of keys that exist. A repeated key counts each time. */
export const exists: Execute = (space, { keys }) => {
  let count = 0;
  for (const key of keys) if (space.lookUp(key)) count++;
  return count;
};

/** An expiry of 0 removes it. Flags: {@link ExpireFlag}. Returns 1 if it was applied, else 0. */
export const expire: Execute = (space, { keys, numbers, flags }) => {
  const entry = space.peek(keys[0]!);
  if (entry === undefined) return 0;
  const expiresAtMs = expiryAt(numbers[At.expire.expiry]!, space.nowMs);
  const before = entry.expiresAtMs;
  if (expiresAtMs === 0 && before === 0) return 0;
  if ((flags & ExpireFlag.ifNone) !== 0 && before !== 0) return 0;
  if ((flags & ExpireFlag.ifAny) !== 0 && before === 0) return 0;
  if ((flags & ExpireFlag.ifLater) !== 0 && (before === 0 || expiresAtMs <= before)) return 0;
  if ((flags & ExpireFlag.ifSooner) !== 0 && before !== 0 && expiresAtMs >= before) return 0;
  space.touch(keys[0]!, expiresAtMs);
  return 1;
};

/**
 * Returns -2 if the key is missing, -1 if it has no expiry, else its TTL in milliseconds or, with
 * {@link asTime}, its expiry time in milliseconds since 1970.
 */
export const expiry: Execute = (space, { keys, flags }) => {
  const entry = space.peek(keys[0]!);
  if (entry === undefined) return -2;
  if (entry.expiresAtMs === 0) return -1;
  return flags === asTime ? entry.expiresAtMs : ttlMsAt(entry.expiresAtMs, space.nowMs);
};

/** Keys: source, destination. Returns OK. With {@link onlyIfNew}, returns 1, or 0 if the destination exists. */
export const rename: Execute = (space, { keys, flags }) => {
  const [from, to] = keys as [Key, Key];
  const entry = space.peek(from);
  if (entry === undefined) return noSuchKey;
  if (flags === onlyIfNew && space.peek(to) !== undefined) return 0;
  if (!from.buffer.equals(to.buffer)) {
    const moved = entry.copy();
    space.delete(from, true);
    space.setEntry(to, moved);
  }
  return flags === onlyIfNew ? 1 : ok;
};

/** Keys: source, destination. Returns 1 if moved, or 0 if the source is missing or the destination exists. */
export const move: Execute = (space, operation) =>
  rename(space, { ...operation, flags: onlyIfNew }) === 1 ? 1 : 0;

/**
 * Keys: source, destination. Returns 1 if copied, or 0 if the source is missing or, without {@link replaces},
 * the destination exists.
 */
export const copy: Execute = (space, { keys, flags }) => {
  const entry = space.peek(keys[0]!);
  if (entry === undefined) return 0;
  if (flags !== replaces && space.peek(keys[1]!) !== undefined) return 0;
  if (!isLarge(entry.flags)) space.setEntry(keys[1]!, entry.copy());
  else {
    const large = Large.of(space, keys[0]!, entry.type, spanOf(entry.stored));
    if (large.head.sizeBytes > storedBytesMax) return tooLarge;
    Large.store(space, keys[1]!, entry.type, large.whole(), entry.endsAtMs);
  }
  return 1;
};

/** MSETNX. Returns 1 if all were set, or 0, setting none, if any key exists. */
export const setAll: Execute = (space, { keys, values }) => {
  if (keys.some((key) => space.peek(key) !== undefined)) return 0;
  for (const [i, key] of keys.entries()) space.set(key, values[i]!, 0);
  return 1;
};

/** MSET. Returns OK. */
export const setEach: Execute = (space, { keys, values }) => {
  for (let i = 0; i < keys.length; i++) space.set(keys[i]!, values[i]!, 0);
  return ok;
};

/**
 * Returns the versions that {@link guard} compares: for each key the LSN of the write that stored it (0 if
 * missing), then the epoch since which no write was lost.
 */
export const version: Execute = (space, { keys }) => [
  ...keys.map((key) => space.peek(key)?.writtenAt ?? 0),
  space.born,
];

/** As {@link version}, but it also notices a missing key that is created and deleted again. */
export const watch: Execute = (space, { keys }) => [
  ...keys.map((key) => watchedVersion(space, key)),
  space.born,
];

function watchedVersion(space: Keyspace, key: Key): number {
  return space.peek(key)?.writtenAt ?? space.absent.versionOf(space.hash(key), space.version);
}

/** Undoes the writes made under the batch's slot lock. Returns a {@link Compensated}. */
export const rollback: Execute = (space, { numbers }) =>
  space.undo === undefined
    ? Compensated.impossible
    : compensate(space, space.undo, numbers[At.rollback.keysPerPage]);

/**
 * Compares each key's version and, optionally, the epoch since which no write was lost, because versions
 * restart after a loss. Returns 1 if all are unchanged. Otherwise it returns 0, and the rest of the batch is
 * skipped.
 */
export const guard: Execute = (space, { keys, numbers: versions }) => {
  const carried = space.carriedLsns(versions[keys.length] ?? space.born);
  const isSame = (key: Key, i: number): boolean =>
    versions[i]! + carried ===
    (versions[i]! < 0 ? watchedVersion(space, key) : (space.peek(key)?.writtenAt ?? 0));
  return (carried === 0 || keys.length > 0) && keys.every(isSame) ? 1 : 0;
};

/**
 * Returns null, or the value's size in bytes, its recent access frequency (0 to 3), the entry's memory in
 * bytes, and its `Type`.
 */
export const inspect: Execute = (space, { keys }) => {
  const found = space.store.inspect(keys[0]!.buffer, space.nowMs);
  if (found === undefined) return null;
  const { valueBytes, frequency, recordBytes, type } = found;
  const head = headUnder(space.store, keys[0]!);
  if (head === undefined) return [valueBytes, frequency, recordBytes, type];
  const membersBytes = head.sizeBytes + fragmentsOf(head) * fragmentBytes;
  // A sorted set stores its members twice: see `engine/keyspace/ranks.ts`.
  const times = type === Type.sortedSet ? 2 : 1;
  return [head.sizeBytes, frequency, recordBytes + times * membersBytes, type];
};

/**
 * Returns the next cursor ({@link cursorEnd} at the end) and the keys without their database prefix. There
 * may be fewer than requested, because the pattern filters them and long keys or patterns end the page early.
 */
export const scan: Execute = (space, { numbers, values, flags }) => {
  const cursor = numbers[At.scan.cursor]!;
  const count = numbers[At.scan.count]!;
  const pattern = values[At.scan.pattern]!.buffer;
  const type = values[At.scan.type]?.buffer[0];
  const database = values[At.scan.database]?.buffer[0] ?? 0;
  if (space.store.sizeOf(database).keys === 0) return [cursorEnd, []];
  const states = values[At.scan.states]?.buffer[0];
  const mayHide =
    values.length > At.scan.hidesUnrestorable && space.store.keysWithTag(unrestorableTagBytes)?.length !== 0;
  const isSelected = (stored: Buffer, placed: PlacedEntry): boolean => {
    if (flags === hidesLocks && (placed.flags & Flag.pinned) !== 0 && !isCounter(placed.flags)) return false;
    if (mayHide && isUnrestorable(placed.flags, placed.first(placed.flags & Flag.length))) return false;
    if (states === undefined) return true;
    const entry = space.peekAny(keyOf(stored));
    return entry !== undefined && (stateOf(entry) & states) !== 0;
  };
  // With a time of -Infinity, the store hides no entry.
  const nowMs = states === undefined ? space.nowMs : Number.NEGATIVE_INFINITY;
  const matches = globOf(pattern);
  const literal = literalPrefixOf(pattern);
  const prefix =
    literal.length === 0 || database === backedDatabase ? undefined : spanOf(storedKey(database, literal));
  const found: Span[] = [];
  let [foundBytes, seenBytes] = [0, 0];
  const visit = (stored: Buffer, placed: PlacedEntry): boolean => {
    const key = clientKey(stored);
    if ((type === undefined || type === typeOf(placed.flags)) && matches(key) && isSelected(stored, placed)) {
      found.push(spanOf(Buffer.from(key)));
      foundBytes += key.length;
    }
    seenBytes += stored.length;
    return foundBytes < foundBytesMax && globWork(pattern, seenBytes) < workMax;
  };
  let next = cursor;
  for (let page = 0; page < fragmentPagesMax && next < cursorEnd && seenBytes === 0; page++) {
    next = space.store.scan(next, Math.min(count, entriesMax), nowMs, visit, database, prefix);
    if (prefix !== undefined) break;
  }
  return [next, found];
};

/** Returns the database's entry count, including expired entries not yet removed. */
export const size: Execute = (space, { values }) =>
  space.store.count(values[At.size.database]?.buffer[0] ?? 0);
