/** Operations on keys, whatever their values, and on a partition as a whole. */

import { mutants } from "../../../base/mutants.ts";
import { clientKey } from "../../../storage/databases.ts";
import { isLarge, Type, tagBytesMax, typeOf } from "../../../storage/extension.ts";
import { Invalidation } from "../../../storage/invalidations.ts";
import { cursorEnd } from "../../../storage/key-index.ts";
import { type Key, keyOf, type Span, spanOf } from "../../../storage/span.ts";
import { expiryAt, ttlMsAt } from "../../keyspace/expiry.ts";
import { fragmentsOf, headUnder } from "../../keyspace/fragments.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { storedBytesMax, tooLarge } from "../../keyspace/packed.ts";
import { ok, type Result } from "../../keyspace/result.ts";
import { Compensated, compensate } from "../../keyspace/rollback.ts";
import { stateOf } from "./describe.ts";
import { globOf, globWork } from "./glob.ts";
import { Large } from "./large.ts";
import type { Execute } from "./strings.ts";

/** Conditions of {@link expire}. No expiry counts as one that never comes. */
export const ExpireFlag = { ifNone: 1, ifAny: 2, ifLater: 4, ifSooner: 8 } as const;
/** Of {@link rename} and {@link copy}: only if there is none at the second key, and: in place of what is there. Of {@link expiry}: as a time. */
export const onlyIfNew = 1;
export const replaces = 1;
export const asTime = 1;

/** Of keys that one operation finds or removes. */
const foundBytesMax = 1024 * 1024;
/** Entries that one operation looks at. */
const entriesMax = 1_000;
const randomPageEntries = 64;
const randomPagesMax = 16;
/** Pages of a scan that nothing but fragments or other databases are on; with those it takes a few milliseconds. */
const fragmentPagesMax = 64;
/** What a fragment takes beside its members: its key, its header and its place in the index. */
const fragmentBytes = 50;
/** Of {@link globWork}: about a millisecond. */
const workMax = 1_000_000;

const noSuchKey: Result = { failure: "ERR no such key" };

/** How many of the keys there were. */
export const remove: Execute = (space, { keys }) => {
  let count = 0;
  for (const key of keys) if (space.delete(key)) count++;
  return count;
};

/** How many of the keys there are; one that is named twice counts twice. */
export const exists: Execute = (space, { keys }) => {
  let count = 0;
  for (const key of keys) if (space.lookUp(key)) count++;
  return count;
};

/** Number: expiry, 0: none any more, see `cache/keyspace/expiry.ts`; {@link ExpireFlag}s. 1 if it was given, else 0. */
export const expire: Execute = (space, { keys, numbers, flags }) => {
  if (mutants.touchRevives) revive(space, keys[0]!);
  const entry = space.peek(keys[0]!);
  if (entry === undefined) return 0;
  const expiresAtMs = expiryAt(numbers[0]!, space.nowMs);
  const before = entry.expiresAtMs;
  if (expiresAtMs === 0 && before === 0) return 0;
  if ((flags & ExpireFlag.ifNone) !== 0 && before !== 0) return 0;
  if ((flags & ExpireFlag.ifAny) !== 0 && before === 0) return 0;
  if ((flags & ExpireFlag.ifLater) !== 0 && (before === 0 || expiresAtMs <= before)) return 0;
  if ((flags & ExpireFlag.ifSooner) !== 0 && before !== 0 && expiresAtMs >= before) return 0;
  space.touch(keys[0]!, expiresAtMs);
  return 1;
};

/** Only if that bug is planted. */
function revive(space: Keyspace, key: Key): void {
  const { access } = space.store;
  const ref = access.refOf(space.hash(key), key);
  if (ref !== 0) space.retime(key, access.expiresAtMs(ref));
}

/**
 * -2 if there is no entry, -1 if it doesn't expire, else how many milliseconds it lives yet; {@link asTime}: when that ends,
 * milliseconds since 1970.
 */
