/** Operations on lists. Their results and failures are those of the Redis commands that they stand for. */
import { Type } from "../../../storage/extension.ts";
import { type Key, Span, spanOf } from "../../../storage/span.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { valueSizeBytesMax } from "../../keyspace/limits.ts";
import { isSame } from "../../keyspace/names.ts";
import { Code, type Operation } from "../../keyspace/operation.ts";
import {
  answerMembersMax,
  countOf,
  Edit,
  Members,
  storedBytesMax,
  tooLarge,
  tooMany,
} from "../../keyspace/packed.ts";
import { type Failure, isFailure, ok, type Result, wrongType } from "../../keyspace/result.ts";
import { change, collectionOf } from "./collections.ts";
import { Large, touchedMax } from "./large.ts";
import { ranksIn } from "./sorted-ranges.ts";
import type { Execute } from "./strings.ts";

/** `last`: at the end of the list, else at its beginning; `ifPresent`: only if there is one; `toLast`: the same as `last`, of the list that a member is moved to. */
export const ListFlag = { last: 1, ifPresent: 2, toLast: 4 } as const;

/** Of all members: then a backup file has a list in one piece. */
const listBytesMax = valueSizeBytesMax;
/** To look at so many takes some 10 ms. */
const membersMax = 2 ** 20;
const isFull: Failure = {
  failure: `ERR OPERATION_TOO_LARGE a list is limited to ${membersMax} members and ${listBytesMax} bytes`,
};
/** Members that are looked at in one go. */
const pageMembers = 8_192;

const edit = new Edit();
const nothing = new Span();

/** Ranks: the first one, and the one behind the last. */
type Range = readonly [first: number, end: number];

/** What there is under a key, until the next look-up or a change. */
class List {
  readonly count: number;
  readonly #space: Keyspace;
  readonly #key: Key;
  readonly #found: Span;
  readonly #large: Large | undefined;

  /** Without members if there is nothing; undefined: it isn't a list. */
  static under(space: Keyspace, key: Key): List | undefined {
    const found = collectionOf(space, key, Type.list);
    return found && new List(space, key, found);
  }

  private constructor(space: Keyspace, key: Key, found: Span) {
    this.#space = space;
    this.#key = key;
    this.#found = found;
    this.#large = space.isLarge ? Large.of(space, key, Type.list, found) : undefined;
    this.count = this.#large?.head.count ?? countOf(Type.list, found);
  }

  get isLarge(): boolean {
    return this.#large !== undefined;
  }

