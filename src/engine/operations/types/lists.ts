/** Operations on lists. Results and failures match the corresponding Redis commands. */
import { Type } from "../../../storage/extension.ts";
import { type Key, Span, spanEquals, spanOf } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { valueSizeBytesMax } from "../../keyspace/limits.ts";
import type { Name, ResultOf } from "../../keyspace/operation.ts";
import { Code, type Operation, operation } from "../../keyspace/operation.ts";
import {
  answerMembersMax,
  countOf,
  Edit,
  PackedCursor,
  storedBytesMax,
  tooLarge,
  tooMany,
} from "../../keyspace/packed.ts";
import type { Range } from "../../keyspace/ranks.ts";
import { type Failure, isFailure, ok, wrongType } from "../../results/result.ts";
import { poppedTuple } from "../../results/tuples.ts";
import { change, collectionOf } from "./collections.ts";
import { Large, touchedMax } from "./large.ts";
import { ranksIn } from "./sorted-ranges.ts";
import type { Execute } from "./strings.ts";

/**
 * `last`: use the tail instead of the head. `ifPresent`: only if the list exists. `toLast`: like `last`, for
 * the destination of a move.
 */
export const ListFlag = { last: 1, ifPresent: 2, toLast: 4 } as const;

/** Limits a list's total size, so that a backup file can hold it as one record. */
const listBytesMax = valueSizeBytesMax;
/** Scanning this many elements takes about 10 ms. */
const membersMax = 2 ** 20;
const isFull: Failure = {
  failure: `ERR OPERATION_TOO_LARGE a list is limited to ${membersMax} members and ${listBytesMax} bytes`,
};
/** A search reads pages that double in size, so that an early match is cheap. */
const pageMembersMin = 32;
const pageMembersMax = 8_192;
/** Limits the part of a list that one removal of many scattered elements rewrites, which takes about 10 ms. */
const rewrittenBytesMax = 4 * storedBytesMax;

const edit = new Edit();
const nothing = new Span();

/** A view of the list at a key, valid until the next lookup or change. */
class List {
  readonly count: number;
  readonly #keyspace: Keyspace;
  readonly #key: Key;
  readonly #found: Span;
  readonly #large: Large | undefined;

  /** Returns an empty list if the key is missing, and undefined if it has another type. */
  static under(keyspace: Keyspace, key: Key): List | undefined {
    const found = collectionOf(keyspace, key, Type.list);
    return found && new List(keyspace, key, found);
  }

  private constructor(keyspace: Keyspace, key: Key, found: Span) {
    this.#keyspace = keyspace;
    this.#key = key;
    this.#found = found;
    this.#large = keyspace.isLarge ? Large.of(keyspace, key, Type.list, found) : undefined;
    this.count = this.#large?.head.count ?? countOf(Type.list, found);
  }