export const expiry: Execute = (space, { keys, flags }) => {
  const entry = space.peek(keys[0]!);
  if (entry === undefined) return -2;
  if (entry.expiresAtMs === 0) return -1;
  return flags === asTime ? entry.expiresAtMs : ttlMsAt(entry.expiresAtMs, space.nowMs);
};

/** Keys: from, to. OK; with {@link onlyIfNew} 1, or 0 if there is one at `to`. */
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

/** Keys: from, to. 1 if it was moved; 0 if there was nothing, or something at `to`. */
export const move: Execute = (space, operation) =>
  rename(space, { ...operation, flags: onlyIfNew }) === 1 ? 1 : 0;

/** Keys: from, to. 1 if it was copied; 0 if there was nothing, or, without {@link replaces}, something at `to`. */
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

/** A value for each key. 1 if all were set, 0 if one of the keys was there and so none was. */
export const setAll: Execute = (space, { keys, values }) => {
  if (keys.some((key) => space.peek(key) !== undefined)) return 0;
  for (const [i, key] of keys.entries()) space.set(key, values[i]!, 0);
  return 1;
};

/** A value for each key, whatever there was. OK. */
export const setEach: Execute = (space, { keys, values }) => {
  for (let i = 0; i < keys.length; i++) space.set(keys[i]!, values[i]!, 0);
  return ok;
};

/** What {@link guard} compares: of each key the number of the write that stored its entry, 0 if there is none; and since when nothing was lost. */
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

/** Undoes the writes under the run's slot lock. From feature level 4, a number gives the keys per page. Results in a {@link Compensated}. */
export const rollback: Execute = (space, { numbers }) =>
  space.undo === undefined ? Compensated.impossible : compensate(space, space.undo, numbers[0]);

/**
 * Numbers: the version of each key; and, if there is one more, since when nothing was lost: after a loss versions begin again. 1 if all are as they were; 0 if not, and
 * nothing behind it in the run is carried out.
 */
export const guard: Execute = (space, { keys, numbers }) => {
  const since = numbers[keys.length] ?? space.born;
  const isSame = (key: Key, i: number): boolean =>
    numbers[i] === (numbers[i]! < 0 ? watchedVersion(space, key) : (space.peek(key)?.writtenAt ?? 0));
  return since === space.born && keys.every(isSame) ? 1 : 0;
};

/** Null, or: bytes of the value, how often it was used lately (0 to 3), bytes of memory that the entry takes, its `Type`. */
export const inspect: Execute = (space, { keys }) => {
  const found = space.store.inspect(keys[0]!.buffer, space.nowMs);
  if (found === undefined) return null;
  const { valueBytes, frequency, recordBytes, type } = found;
  const head = headUnder(space.store, keys[0]!);
  if (head === undefined) return [valueBytes, frequency, recordBytes, type];
  const membersBytes = head.sizeBytes + fragmentsOf(head) * fragmentBytes;
  // A sorted set has them twice: see `cache/keyspace/ranks.ts`.
  const times = type === Type.sortedSet ? 2 : 1;
  return [head.sizeBytes, frequency, recordBytes + times * membersBytes, type];
};

/**
 * Numbers: cursor, 0 at first; about how many. Values: a glob pattern, empty: all; the `Type` of entries, one byte, absent or empty: any;
 * the database, one byte, absent: 0; the `State`s of entries, one byte, absent: fresh. The next cursor, {@link cursorEnd} at the end, and the keys without its prefix.
 * There may be fewer than asked for: a pattern holds some back, and long keys or patterns end it early.
 */
