/** What hashes, sets, sorted sets and lists have in common. `flags` of these operations are the `Type` that there must be. */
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
  Members,
  storedBytesMax,
  storeRefusal,
  tooLarge,
  tooMany,
} from "../../keyspace/packed.ts";
import { type Failure, type Result, wrongType } from "../../keyspace/result.ts";
import { liveFieldsOf } from "../../keyspace/timed-hash.ts";
import { removeTimed } from "./field-expiry.ts";
import { changeEach, Large, readEach, touchedMax, wholeOf } from "./large.ts";
import type { Execute } from "./strings.ts";

const edit = new Edit();
const nothing: Span = new Span();
const changed = new Span();

/**
 * The collection under the key, until the next look-up or a change; empty if there is none. Undefined: it is of another type. Of a large one (`Keyspace.isLarge`) it
 * is only the head.
 */
export function collectionOf(space: Keyspace, key: Key, type: number): Span | undefined {
  const value = space.read(key);
  if (value === null) return nothing;
  if (space.type !== type) return undefined;
  return space.isTimed ? liveFieldsOf(value, space.nowMs) : value;
}

/** The same, but of a large one the fragment in which a member of that name is, if it is anywhere. */
export function collectionWith(space: Keyspace, key: Key, type: number, name: Span): Span | undefined {
  const found = collectionOf(space, key, type);
  return found !== undefined && space.isLarge ? Large.of(space, key, type, found).with(name) : found;
}

/** Gives the key these members and no others, as `cache/keyspace/packed.ts` has them; there is one at least. An expiry that is over deletes. */
export function storeCollection(
  space: Keyspace,
  key: Key,
  type: number,
  members: Span,
  endsAtMs = 0,
): Failure | undefined {
  // A list isn't hashed: a large one takes no longer than others of that size.
  const refusal =
    type === Type.list && members.length <= valueSizeBytesMax ? undefined : storeRefusal(type, members);
  if (refusal !== undefined) return refusal;
  if (endsAtMs !== 0 && endsAtMs <= space.nowMs) space.delete(key);
  else if (members.length > fragmentation.packedBytesMax) Large.store(space, key, type, members, endsAtMs);
  else space.setFlagged(key, flagged(type, members.buffer), endsAtMs);
  return undefined;
}

/** Changes the collection that {@link collectionOf} has found; without members it is removed. What is too large stays as it was. */
export function change(
  space: Keyspace,
  key: Key,
  type: number,
  before: Span,
  edit: Edit,
): Failure | undefined {
  const { bytes, size, place, removed, lengthAfter } = edit;
  // Of a fragment whoever has named it has made sure of that.
  if (key instanceof Fragment) key.grownBytes += lengthAfter - before.length;
  else if (lengthAfter > fragmentation.packedBytesMax) {
    const entry = space.peek(key);
    // What has been imported with more than that stays one entry.
    if ((entry?.extensionBytes ?? 0) === 0) {
      const whole = spanOf(edit.whole);
      const refusal = size > storedBytesMax ? storeRefusal(type, whole) : undefined;
      if (refusal === undefined) Large.store(space, key, type, whole, entry?.endsAtMs ?? 0);
      return refusal;
    }
    if (lengthAfter > storedBytesMax && lengthAfter > before.length) return tooLarge;
  }
  if (lengthAfter === 0) space.delete(key);
  else if (before.length > 0) space.patch(key, place, removed, changed.of(bytes, 0, size));
  else space.setFlagged(key, flagged(type, bytes.subarray(0, size), key instanceof Fragment), 0);
  return undefined;
}

/** All members, as `cache/keyspace/packed.ts` has them; empty if there are none. */
export const members: Execute = (space, { keys, flags }) => {
  const found = collectionOf(space, keys[0]!, flags);
  return found === undefined ? wrongType : wholeOf(space, keys[0]!, flags, found);
};

/** How many members there are. */
export const countMembers: Execute = (space, { keys, flags }) => {
  const found = collectionOf(space, keys[0]!, flags);
  if (found === undefined) return wrongType;
  return space.isLarge ? Large.of(space, keys[0]!, flags, found).head.count : countOf(flags, found);
};

/** Values: names. Of each 1 if there is such a member, else 0. */
export const hasMembers: Execute = (space, operation) => {
  const { keys, values, flags } = operation;
  const found = collectionOf(space, keys[0]!, flags);
  if (found === undefined) return wrongType;
  if (space.isLarge) return readEach(Large.of(space, keys[0]!, flags, found), hasMembers, operation);
  const names = new Names(values, space.store.seed);
  const results = values.map(() => 0);
  const all = new Members(flags, found);
  for (let left = names.count; left > 0; left--) {
    const i = names.next(all);
    if (i < 0) break;
    results[i] = 1;
  }
  return names.eachOf(results);
};

/** Values: names. How many of them were members; they are none any more. */
export const removeMembers: Execute = (space, operation) => {
  const { keys, values, flags } = operation;
  const found = collectionOf(space, keys[0]!, flags);
  if (found === undefined) return wrongType;
  if (space.isLarge) {
    if (values.length > touchedMax) return tooMany;
    const remove = (fragment: Key, names: readonly Span[]): Result =>
      removeMembers(space, { ...operation, keys: [fragment], values: names });
    const large = Large.of(space, keys[0]!, flags, found);
    if (flags === Type.sortedSet) large.removeRanks(values);
    return changeEach(large, values, 1, -1, remove);
  }
  const names = new Names(values, space.store.seed);
  const { count } = names;
  if (space.isTimed) return count - removeTimed(space, keys[0]!, names);
  const all = new Members(flags, found);
  edit.of(found);
  let left = count;
  for (; left > 0 && names.next(all) >= 0; left--) edit.replace(all.from, all.end);
  if (!edit.isEmpty) change(space, keys[0]!, flags, found, edit);
  return count - left;
};
