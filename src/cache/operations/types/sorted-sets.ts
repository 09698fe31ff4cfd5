/** Operations on sorted sets. Their results and failures are those of the Redis commands that they stand for; scores are bytes, as `cache/keyspace/packed.ts` has them. */
import { Type } from "../../../storage/extension.ts";
import { type Key, Span, spanOf } from "../../../storage/span.ts";
import { boundaryAt } from "../../keyspace/boundaries.ts";
import { Fragment } from "../../keyspace/fragments.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { compareNames, Names } from "../../keyspace/names.ts";
import {
  countOf,
  Edit,
  Members,
  memberTooLarge,
  scoreAt,
  scoreBytes,
  sortedNameBytesMax,
  tooMany,
  writeScore,
} from "../../keyspace/packed.ts";
import { type Failure, type Result, wrongType } from "../../keyspace/result.ts";
import { change, collectionOf } from "./collections.ts";
import { changeEach, Large, readEach, touchedMax } from "./large.ts";
import type { Execute } from "./strings.ts";

/** Of {@link sortedAdd}: whom it is for, and what it answers with; `add`: the scores are added to those that there are. */
export const AddFlag = { ifAbsent: 1, ifPresent: 2, ifGreater: 4, ifLess: 8, changed: 16, add: 32 } as const;

const edit = new Edit();
const notANumber: Failure = { failure: "ERR resulting score is not a number (NaN)" };

/**
 * Values: names, each with its score behind it; {@link AddFlag}s. How many members are new, with `changed` those with another score too; with `add` the new
 * score, or null if the conditions don't hold.
 */
export const sortedAdd: Execute = (space, { keys, values, flags }) => {
  const found = collectionOf(space, keys[0]!, Type.sortedSet);
  if (found === undefined) return wrongType;
  const outcome: Outcome = { added: 0, changed: 0, isDone: false, score: Number.NaN };
  const failed = space.isLarge
    ? addToLarge(Large.of(space, keys[0]!, Type.sortedSet, found), values, flags, outcome)
    : addTo(space, keys[0]!, found, values, flags, outcome);
  if (!Array.isArray(failed)) return failed;
  if ((flags & AddFlag.add) !== 0) return outcome.isDone ? scoreOf(outcome.score) : null;
  return (flags & AddFlag.changed) === 0 ? outcome.added : outcome.added + outcome.changed;
};

interface Outcome {
  added: number;
  changed: number;
  /** The conditions hold for some of them. */
  isDone: boolean;
  /** Of the first one, then. */
  score: number;
}

/** Returns who has another score now, or why nobody has. */
function addTo(
  space: Keyspace,
  key: Key,
  found: Span,
  values: readonly Span[],
  flags: number,
  outcome: Outcome,
): Moved[] | Failure {
  if (values.length === 2) return addOne(space, key, found, values[0]!, values[1]!, flags, outcome);
  const names = new Names(values, space.store.seed, 2);
  const { scores, places } = scoresOf(found, names);
  const after = scores.slice();
  for (let i = 0; i < names.length; i++) {
    const { bytes, from, to } = names.at(i);
    const which = names.indexOf(bytes, from, to);
    const before = after[which]!;
    const given = values[2 * i + 1]!;
    const score = next(before, scoreAt(given.bytes, given.from), flags);
    if (score === undefined) continue;
    if (Number.isNaN(score)) return notANumber;
    outcome.isDone = true;
    if (Number.isNaN(before)) outcome.added++;
    else if (score !== before) outcome.changed++;
    after[which] = score;
  }
  outcome.score = after[0]!;
  const moved: Moved[] = [];
  for (let i = 0; i < names.length; i++) {
    if (after[i] === scores[i] || Number.isNaN(after[i])) continue;
    moved.push({ name: names.at(i), score: after[i]!, place: places[i]!, before: scores[i]! });
  }
  if (moved.length === 0) return moved;
  const edit = key instanceof Fragment ? replaceScores(found, moved) : place(found, moved);
  return change(space, key, Type.sortedSet, found, edit) ?? moved;
}

