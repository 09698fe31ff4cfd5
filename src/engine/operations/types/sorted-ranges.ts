/**
 * Range operations on sorted sets, by rank, score or name. Members are stored in order, so a range is a
 * contiguous slice of the set's bytes.
 */

import { invariant } from "../../../base/invariant.ts";
import { Type } from "../../../storage/extension.ts";
import { type Key, Span, spanOf } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import { boundaryAtScore } from "../../keyspace/boundaries.ts";
import { compareNames } from "../../keyspace/names.ts";
import type { ResultOf } from "../../keyspace/operation.ts";
import { Code, type Operation, operation } from "../../keyspace/operation.ts";
import {
  answerBytesMaxOf,
  answerMembersMax,
  countOf,
  Edit,
  offsetsOf,
  PackedCursor,
  scoreAt,
  tooMany,
} from "../../keyspace/packed.ts";
import { type Failure, isFailure, wrongType } from "../../results/result.ts";
import { poppedTuple } from "../../results/tuples.ts";
import { change, collectionOf, removeMembers } from "./collections.ts";
import { storeMembers } from "./combining.ts";
import { changeEach, Large, touchedMax } from "./large.ts";
import type { Execute } from "./strings.ts";

/**
 * Ranges are by rank unless `byScore` or `byName` is set. `reverse`: ranks and limits count from the end.
 * `aboveMin`, `belowMax`: exclusive score bounds. `count`: return only the number of members.
 */
export const RangeFlag = { byScore: 1, byName: 2, reverse: 4, aboveMin: 8, belowMax: 16, count: 32 } as const;

const edit = new Edit();

interface Range {
  readonly members: Span;
  readonly count: number;
}

/** Returns the packed members in ascending order. Flags: {@link RangeFlag}. */
export const sortedRange: Execute<"sortedRange"> = (keyspace, operation) => {
  const found = collectionOf(keyspace, operation.keys[0]!, Type.sortedSet);
  if (found === undefined) return wrongType;
  if (!keyspace.isLarge) return resultOf(rangeOf(found, operation), operation);
  const large = Large.of(keyspace, operation.keys[0]!, Type.sortedSet, found);
  const [first, end] = limited(largeBoundsOf(large, operation), large.head.count, operation);
  if ((operation.flags & RangeFlag.count) !== 0) return end - first;
  return (end > first ? large.ranks.view(first, end - first) : undefined) ?? sliceOf(large, first, end);
};

function sliceOf({ ranks }: Large, first: number, end: number): Span | Failure {
  if (end - first > answerMembersMax) return tooMany;
  const bytesMax = answerBytesMaxOf(Type.sortedSet, end - first);
  const members = ranks.slice(first, end - first, bytesMax);
  return members.length > bytesMax ? tooMany : members;
}

/** Like {@link sortedRange}, but also removes the members. */
export const sortedTake: Execute<"sortedTake"> = (keyspace, operation) => {
  const [key] = operation.keys;
  const found = collectionOf(keyspace, key!, Type.sortedSet);
  if (found === undefined) return wrongType;
  if (keyspace.isLarge) return takeFrom(Large.of(keyspace, key!, Type.sortedSet, found), key!, operation);
  const range = rangeOf(found, operation);
  if (range.count === 0) return resultOf(range, operation);
  const isCounted = (operation.flags & RangeFlag.count) !== 0;
  const taken = isCounted ? range.count : spanOf(Buffer.from(range.members.buffer));
  edit.of(found).replace(range.members.from, range.members.to);
  change(keyspace, key!, Type.sortedSet, found, edit);
  return taken;
};

function takeFrom(large: Large, key: Key, operation: Operation): ResultOf<"sortedTake"> {
  const { keyspace, head, ranks } = large;
  const [first, end] = limited(largeBoundsOf(large, operation), head.count, operation);
  const isCounted = (operation.flags & RangeFlag.count) !== 0;
  const isAll = end - first === head.count;
  if (!isAll && end - first > touchedMax) return tooMany;
  const members = isAll && isCounted ? new Span() : sliceOf(large, first, end);
  if (!(members instanceof Span)) return members;
  if (isAll) keyspace.delete(key);
  else if (end > first) {
    ranks.remove([[first, end]]);
    const names: Span[] = [];
    const all = new PackedCursor(Type.sortedSet, members);
    while (all.next()) names.push(new Span().of(all.bytes, all.nameFrom, all.nameTo));
    changeEach(large, names, 1, -1, (fragment, values) =>
      removeMembers(keyspace, { ...operation, keys: [fragment], values, flags: Type.sortedSet }),
    );
  }
  return isCounted ? end - first : members;
}