export const scan: Execute = (space, { numbers, values }) => {
  const [cursor, count] = numbers as [number, number];
  const pattern = values[0]!.buffer;
  const type = values[1]?.buffer[0];
  const database = values[2]?.buffer[0] ?? 0;
  if (space.store.sizeOf(database).keys === 0) return [cursorEnd, []];
  const states = values[3]?.buffer[0];
  const isSelected = (stored: Buffer): boolean => {
    if (states === undefined) return true;
    const entry = space.peekAny(keyOf(stored));
    return entry !== undefined && (stateOf(entry) & states) !== 0;
  };
  // At that time the store hides no entry.
  const nowMs = states === undefined ? space.nowMs : Number.NEGATIVE_INFINITY;
  const matches = globOf(pattern);
  const found: Span[] = [];
  let [foundBytes, seenBytes] = [0, 0];
  const visit = (stored: Buffer, { flags }: { readonly flags: number }): boolean => {
    const key = clientKey(stored);
    if ((type === undefined || type === typeOf(flags)) && matches(key) && isSelected(stored)) {
      found.push(spanOf(Buffer.from(key)));
      foundBytes += key.length;
    }
    seenBytes += stored.length;
    return foundBytes < foundBytesMax && globWork(pattern, seenBytes) < workMax;
  };
  let next = cursor;
  for (let page = 0; page < fragmentPagesMax && next < cursorEnd && seenBytes === 0; page++) {
    next = space.store.scan(next, Math.min(count, entriesMax), nowMs, visit, database);
  }
  return [next, found];
};

/** Numbers: cursor; about how many. Removes entries from there on; the next cursor. */
export const flush: Execute = (space, { numbers }) => {
  const [cursor, count] = numbers as [number, number];
  const found: Buffer[] = [];
  let sizeBytes = 0;
  const next = space.store.scan(
    cursor,
    Math.min(count, entriesMax),
    Number.NEGATIVE_INFINITY,
    (key, entry) => {
      found.push(Buffer.from(key));
      sizeBytes += key.length;
      // It may take as long as all others.
      return sizeBytes < foundBytesMax && !isLarge(entry.flags);
    },
  );
  for (const key of found) space.delete(keyOf(key));
  return next;
};

/**
 * Number: from 0 to 1. A key from about there in the order of the hashes, or null if there is none, or if very many in a row have
 * expired and weren't removed yet. Only releases before 0.3.0 send it.
 */
export const randomKey: Execute = (space, { numbers }) => {
  const start = Math.floor(numbers[0]! * cursorEnd);
  let found: Span | null = null;
  const pagesMax = space.store.fragments === 0 ? randomPagesMax : randomPagesMax * fragmentPagesMax;
  for (const from of [start, 0]) {
    let cursor = from;
    for (let page = 0; page < pagesMax && cursor < cursorEnd && found === null; page++) {
      cursor = space.store.scan(cursor, randomPageEntries, space.nowMs, (key) => {
        found ??= spanOf(Buffer.from(key));
        return false;
      });
    }
  }
  return found;
};

/** Value: the database, one byte, absent: 0. How many entries it has, expired ones that weren't removed yet included. */
export const size: Execute = (space, { values }) => space.store.count(values[0]?.buffer[0] ?? 0);

/**
 * Value: a tag, a database, or the beginning of keys, empty for all; flags: an {@link Invalidation}. Ends all entries that it is about, however many, and none that is stored
 * later. 1 if there may have been some, else 0. Not in a run with writes.
 */
export const invalidate: Execute = (space, { values, flags }) => {
  const [name] = values as readonly [Span];
  const isClear = flags === Invalidation.clear || flags === Invalidation.clearDatabase;
  const isKnown = isClear || flags === Invalidation.deleteTag || flags === Invalidation.expireTag;
  if (!isKnown || name.length > tagBytesMax || (name.length === 0 && !isClear)) {
    return { failure: `ERR a tag or namespace must be 1 to ${tagBytesMax} bytes` };
  }
  if (space.changes > 0)
    return { failure: "ERR an invalidation can't follow a write in the same atomic batch" };
  const entries = isClear ? space.store.size : space.store.sizeWithFlags;
  if (entries === 0 && space.flights.isEmpty) return 0;
  const { invalidations, hasOtherDatabases } = space.store;
  const isNamespace = flags === Invalidation.clear && name.length > 0;
  // An overflow would clear every database.
  if (isNamespace && hasOtherDatabases && invalidations.overflows(flags, name.buffer.toString("latin1"))) {
    space.invalidate(Invalidation.clearDatabase, Buffer.of(0));
  } else space.invalidate(flags, name.buffer);
  return 1;
};