/** The same of one member, as most requests have. */
function addOne(
  space: Keyspace,
  key: Key,
  found: Span,
  name: Span,
  given: Span,
  flags: number,
  outcome: Outcome,
): Moved[] | Failure {
  const all = new Members(Type.sortedSet, found);
  const isThere = all.find(name);
  const before = isThere ? all.score : Number.NaN;
  const score = next(before, scoreAt(given.bytes, given.from), flags);
  outcome.score = score ?? before;
  if (score === undefined) return [];
  if (Number.isNaN(score)) return notANumber;
  outcome.isDone = true;
  if (score === before) return [];
  if (isThere) outcome.changed++;
  else outcome.added++;
  const moved: Moved = { name, score, place: isThere ? all.from : -1, before };
  const edit = key instanceof Fragment ? replaceScores(found, [moved]) : placeOne(found, moved, all.end);
  return change(space, key, Type.sortedSet, found, edit) ?? [moved];
}

/** `end`: where it ends that is to move, if it is there. */
function placeOne(found: Span, moved: Moved, end: number): Edit {
  const boundary = boundaryAt(moved.score, moved.name);
  const all = new Members(Type.sortedSet, found);
  let at = found.to;
  all.skipBelow(moved.score);
  while (all.next()) {
    if (!boundary.isBehind(all)) continue;
    at = all.from;
    break;
  }
  edit.of(found);
  const { place } = moved;
  if (place < 0 || at < place) put(moved, at);
  if (place >= 0) edit.replace(place, end);
  if (place >= 0 && at >= place) {
    if (at > end) edit.replace(at, at);
    putHere(moved);
  }
  return edit;
}

function addToLarge(
  large: Large,
  values: readonly Span[],
  flags: number,
  outcome: Outcome,
): Moved[] | Failure {
  const { space, ranks } = large;
  // Each has a rank, too, which takes longer than all else: half as many as of other collections.
  if (values.length > touchedMax) return tooMany;
  if (values[0]!.length > sortedNameBytesMax) return memberTooLarge;
  let failure: Failure | undefined;
  const failed = changeEach(large, values, 2, 1, (fragment, some) => {
    const { added } = outcome;
    const members = collectionOf(space, fragment, Type.sortedSet)!;
    const moved = addTo(space, fragment, members, some, flags, outcome);
    if (!Array.isArray(moved)) {
      failure = moved;
      return 0;
    }
    for (const { name, score, before } of moved) {
      // First: one that has no other member is never empty.
      ranks.add(score, name);
      if (!Number.isNaN(before)) ranks.removeOne(before, name);
    }
    return outcome.added - added;
  });
  return failure ?? (typeof failed === "number" ? [] : failed);
}

/** NaN: there is no such member. Undefined: it stays as it is. */
function next(before: number, given: number, flags: number): number | undefined {
  const isThere = !Number.isNaN(before);
  if ((flags & (isThere ? AddFlag.ifAbsent : AddFlag.ifPresent)) !== 0) return undefined;
  const score = isThere && (flags & AddFlag.add) !== 0 ? before + given : given;
  if (isThere && (flags & AddFlag.ifGreater) !== 0 && score <= before) return undefined;
  if (isThere && (flags & AddFlag.ifLess) !== 0 && score >= before) return undefined;
  return score;
}

/** By the number of a name, its member's score, NaN if there is none, and where that begins, or -1. */
function scoresOf(found: Span, names: Names): { scores: Float64Array; places: Int32Array } {
  const scores = new Float64Array(names.length).fill(Number.NaN);
  const places = new Int32Array(names.length).fill(-1);
  const all = new Members(Type.sortedSet, found);
  for (let left = names.count; left > 0; left--) {
    const i = names.next(all);
    if (i < 0) break;
    scores[i] = all.score;
    places[i] = all.from;
  }
  return { scores, places };
}

