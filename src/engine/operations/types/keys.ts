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
import type { Failure } from "../../results/result.ts";
import { ok } from "../../results/result.ts";
import { inspectTuple, scanTuple } from "../../results/tuples.ts";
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

const noSuchKey: Failure = { failure: "ERR no such key" };

/** Returns the number of keys that existed. A deadline above 0 extends the shared window. */
export const remove: Execute<"delete"> = (keyspace, { keys, numbers }) => {
  const deadlineMs = numbers[At.delete.deadlineMs] ?? 0;
  if (deadlineMs > 0) keyspace.host?.windows?.open(sharedWindowId, deadlineMs + windowGraceMs, []);
  let count = 0;
  for (const key of keys) if (keyspace.delete(key)) count++;
  return count;
};

/** Returns the number of keys that exist. A repeated key counts each time. */
export const exists: Execute<"exists"> = (keyspace, { keys }) => {
  let count = 0;
  for (const key of keys) if (keyspace.lookUp(key)) count++;
  return count;
};

/** An expiry of 0 removes it. Flags: {@link ExpireFlag}. Returns 1 if it was applied, else 0. */
export const expire: Execute<"expire"> = (keyspace, { keys, numbers, flags }) => {
  const entry = keyspace.peek(keys[0]!);
  if (entry === undefined) return 0;
  const expiresAtMs = expiryAt(numbers[At.expire.expiry]!, keyspace.nowMs);
  const before = entry.expiresAtMs;
  if (expiresAtMs === 0 && before === 0) return 0;
  if ((flags & ExpireFlag.ifNone) !== 0 && before !== 0) return 0;
  if ((flags & ExpireFlag.ifAny) !== 0 && before === 0) return 0;
  if ((flags & ExpireFlag.ifLater) !== 0 && (before === 0 || expiresAtMs <= before)) return 0;
  if ((flags & ExpireFlag.ifSooner) !== 0 && before !== 0 && expiresAtMs >= before) return 0;
  keyspace.touch(keys[0]!, expiresAtMs);
  return 1;
};

/**
 * Returns -2 if the key is missing, -1 if it has no expiry, else its TTL in milliseconds or, with
 * {@link asTime}, its expiry time in milliseconds since 1970.
 */
export const expiry: Execute<"expiry"> = (keyspace, { keys, flags }) => {
  const entry = keyspace.peek(keys[0]!);
  if (entry === undefined) return -2;
  if (entry.expiresAtMs === 0) return -1;
  return flags === asTime ? entry.expiresAtMs : ttlMsAt(entry.expiresAtMs, keyspace.nowMs);
};

/** Keys: source, destination. Returns OK. With {@link onlyIfNew}, returns 1, or 0 if the destination exists. */
export const rename: Execute<"rename"> = (keyspace, { keys, flags }) => {
  const [from, to] = keys as [Key, Key];
  const entry = keyspace.peek(from);
  if (entry === undefined) return noSuchKey;
  if (flags === onlyIfNew && keyspace.peek(to) !== undefined) return 0;
  if (!from.buffer.equals(to.buffer)) {
    const moved = entry.copy();
    keyspace.delete(from, true);
    keyspace.setEntry(to, moved);
  }
  return flags === onlyIfNew ? 1 : ok;
};

/** Keys: source, destination. Returns 1 if moved, or 0 if the source is missing or the destination exists. */
export const move: Execute<"move"> = (keyspace, operation) =>
  rename(keyspace, { ...operation, flags: onlyIfNew }) === 1 ? 1 : 0;

/**
 * Keys: source, destination. Returns 1 if copied, or 0 if the source is missing or, without {@link replaces},
 * the destination exists.
 */
export const copy: Execute<"copy"> = (keyspace, { keys, flags }) => {
  const entry = keyspace.peek(keys[0]!);
  if (entry === undefined) return 0;
  if (flags !== replaces && keyspace.peek(keys[1]!) !== undefined) return 0;
  if (!isLarge(entry.flags)) keyspace.setEntry(keys[1]!, entry.copy());
  else {
    const large = Large.of(keyspace, keys[0]!, entry.type, spanOf(entry.stored));
    if (large.head.sizeBytes > storedBytesMax) return tooLarge;
    Large.store(keyspace, keys[1]!, entry.type, large.whole(), entry.endsAtMs);
  }
  return 1;
};

/** MSETNX. Returns 1 if all were set, or 0, setting none, if any key exists. */
export const setAll: Execute<"setAll"> = (keyspace, { keys, values }) => {
  if (keys.some((key) => keyspace.peek(key) !== undefined)) return 0;
  for (const [i, key] of keys.entries()) keyspace.set(key, values[i]!, 0);
  return 1;
};

/** MSET. Returns OK. */
export const setEach: Execute<"setEach"> = (keyspace, { keys, values }) => {
  for (let i = 0; i < keys.length; i++) keyspace.set(keys[i]!, values[i]!, 0);
  return ok;
};