/**
 * Pops the lowest members, or with `RangeFlag.reverse` the highest, from the first existing sorted set.
 * Returns null if none exists.
 */
export const sortedPop: Execute<"sortedPop"> = (keyspace, { keys, numbers, flags }) => {
  const max = numbers[At.sortedPop.count]! - 1;
  for (const [i, key] of keys.entries()) {
    const taken = sortedTake(keyspace, operation(Code.sortedTake, [key], { flags, min: 0, max }));
    if (isFailure(taken)) return taken;
    const members = packedIn(taken);
    if (members.length > 0) return poppedTuple.encode({ keyIndex: i, members });
  }
  return null;
};

/** Keys: destination, source. Replaces the destination with a range of the source, and returns its member count. */
export const storeSortedRange: Execute<"storeSortedRange"> = (keyspace, operation) => {
  const [to, from] = operation.keys;
  const found = collectionOf(keyspace, from!, Type.sortedSet);
  if (found === undefined) return wrongType;
  const members = keyspace.isLarge
    ? sortedRange(keyspace, { ...operation, keys: [from!] })
    : rangeOf(found, operation).members;
  return members instanceof Span ? storeMembers(keyspace, to!, Type.sortedSet, members) : members;
};

/** Narrows the result of an operation that returns packed members or, depending on its request, their count. */
export function packedIn(result: Span | number): Span {
  invariant(typeof result !== "number", "an operation returned a count in place of its members");
  return result;
}

function resultOf({ members, count }: Range, { flags }: Operation): Span | number {
  return (flags & RangeFlag.count) === 0 ? members : count;
}

function rangeOf(found: Span, operation: Operation): Range {
  if ((operation.flags & (RangeFlag.byScore | RangeFlag.byName)) === 0) return rangeByRank(found, operation);
  const offsets = offsetsOf(Type.sortedSet, found);
  const [first, end] = limited(boundsOf(found, offsets, operation), offsets.length - 1, operation);
  if (end <= first) return { members: new Span(), count: 0 };
  return { members: new Span().of(found.bytes, offsets[first]!, offsets[end]!), count: end - first };
}

/** Fast path that doesn't compute the offset of every member. */
function rangeByRank(found: Span, operation: Operation): Range {
  const count = countOf(Type.sortedSet, found);
  const { numbers, flags } = operation;
  const ranks = ranksIn(numbers[At.sortedRange.min]!, numbers[At.sortedRange.max]!, count, flags);
  const [first, end] = limited(ranks, count, operation);
  if (end <= first) return { members: new Span(), count: 0 };
  const all = new PackedCursor(Type.sortedSet, found);
  all.skip(first);
  const from = all.end;
  all.skip(end - first);
  return { members: new Span().of(found.bytes, from, all.end), count: end - first };
}

/** Applies the LIMIT offset and count to a range of ranks. */
function limited(
  bounds: readonly [number, number],
  all: number,
  { numbers, flags }: Operation,
): [number, number] {
  const offset = numbers[At.sortedRange.offset] ?? 0;
  const count = numbers[At.sortedRange.count] ?? -1;
  let first = bounds[0];
  let end = bounds[1];
  const taken = count < 0 ? all : count;
  if (offset < 0) end = first;
  else if ((flags & RangeFlag.reverse) !== 0) {
    end -= offset;
    first = Math.max(first, end - taken);
  } else {
    first += offset;
    end = Math.min(end, first + taken);
  }
  return [first, Math.max(first, end)];
}

/** The half-open range of ranks that the bounds select. */
function boundsOf(
  found: Span,
  offsets: readonly number[],
  { numbers, values, flags }: Operation,
): [number, number] {
  const all = offsets.length - 1;
  const { bytes } = found;
  if ((flags & RangeFlag.byScore) !== 0) {
    const min = numbers[At.sortedRange.min]!;
    const max = numbers[At.sortedRange.max]!;
    const isBelow = (score: number): boolean =>
      score < min || (score === min && (flags & RangeFlag.aboveMin) !== 0);
    const isWithin = (score: number): boolean =>
      score < max || (score === max && (flags & RangeFlag.belowMax) === 0);
    return [
      firstOf(all, (i) => !isBelow(scoreAt(bytes, offsets[i]!))),
      firstOf(all, (i) => !isWithin(scoreAt(bytes, offsets[i]!))),
    ];
  }
  if ((flags & RangeFlag.byName) !== 0) {
    return boundsByName(all, nameReader(found, offsets), values, (flags & RangeFlag.reverse) !== 0);
  }
  return [0, all];
}