interface Moved {
  readonly name: Span;
  readonly score: number;
  /** Where it was; -1: nowhere. */
  readonly place: number;
  /** NaN: none. */
  readonly before: number;
}

/** Takes members from where they were, and puts them where they belong. */
function place(found: Span, moved: Moved[]): Edit {
  const coming = moved.sort((a, b) => a.score - b.score || compareNames(a.name, b.name));
  const going = new Set(moved.map((one) => one.place));
  going.delete(-1);
  const all = new Members(Type.sortedSet, found);
  edit.of(found);
  let i = 0;
  while ((i < coming.length || going.size > 0) && all.next()) {
    for (; i < coming.length && isBefore(coming[i]!, all); i++) put(coming[i]!, all.from);
    if (going.delete(all.from)) edit.replace(all.from, all.end);
  }
  for (; i < coming.length; i++) put(coming[i]!, found.to);
  return edit;
}

/** In a fragment the order means nothing: members stay where they are, and others come last. */
function replaceScores(found: Span, moved: readonly Moved[]): Edit {
  edit.of(found);
  for (const { place: at, score } of moved.length > 1 ? moved.toSorted(byPlace) : moved) {
    if (at < 0) continue;
    edit.replace(at, at + scoreBytes);
    edit.putScore(score);
  }
  for (const one of moved) if (one.place < 0) put(one, found.to);
  return edit;
}

function byPlace(a: Moved, b: Moved): number {
  return a.place - b.place;
}

function put(moved: Moved, at: number): void {
  edit.replace(at, at);
  putHere(moved);
}

function putHere({ score, name }: Moved): void {
  edit.putScore(score);
  edit.putText(name);
}

const other = new Span();

function isBefore({ score, name }: Moved, { bytes, nameFrom, nameTo, score: its }: Members): boolean {
  return score < its || (score === its && compareNames(name, other.of(bytes, nameFrom, nameTo)) < 0);
}

function scoreOf(score: number): Span {
  const bytes = Buffer.allocUnsafe(scoreBytes);
  writeScore(bytes, 0, score);
  return spanOf(bytes);
}

/** Values: names. The score of each, or null. */
export const sortedScores: Execute = (space, operation) => {
  const { keys, values } = operation;
  const found = collectionOf(space, keys[0]!, Type.sortedSet);
  if (found === undefined) return wrongType;
  if (space.isLarge)
    return readEach(Large.of(space, keys[0]!, Type.sortedSet, found), sortedScores, operation);
  const names = new Names(values, space.store.seed);
  const scores: Result[] = values.map(() => null);
  const all = new Members(Type.sortedSet, found);
  for (let left = names.count; left > 0; left--) {
    const i = names.next(all);
    if (i < 0) break;
    scores[i] = new Span().of(all.bytes, all.from, all.from + scoreBytes);
  }
  return names.eachOf(scores);
};

/** Value: a name; flags 1: counted from the last. Its place among all, from 0, or null. */
export const sortedRank: Execute = (space, { keys, values, flags }) => {
  const found = collectionOf(space, keys[0]!, Type.sortedSet);
  if (found === undefined) return wrongType;
  if (space.isLarge) {
    const large = Large.of(space, keys[0]!, Type.sortedSet, found);
    const near = new Members(Type.sortedSet, large.with(values[0]!));
    if (!near.find(values[0]!)) return null;
    const before = large.ranks.rankOf(near.score, values[0]!);
    return flags === 1 ? large.head.count - 1 - before : before;
  }
  const all = new Members(Type.sortedSet, found);
  if (!all.find(values[0]!)) return null;
  const others =
    flags === 1 ? other.of(found.bytes, all.end, found.to) : other.of(found.bytes, found.from, all.from);
  return countOf(Type.sortedSet, others);
};