/**
 * Returns the versions that {@link guard} compares: for each key the LSN of the write that stored it (0 if
 * missing), then the token epoch.
 */
export const version: Execute<"version"> = (keyspace, { keys }) => [
  ...keys.map((key) => keyspace.peek(key)?.writtenAt ?? 0),
  keyspace.tokenEpoch,
];

/** Decodes the result of {@link version}. */
export function versionsOf(result: readonly number[]): {
  readonly lsns: readonly number[];
  readonly tokenEpoch: number;
} {
  return { lsns: result.slice(0, -1), tokenEpoch: result.at(-1)! };
}

/** As {@link version}, but it also notices a missing key that is created and deleted again. */
export const watch: Execute<"watch"> = (keyspace, { keys }) => [
  ...keys.map((key) => watchedVersion(keyspace, key)),
  keyspace.tokenEpoch,
];

function watchedVersion(keyspace: Keyspace, key: Key): number {
  return keyspace.peek(key)?.writtenAt ?? keyspace.absent.versionOf(keyspace.hash(key), keyspace.version);
}

/** Undoes the writes made under the batch's slot lock. Returns a {@link Compensated}. */
export const rollback: Execute<"rollback"> = (keyspace, { numbers }) =>
  keyspace.undo === undefined
    ? Compensated.impossible
    : compensate(keyspace, keyspace.undo, numbers[At.rollback.keysPerPage]);

/**
 * Compares each key's version and, optionally, the token epoch, because LSNs restart after a loss of
 * data. Returns 1 if all are unchanged. Otherwise it returns 0, and the rest of the batch is
 * skipped.
 */
export const guard: Execute<"guard"> = (keyspace, { keys, numbers: versions }) => {
  const carried = keyspace.carriedLsns(versions[keys.length] ?? keyspace.tokenEpoch);
  const isSame = (key: Key, i: number): boolean =>
    versions[i]! + carried ===
    (versions[i]! < 0 ? watchedVersion(keyspace, key) : (keyspace.peek(key)?.writtenAt ?? 0));
  return (carried === 0 || keys.length > 0) && keys.every(isSame) ? 1 : 0;
};

/** Returns the size and usage of the entry, or null. */
export const inspect: Execute<"inspect"> = (keyspace, { keys }) => {
  const found = keyspace.store.inspect(keys[0]!.buffer, keyspace.nowMs);
  if (found === undefined) return null;
  const { valueBytes, frequency, recordBytes, type } = found;
  const head = headUnder(keyspace.store, keys[0]!);
  if (head === undefined)
    return inspectTuple.encode({ valueBytes, frequency, memoryBytes: recordBytes, type });
  const membersBytes = head.sizeBytes + fragmentsOf(head) * fragmentBytes;
  // A sorted set stores its members twice: see `engine/keyspace/ranks.ts`.
  const times = type === Type.sortedSet ? 2 : 1;
  const memoryBytes = recordBytes + times * membersBytes;
  return inspectTuple.encode({ valueBytes: head.sizeBytes, frequency, memoryBytes, type });
};

/**
 * Returns the next cursor ({@link cursorEnd} at the end) and the keys without their database prefix. There
 * may be fewer than requested, because the pattern filters them and long keys or patterns end the page early.
 */
export const scan: Execute<"scan"> = (keyspace, { numbers, values, flags }) => {
  const cursor = numbers[At.scan.cursor]!;
  const count = numbers[At.scan.count]!;
  const pattern = values[At.scan.pattern]!.buffer;
  const type = values[At.scan.type]?.buffer[0];
  const database = values[At.scan.database]?.buffer[0] ?? 0;
  if (keyspace.store.sizeOf(database).keys === 0) return scanTuple.encode({ cursor: cursorEnd, keys: [] });
  const states = values[At.scan.states]?.buffer[0];
  const mayHide =
    values.length > At.scan.hidesUnrestorable &&
    keyspace.store.keysWithTag(unrestorableTagBytes)?.length !== 0;
  const isSelected = (stored: Buffer, placed: PlacedEntry): boolean => {
    if (flags === hidesLocks && (placed.flags & Flag.pinned) !== 0 && !isCounter(placed.flags)) return false;
    if (mayHide && isUnrestorable(placed.flags, placed.first(placed.flags & Flag.length))) return false;
    if (states === undefined) return true;
    const entry = keyspace.peekAny(keyOf(stored));
    return entry !== undefined && (stateOf(entry) & states) !== 0;
  };
  // With a time of -Infinity, the store hides no entry.
  const nowMs = states === undefined ? keyspace.nowMs : Number.NEGATIVE_INFINITY;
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
    next = keyspace.store.scan(next, Math.min(count, entriesMax), nowMs, visit, database, prefix);
    if (prefix !== undefined) break;
  }
  return scanTuple.encode({ cursor: next, keys: found });
};

/** Returns the database's entry count, including expired entries not yet removed. */
export const size: Execute<"size"> = (keyspace, { values }) =>
  keyspace.store.count(values[At.size.database]?.buffer[0] ?? 0);
