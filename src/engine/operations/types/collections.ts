/** Operations shared by hashes, sets, sorted sets and lists. Their `flags` hold the expected `Type`. */
import { Type } from "../../../storage/extension.ts";
import { type Key, Span, spanOf } from "../../../storage/span.ts";
import { Fragment, fragmentation } from "../../keyspace/fragments.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { valueSizeBytesMax } from "../../keyspace/limits.ts";
import { Names } from "../../keyspace/names.ts";
import {
  countOf,
  Edit,
  flagged,
  PackedCursor,
  storedBytesMax,
  storeRefusal,
  tooLarge,
  tooMany,
} from "../../keyspace/packed.ts";
import { liveFieldsOf, TimedEntry } from "../../keyspace/timed-hash.ts";
import { type Failure, wrongType } from "../../results/result.ts";
import { removeTimed } from "./field-expiry.ts";
import { changeEach, Large, readEach, touchedMax, wholeOf } from "./large.ts";
import type { Execute } from "./strings.ts";

const edit = new Edit();
const nothing: Span = new Span();
const changed = new Span();
const noNames: readonly Span[] = [];

/**
 * The packed collection at the key, valid until the next lookup or change. Empty if the key is missing, and
 * undefined if it has another type. For a large collection (`Keyspace.isLarge`), this is only the head.
 * For a hash with field expiry (`Keyspace.isTimed`), fields other than `names` may be left out.
 */
export function collectionOf(
  keyspace: Keyspace,
  key: Key,
  type: number,
  names: readonly Span[] = noNames,
): Span | undefined {
  const value = keyspace.read(key);
  if (value === null) return nothing;
  if (keyspace.type !== type) return undefined;
  if (!keyspace.isTimed || names.length === 0) return value;
  return liveFieldsOf(new TimedEntry(keyspace, key).with(names), keyspace.nowMs);
}

/** Like {@link collectionOf}, but for a large collection returns the fragment that would hold `name`. */
export function collectionWith(keyspace: Keyspace, key: Key, type: number, name: Span): Span | undefined {
  const found = collectionOf(keyspace, key, type, [name]);
  return found !== undefined && keyspace.isLarge ? Large.of(keyspace, key, type, found).with(name) : found;
}

/**
 * Replaces the key's value with these packed members, of which there must be at least one. An expiry in the
 * past deletes the key.
 */
export function storeCollection(
  keyspace: Keyspace,
  key: Key,
  type: number,
  members: Span,
  endsAtMs = 0,
): Failure | undefined {
  // List elements aren't hashed, so a large list takes no longer to store than any value of that size.
  const refusal =
    type === Type.list && members.length <= valueSizeBytesMax ? undefined : storeRefusal(type, members);
  if (refusal !== undefined) return refusal;
  if (endsAtMs !== 0 && endsAtMs <= keyspace.nowMs) keyspace.delete(key);
  else if (members.length > fragmentation.packedBytesMax) Large.store(keyspace, key, type, members, endsAtMs);
  else keyspace.setFlagged(key, flagged(type, members.buffer), endsAtMs);
  return undefined;
}

/**
 * Applies an edit to the collection returned by {@link collectionOf}, and removes it if it becomes empty. If
 * it would be too large, returns a failure and changes nothing.
 */
export function change(
  keyspace: Keyspace,
  key: Key,
  type: number,
  before: Span,
  edit: Edit,
): Failure | undefined {
  const { bytes, size, offset, removed, lengthAfter } = edit;
  // For a fragment, the caller has already checked the size.
  if (key instanceof Fragment) key.grownBytes += lengthAfter - before.length;
  else if (lengthAfter > fragmentation.packedBytesMax) {
    const entry = keyspace.peek(key);
    // A collection that was imported with an extension stays a single entry.
    if ((entry?.extensionBytes ?? 0) === 0) {
      const whole = spanOf(edit.whole);
      const refusal = size > storedBytesMax ? storeRefusal(type, whole) : undefined;
      if (refusal === undefined) Large.store(keyspace, key, type, whole, entry?.endsAtMs ?? 0);
      return refusal;
    }
    if (lengthAfter > storedBytesMax && lengthAfter > before.length) return tooLarge;
  }
  if (lengthAfter === 0) keyspace.delete(key);
  else if (before.length > 0) keyspace.patch(key, offset, removed, changed.of(bytes, 0, size));
  else keyspace.setFlagged(key, flagged(type, bytes.subarray(0, size), key instanceof Fragment), 0);
  return undefined;
}

/** Returns all members, packed; empty if the key is missing. */
export const members: Execute<"members"> = (keyspace, { keys, flags }) => {
  const found = collectionOf(keyspace, keys[0]!, flags);
  if (found === undefined) return wrongType;
  if (keyspace.isTimed) return liveFieldsOf(new TimedEntry(keyspace, keys[0]!).whole(), keyspace.nowMs);
  return wholeOf(keyspace, keys[0]!, flags, found);
};

export const countMembers: Execute<"countMembers"> = (keyspace, { keys, flags }) => {
  const found = collectionOf(keyspace, keys[0]!, flags);
  if (found === undefined) return wrongType;
  if (keyspace.isTimed) return new TimedEntry(keyspace, keys[0]!).count;
  return keyspace.isLarge ? Large.of(keyspace, keys[0]!, flags, found).head.count : countOf(flags, found);
};

/** Returns 1 for each name that is a member, else 0. */
export const hasMembers: Execute<"hasMembers"> = (keyspace, operation) => {
  const { keys, values, flags } = operation;
  const found = collectionOf(keyspace, keys[0]!, flags, values);
  if (found === undefined) return wrongType;
  if (keyspace.isLarge) return readEach(Large.of(keyspace, keys[0]!, flags, found), hasMembers, operation);
  const names = new Names(values, keyspace.store.seed);
  const results = values.map(() => 0);
  const all = new PackedCursor(flags, found);
  for (let left = names.count; left > 0; left--) {
    const i = names.next(all);
    if (i < 0) break;
    results[i] = 1;
  }
  return names.eachOf(results);
};

/** Returns the number of members removed. */
export const removeMembers: Execute<"removeMembers"> = (keyspace, operation) => {
  const { keys, values, flags } = operation;
  const found = collectionOf(keyspace, keys[0]!, flags);
  if (found === undefined) return wrongType;
  if (keyspace.isLarge) {
    if (values.length > touchedMax) return tooMany;
    const remove = (fragment: Key, names: readonly Span[]): number | Failure =>
      removeMembers(keyspace, { ...operation, keys: [fragment], values: names });
    const large = Large.of(keyspace, keys[0]!, flags, found);
    if (flags === Type.sortedSet) large.removeRanks(values);
    return changeEach(large, values, 1, -1, remove);
  }
  const names = new Names(values, keyspace.store.seed);
  const { count } = names;
  if (keyspace.isTimed) return count - removeTimed(keyspace, keys[0]!, names, values);
  const all = new PackedCursor(flags, found);
  edit.of(found);
  let left = count;
  for (; left > 0 && names.next(all) >= 0; left--) edit.replace(all.from, all.end);
  if (!edit.isEmpty) change(keyspace, keys[0]!, flags, found, edit);
  return count - left;
};