  /** The packed elements with ranks `[first, end)`. */
  slice(first: number, end: number): Span {
    if (end <= first) return nothing;
    if (this.#large !== undefined) return this.#large.ranks.slice(first, end - first);
    const all = new PackedCursor(Type.list, this.#found);
    const from = placeOf(all, first);
    return new Span().of(all.bytes, from, placeOf(all, end - first));
  }

  /**
   * The ranks of the first `wanted` elements equal to `value`, from the tail if `isReverse`. Examines at most
   * `countMax` elements.
   */
  find(value: Span, isReverse: boolean, wanted: number, countMax: number = this.count): number[] {
    const all = Math.min(this.count, countMax);
    const ranks: number[] = [];
    for (let seen = 0, end = 0; seen < all && ranks.length < wanted; seen = end) {
      // A small list is one page, because a slice of it is found by skipping from its start.
      const count = this.#large ? Math.min(seen + pageMembersMin, pageMembersMax) : all;
      end = Math.min(seen + count, all);
      const first = isReverse ? this.count - end : seen;
      const found = ranksOf(value, this.slice(first, first + end - seen), first);
      for (const rank of isReverse ? found.reverse() : found) ranks.push(rank);
    }
    ranks.length = Math.min(ranks.length, wanted);
    return ranks;
  }

  /**
   * Removes the elements in `ranges`, which must be ascending. If there is only one, `values` take its place.
   */
  splice(ranges: readonly Range[], values: readonly Span[] = []): Failure | undefined {
    const removed = ranges.reduce((sum, [first, end]) => sum + end - first, 0);
    if (removed === 0 && values.length === 0) return undefined;
    if (this.#large === undefined) return this.#spliceSmall(ranges, values);
    if (removed === this.count && values.length === 0) {
      this.#keyspace.delete(this.#key);
      return undefined;
    }
    const { head, ranks } = this.#large;
    const spannedShare = (ranges.at(-1)![1] - ranges[0]![0]) / this.count;
    if (ranges.length > touchedMax && spannedShare * head.sizeBytes > rewrittenBytesMax) return tooMany;
    edit.of(nothing);
    for (const value of values) edit.putText(value);
    let grownBytes = edit.size;
    if (grownBytes > storedBytesMax && values.length > 1) return tooLarge;
    const isTooLarge = head.sizeBytes + grownBytes > listBytesMax || this.count + values.length > membersMax;
    if (grownBytes > 0 && isTooLarge) return isFull;
    // Insert first, because the tree must never be empty.
    if (grownBytes > 0) ranks.insert(ranges[0]![0], new Span().of(edit.bytes, 0, edit.size));
    // Two ranges are removed separately, or the elements between them might be replicated. LTRIM's cost doesn't allow for that.
    if (ranges.length > 2) grownBytes -= ranks.remove(ranges);
    else if (removed > 0) {
      for (const [first, end] of ranges.toReversed())
        grownBytes -= ranks.remove([[first + values.length, end + values.length]]);
    }
    this.#large.changed(values.length - removed, grownBytes);
    return undefined;
  }

  #spliceSmall(ranges: readonly Range[], values: readonly Span[]): Failure | undefined {
    const all = new PackedCursor(Type.list, this.#found);
    edit.of(this.#found);
    let [rank, coming] = [0, values];
    for (const [first, end] of ranges) {
      edit.replace(placeOf(all, first - rank), placeOf(all, end - first));
      for (const value of coming) edit.putText(value);
      rank = end;
      coming = [];
    }
    return change(this.#keyspace, this.#key, Type.list, this.#found, edit);
  }
}

/** The ranks of the elements equal to `value` in a page that starts at rank `first`. */
function ranksOf(value: Span, page: Span, first: number): number[] {
  const all = new PackedCursor(Type.list, page);
  const { length } = value;
  const lastByte = length === 0 ? -1 : value.bytes[value.to - 1]!;
  const ranks: number[] = [];
  for (let rank = first; ; rank++) {
    rank += all.skip(membersMax, length, lastByte);
    if (!all.next()) return ranks;
    if (spanEquals(value, all.bytes, all.nameFrom, all.nameTo)) ranks.push(rank);
  }
}

/** Joins ascending ranks into as few ranges as possible. */
function rangesOf(ranks: readonly number[]): Range[] {
  const ranges: Range[] = [];
  for (let i = 0, from = 0; i < ranks.length; i++) {
    if (i + 1 < ranks.length && ranks[i + 1] === ranks[i]! + 1) continue;
    ranges.push([ranks[from]!, ranks[i]! + 1]);
    from = i + 1;
  }
  return ranges;
}

/** Skips `count` elements and returns the offset of the next one. */
function placeOf(all: PackedCursor, count: number): number {
  all.skip(count);
  return all.end;
}

/** Pushes the elements in order. Flags: {@link ListFlag}. Returns the new length. */
export const listPush: Execute<"listPush"> = (keyspace, { keys, values, flags }) => {
  const list = List.under(keyspace, keys[0]!);
  if (list === undefined) return wrongType;
  const { count } = list;
  if (count === 0 && (flags & ListFlag.ifPresent) !== 0) return 0;
  const isLast = (flags & ListFlag.last) !== 0;
  const at = isLast ? count : 0;
  return list.splice([[at, at]], isLast ? values : [...values].reverse()) ?? count + values.length;
};

/** Reads the members of a list or sorted set from rank `first` to rank `last`. */
export function byRankOf(
  key: Uint8Array,
  type: number,
  first: number,
  last: number,
): Operation<Span | Failure> {
  return type === Type.list
    ? operation(Code.listRange, [key], { first, last })
    : (operation(Code.sortedRange, [key], { min: first, max: last }) as Operation<Span | Failure>);
}

/** Returns the packed elements. */
export const listRange: Execute<"listRange"> = (keyspace, { keys, numbers }) => {
  const list = List.under(keyspace, keys[0]!);
  if (list === undefined) return wrongType;
  const [first, end] = ranksIn(numbers[At.listRange.first]!, numbers[At.listRange.last]!, list.count);
  return end - first > answerMembersMax ? tooMany : list.slice(first, end);
};

/** Removes all elements outside the range. Returns OK. */
export const listTrim: Execute<"listTrim"> = (keyspace, { keys, numbers }) => {
  const list = List.under(keyspace, keys[0]!);
  if (list === undefined) return wrongType;
  const { count } = list;
  const [first, end] = ranksIn(numbers[At.listTrim.first]!, numbers[At.listTrim.last]!, count);
  if (count > 0 && end - first === count) {
    keyspace.signal(keys[0]!);
    return ok;
  }
  const others: Range[] = end > first ? [[0, first]] : [[0, count]];
  if (end > first) others.push([end, count]);
  return list.splice(others.filter(([from, to]) => to > from)) ?? ok;
};

/**
 * Flags: {@link ListFlag}. Pops elements from the first existing list. Returns null if no list exists.
 */
export const listTake: Execute<"listTake"> = (keyspace, { keys, numbers, flags }) => {
  for (const [i, key] of keys.entries()) {
    const list = List.under(keyspace, key);
    if (list === undefined) return wrongType;
    if (list.count === 0) continue;
    const count = Math.min(numbers[At.listTake.count]!, list.count);
    if (count > answerMembersMax) return tooMany;
    const first = (flags & ListFlag.last) === 0 ? 0 : list.count - count;
    const taken = Buffer.from(list.slice(first, first + count).buffer);
    list.splice([[first, first + count]]);
    return poppedTuple.encode({ keyIndex: i, members: spanOf(taken) });
  }
  return null;
};

/** Replaces the element at the index. Returns OK. */
export const listSet: Execute<"listSet"> = (keyspace, { keys, values, numbers }) => {
  const list = List.under(keyspace, keys[0]!);
  if (list === undefined) return wrongType;
  if (list.count === 0) return { failure: "ERR no such key" };
  const index = numbers[At.listSet.index]!;
  const rank = index < 0 ? index + list.count : index;
  if (rank < 0 || rank >= list.count) return { failure: "ERR index out of range" };
  return list.splice([[rank, rank + 1]], [values[At.listSet.element]!]) ?? ok;
};

/**
 * Inserts the element before the pivot's first occurrence (or after it, with `ListFlag.last`). Returns the new
 * length, 0 if the list is missing, or -1 if the pivot is.
 */
export const listInsert: Execute<"listInsert"> = (keyspace, { keys, values, flags }) => {
  const list = List.under(keyspace, keys[0]!);
  if (list === undefined) return wrongType;
  const { count } = list;
  const [rank] = list.find(values[At.listInsert.pivot]!, false, 1);
  if (rank === undefined) return count === 0 ? 0 : -1;
  const at = flags === ListFlag.last ? rank + 1 : rank;
  return list.splice([[at, at]], [values[At.listInsert.element]!]) ?? count + 1;
};

/** Returns how many occurrences were removed. */
export const listRemove: Execute<"listRemove"> = (keyspace, { keys, values, numbers }) => {
  const list = List.under(keyspace, keys[0]!);
  if (list === undefined) return wrongType;
  const count = numbers[At.listRemove.count]!;
  const ranks = list.find(values[At.listRemove.element]!, count < 0, Math.abs(count) || membersMax);
  return list.splice(rangesOf(count < 0 ? ranks.reverse() : ranks)) ?? ranks.length;
};

/** LPOS. Returns the indexes of the matches. */
export const listFind: Execute<"listFind"> = (keyspace, { keys, values, numbers }) => {
  const list = List.under(keyspace, keys[0]!);
  if (list === undefined) return wrongType;
  const from = numbers[At.listFind.rank]!;
  const count = numbers[At.listFind.count]!;
  const seenMax = numbers[At.listFind.seenMax]!;
  const skipped = Math.abs(from) - 1;
  const wanted = skipped + Math.min(count || membersMax, answerMembersMax + 1);
  const ranks = list
    .find(values[At.listFind.element]!, from < 0, wanted, seenMax || undefined)
    .slice(skipped);
  return ranks.length > answerMembersMax ? tooMany : ranks;
};

/**
 * Keys: source and destination, which may be the same. Flags: {@link ListFlag}. Moves one element and returns
 * it, or null if the source is missing.
 */
export const listMove: Execute<"listMove"> = (keyspace, request) => {
  const [from, to] = request.keys as readonly [Key, Key];
  const list = List.under(keyspace, from);
  if (list === undefined) return wrongType;
  if (list.count === 0) return null;
  const last = request.flags & ListFlag.last;
  const first = last === 0 ? 0 : list.count - 1;
  const member = new PackedCursor(Type.list, list.slice(first, first + 1));
  member.next();
  const value = spanOf(Buffer.from(member.bytes.subarray(member.nameFrom, member.nameTo)));
  const flags = (request.flags & ListFlag.toLast) === 0 ? 0 : ListFlag.last;
  // Push first, as Redis does, so that rotating a one-element list doesn't delete the key.
  const pushed = executeAs(keyspace, listPush, operation(Code.listPush, [to], { flags, elements: [value] }));
  if (isFailure(pushed)) return pushed;
  executeAs(keyspace, listTake, operation(Code.listTake, [from], { flags: last, count: 1 }));
  return value;
};

/** Executes a sub-operation and attributes the changes to it, for keyspace notifications. */
function executeAs<N extends Name>(keyspace: Keyspace, execute: Execute<N>, part: Operation): ResultOf<N> {
  keyspace.by = part;
  return execute(keyspace, part);
}