/** Like {@link boundsOf} for a large sorted set, by searching its tree. */
function largeBoundsOf({ ranks, head }: Large, { numbers, values, flags }: Operation): [number, number] {
  const low = numbers[At.sortedRange.min]!;
  const high = numbers[At.sortedRange.max]!;
  if ((flags & RangeFlag.byScore) !== 0) {
    return [
      ranks.before(boundaryAtScore(low, (flags & RangeFlag.aboveMin) === 0)),
      ranks.before(boundaryAtScore(high, (flags & RangeFlag.belowMax) !== 0)),
    ];
  }
  if ((flags & RangeFlag.byName) === 0) return ranksIn(low, high, head.count, flags);
  const min = values[At.sortedRange.minName]!;
  const max = values[At.sortedRange.maxName]!;
  if (isEmptyRange(min, max)) return [0, 0];
  const name = new Span();
  const nameOf = ({ bytes, nameFrom, nameTo }: PackedCursor): Span => name.of(bytes, nameFrom, nameTo);
  return [
    ranks.before({ isAfter: (member) => isFrom(nameOf(member), min), isScoreAfter: () => undefined }),
    ranks.before({ isAfter: (member) => !isUpTo(nameOf(member), max), isScoreAfter: () => undefined }),
  ];
}

/** Converts inclusive Redis indexes to a half-open range within `all` members. The end may precede the start. */
export function ranksIn(min: number, max: number, all: number, flags = 0): [number, number] {
  const first = Math.max(min < 0 ? min + all : min, 0);
  const end = Math.min(max < 0 ? max + all : max, all - 1) + 1;
  return (flags & RangeFlag.reverse) === 0 ? [first, end] : [all - end, all - first];
}

/**
 * Searches linearly, as Redis does. If scores differ, names aren't sorted, so a binary search would give
 * different results.
 */
function boundsByName(
  all: number,
  nameAt: (i: number) => Span,
  values: readonly Span[],
  isReverse: boolean,
): [number, number] {
  const min = values[At.sortedRange.minName]!;
  const max = values[At.sortedRange.maxName]!;
  const isIn = all > 0 && !isEmptyRange(min, max) && isFrom(nameAt(all - 1), min) && isUpTo(nameAt(0), max);
  if (!isIn) return [0, 0];
  let [first, end] = [0, all];
  if (isReverse) {
    while (end > 0 && !isUpTo(nameAt(end - 1), max)) end--;
    first = end;
    while (first > 0 && isFrom(nameAt(first - 1), min)) first--;
  } else {
    while (first < all && !isFrom(nameAt(first), min)) first++;
    end = first;
    while (end < all && isUpTo(nameAt(end), max)) end++;
  }
  return [first, end];
}

/** Whether no name can lie between the two bounds. */
function isEmptyRange(min: Span, max: Span): boolean {
  const signs = [min.bytes[min.from], max.bytes[max.from]];
  if (signs.includes(lowest) || signs.includes(highest)) return false;
  const order = compareToBound(new Span().of(min.bytes, min.from + 1, min.to), max);
  return order > 0 || (order === 0 && signs.includes(exclusive));
}

/** Binary search for the first index at which the predicate holds; `all` if there is none. */
function firstOf(all: number, holds: (i: number) => boolean): number {
  let [low, high] = [0, all];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (holds(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}

function nameReader(found: Span, offsets: readonly number[]): (i: number) => Span {
  const member = new PackedCursor(Type.sortedSet, found);
  const name = new Span();
  return (i) => {
    member.end = offsets[i]!;
    member.next();
    return name.of(member.bytes, member.nameFrom, member.nameTo);
  };
}

const [lowest, highest, exclusive] = [..."-+("].map((sign) => sign.charCodeAt(0));

/** Compares a name with a bound, which starts with `-`, `+`, `(` or `[`. Positive if the name comes after it. */
function compareToBound(name: Span, bound: Span): number {
  const sign = bound.bytes[bound.from];
  if (sign === lowest || sign === highest) return sign === lowest ? 1 : -1;
  return compareNames(name, new Span().of(bound.bytes, bound.from + 1, bound.to));
}

function isFrom(name: Span, bound: Span): boolean {
  const order = compareToBound(name, bound);
  return order > 0 || (order === 0 && bound.bytes[bound.from] !== exclusive);
}

function isUpTo(name: Span, bound: Span): boolean {
  const order = compareToBound(name, bound);
  return order < 0 || (order === 0 && bound.bytes[bound.from] !== exclusive);
}