  /** The members with these ranks, as `cache/keyspace/packed.ts` has them. */
  slice(first: number, end: number): Span {
    if (end <= first) return nothing;
    if (this.#large !== undefined) return this.#large.ranks.slice(first, end - first);
    const all = new Members(Type.list, this.#found);
    const from = placeOf(all, first);
    return new Span().of(all.bytes, from, placeOf(all, end - first));
  }

  /** The ranks of those members that are the value, from the last one on if `isReverse`; looks at `countMax` members. */
  *find(value: Span, isReverse: boolean, countMax: number = this.count): Generator<number> {
    const all = Math.min(this.count, countMax);
    for (let seen = 0; seen < all; seen += pageMembers) {
      const end = Math.min(seen + pageMembers, all);
      const first = isReverse ? this.count - end : seen;
      const page = new Members(Type.list, this.slice(first, first + end - seen));
      const ranks: number[] = [];
      for (let rank = first + page.skip(end, value.length); page.next(); ) {
        if (isSame(value, page.bytes, page.nameFrom, page.nameTo)) ranks.push(rank);
        rank += 1 + page.skip(end, value.length);
      }
      yield* isReverse ? ranks.reverse() : ranks;
    }
  }

  /** Takes out the members in these ranges, which are in their order, and puts the values where the first one begins. */
  splice(ranges: readonly Range[], values: readonly Span[] = []): Failure | undefined {
    const removed = ranges.reduce((sum, [first, end]) => sum + end - first, 0);
    if (removed === 0 && values.length === 0) return undefined;
    if (this.#large === undefined) return this.#spliceSmall(ranges, values);
    if (removed === this.count && values.length === 0) {
      this.#space.delete(this.#key);
      return undefined;
    }
    const { head, ranks } = this.#large;
    edit.of(nothing);
    for (const value of values) edit.putText(value);
    let grownBytes = edit.size;
    if (grownBytes > storedBytesMax && values.length > 1) return tooLarge;
    const isTooLarge = head.sizeBytes + grownBytes > listBytesMax || this.count + values.length > membersMax;
    if (grownBytes > 0 && isTooLarge) return isFull;
    // First: a tree always has a member.
    if (grownBytes > 0) ranks.insert(ranges[0]![0], new Span().of(edit.bytes, 0, edit.size));
    for (const [first, end] of [...ranges].reverse()) {
      grownBytes -= ranks.remove(first + values.length, end - first);
    }
    this.#large.changed(values.length - removed, grownBytes);
    return undefined;
  }

  #spliceSmall(ranges: readonly Range[], values: readonly Span[]): Failure | undefined {
    const all = new Members(Type.list, this.#found);
    edit.of(this.#found);
    let [rank, coming] = [0, values];
    for (const [first, end] of ranges) {
      edit.replace(placeOf(all, first - rank), placeOf(all, end - first));
      for (const value of coming) edit.putText(value);
      [rank, coming] = [end, []];
    }
    return change(this.#space, this.#key, Type.list, this.#found, edit);
  }
}

/** Where so many members further the next one begins. */
function placeOf(all: Members, count: number): number {
  all.skip(count);
  return all.end;
}

/** Values: what is put in, one after the other; {@link ListFlag}s. How many members there are then. */
export const listPush: Execute = (space, { keys, values, flags }) => {
  const list = List.under(space, keys[0]!);
  if (list === undefined) return wrongType;
  const { count } = list;
  if (count === 0 && (flags & ListFlag.ifPresent) !== 0) return 0;
  const isLast = (flags & ListFlag.last) !== 0;
  const at = isLast ? count : 0;
  return list.splice([[at, at]], isLast ? values : [...values].reverse()) ?? count + values.length;
};

/** Numbers: the first and the last rank; negative ones are counted from the end. The members, as `cache/keyspace/packed.ts` has them. */
export const listRange: Execute = (space, { keys, numbers }) => {
  const list = List.under(space, keys[0]!);
  if (list === undefined) return wrongType;
  const [first, end] = ranksIn(numbers, list.count);
  return end - first > answerMembersMax ? tooMany : list.slice(first, end);
};

/** The same: they stay, and all others go. OK. */
export const listTrim: Execute = (space, { keys, numbers }) => {
  const list = List.under(space, keys[0]!);
  if (list === undefined) return wrongType;
  const { count } = list;
  const [first, end] = ranksIn(numbers, count);
  const others: Range[] = end > first ? [[0, first]] : [[0, count]];
  if (end > first) others.push([end, count]);
  return list.splice(others.filter(([from, to]) => to > from)) ?? ok;
};

/**
 * Number: how many; {@link ListFlag}s. Takes members out of the first of these lists that is there. Null if none is, else which one, and the members, as `cache/keyspace/packed.ts` has
 * them.
 */
export const listTake: Execute = (space, { keys, numbers, flags }) => {
  for (const [i, key] of keys.entries()) {
    const list = List.under(space, key);
    if (list === undefined) return wrongType;
    if (list.count === 0) continue;
    const count = Math.min(numbers[0]!, list.count);
    if (count > answerMembersMax) return tooMany;
    const first = (flags & ListFlag.last) === 0 ? 0 : list.count - count;
    const taken = Buffer.from(list.slice(first, first + count).buffer);
    list.splice([[first, first + count]]);
    return [i, spanOf(taken)];
  }
  return null;
};

/** Number: a rank; value: what is put in place of the member there. OK. */
export const listSet: Execute = (space, { keys, values, numbers }) => {
  const list = List.under(space, keys[0]!);
  if (list === undefined) return wrongType;
  if (list.count === 0) return { failure: "ERR no such key" };
  const rank = numbers[0]! < 0 ? numbers[0]! + list.count : numbers[0]!;
  if (rank < 0 || rank >= list.count) return { failure: "ERR index out of range" };
  return list.splice([[rank, rank + 1]], values) ?? ok;
};

/** Values: a member, and what is put in front of the first such one, or with {@link ListFlag} `last` behind it. How many there are then, 0 if there is no list, -1 if no such member. */
export const listInsert: Execute = (space, { keys, values, flags }) => {
  const list = List.under(space, keys[0]!);
  if (list === undefined) return wrongType;
  const { count } = list;
  const [rank] = list.find(values[0]!, false);
  if (rank === undefined) return count === 0 ? 0 : -1;
  const at = flags === ListFlag.last ? rank + 1 : rank;
  return list.splice([[at, at]], values.slice(1)) ?? count + 1;
};

/** Value: members that go; number: how many at most, 0 for all; if it is negative, the last ones. How many they were. */
export const listRemove: Execute = (space, { keys, values, numbers }) => {
  const list = List.under(space, keys[0]!);
  if (list === undefined) return wrongType;
  const [count] = numbers as [number];
  const ranges: Range[] = [];
  for (const rank of list.find(values[0]!, count < 0)) {
    ranges.push([rank, rank + 1]);
    if (ranges.length === Math.abs(count)) break;
    if (list.isLarge && ranges.length > touchedMax) return tooMany;
  }
  return list.splice(count < 0 ? ranges.reverse() : ranges) ?? ranges.length;
};

/**
 * Value: a member; numbers: with which of its places to begin, negative ones counted from the end; how many are wanted, 0 for all; how many members to look at, 0 for all.
 * Their ranks.
 */
export const listFind: Execute = (space, { keys, values, numbers }) => {
  const list = List.under(space, keys[0]!);
  if (list === undefined) return wrongType;
  const [from, count, seenMax] = numbers as [number, number, number];
  const ranks: number[] = [];
  let passed = 1;
  for (const rank of list.find(values[0]!, from < 0, seenMax || undefined)) {
    if (passed++ < Math.abs(from)) continue;
    ranks.push(rank);
    if (ranks.length === count) break;
    if (ranks.length > answerMembersMax) return tooMany;
  }
  return ranks;
};

/** Keys: from, to; {@link ListFlag}s. Takes a member from the one and puts it into the other, which may be the same. The member, or null if there is none. */
export const listMove: Execute = (space, operation) => {
  const [from, to] = operation.keys as readonly [Key, Key];
  const list = List.under(space, from);
  if (list === undefined) return wrongType;
  if (list.count === 0) return null;
  const last = operation.flags & ListFlag.last;
  const first = last === 0 ? 0 : list.count - 1;
  const member = new Members(Type.list, list.slice(first, first + 1));
  member.next();
  const value = spanOf(Buffer.from(member.bytes.subarray(member.nameFrom, member.nameTo)));
  const flags = (operation.flags & ListFlag.toLast) === 0 ? 0 : ListFlag.last;
  // First, as in Redis: a list that had only this member stays what it is.
  const pushed = carryOut(space, listPush, {
    code: Code.listPush,
    keys: [to],
    values: [value],
    numbers: [],
    flags,
  });
  if (isFailure(pushed)) return pushed;
  carryOut(space, listTake, { code: Code.listTake, keys: [from], values: [], numbers: [1], flags: last });
  return value;
};

/** As what its changes are told. */
function carryOut(space: Keyspace, execute: Execute, operation: Operation): Result {
  space.by = operation;
  return execute(space, operation);
}
