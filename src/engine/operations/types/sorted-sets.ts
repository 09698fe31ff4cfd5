/**
 * Operations on sorted sets. Results and failures match the corresponding Redis commands. Scores are encoded
 * as in `engine/keyspace/packed.ts`.
 */
import { Type } from "../../../storage/extension.ts";
import { type Key, Span, spanOf } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import { boundaryAt, compareScored, type Scored } from "../../keyspace/boundaries.ts";
import { Fragment } from "../../keyspace/fragments.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { compareNames, Names } from "../../keyspace/names.ts";
import {
  countOf,
  Edit,
  memberTooLarge,
  PackedCursor,
  scoreAt,
  scoreBytes,
  sortedNameBytesMax,
  tooMany,
  writeScore,
} from "../../keyspace/packed.ts";
import { type Failure, wrongType } from "../../results/result.ts";
import { change, collectionOf } from "./collections.ts";
import { changeEach, Large, readEach, touchedMax } from "./large.ts";
import type { Execute } from "./strings.ts";

/** Flags of {@link sortedAdd}: ZADD's NX, XX, GT, LT, CH and INCR. */
export const AddFlag = { ifAbsent: 1, ifPresent: 2, ifGreater: 4, ifLess: 8, changed: 16, add: 32 } as const;

const edit = new Edit();
const notANumber: Failure = { failure: "ERR resulting score is not a number (NaN)" };

/**
 * Flags: {@link AddFlag}. Returns the number of new members, plus updated ones with `changed`. With `add`,
 * returns the new score, or null if the conditions aren't met.
 */
export const sortedAdd: Execute<"sortedAdd"> = (keyspace, { keys, values, flags }) => {
  const found = collectionOf(keyspace, keys[0]!, Type.sortedSet);
  if (found === undefined) return wrongType;
  const outcome: Outcome = { added: 0, changed: 0, isDone: false, score: Number.NaN };
  const failed = keyspace.isLarge
    ? addToLarge(Large.of(keyspace, keys[0]!, Type.sortedSet, found), values, flags, outcome)
    : addTo(keyspace, keys[0]!, found, values, flags, outcome);
  if (!Array.isArray(failed)) return failed;
  if ((flags & AddFlag.add) !== 0) return outcome.isDone ? scoreOf(outcome.score) : null;
  return (flags & AddFlag.changed) === 0 ? outcome.added : outcome.added + outcome.changed;
};

interface Outcome {
  added: number;
  changed: number;
  /** Whether the conditions were met for at least one member. */
  isDone: boolean;
  /** The resulting score of the first member. */
  score: number;
}

/** Returns the members that were added or rescored, or a failure. */
function addTo(
  keyspace: Keyspace,
  key: Key,
  found: Span,
  values: readonly Span[],
  flags: number,
  outcome: Outcome,
): Moved[] | Failure {
  if (values.length === 2) return addOne(keyspace, key, found, values[0]!, values[1]!, flags, outcome);
  const names = new Names(values, keyspace.store.seed, 2);
  const { scores, offsets } = scoresOf(found, names);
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
    moved.push({ name: names.at(i), score: after[i]!, offset: offsets[i]!, before: scores[i]! });
  }
  if (moved.length === 0) return moved;
  const edit = key instanceof Fragment ? replaceScores(found, moved) : offset(found, moved);
  return change(keyspace, key, Type.sortedSet, found, edit) ?? moved;
}

/** Fast path of {@link addTo} for a single member, the common case. */
function addOne(
  keyspace: Keyspace,
  key: Key,
  found: Span,
  name: Span,
  given: Span,
  flags: number,
  outcome: Outcome,
): Moved[] | Failure {
  const all = new PackedCursor(Type.sortedSet, found);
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
  const moved: Moved = { name, score, offset: isThere ? all.from : -1, before };
  const edit = key instanceof Fragment ? replaceScores(found, [moved]) : placeOne(found, moved, all.end);
  return change(keyspace, key, Type.sortedSet, found, edit) ?? [moved];
}

/** `end` is the end offset of the member being moved, if it exists. */
function placeOne(found: Span, moved: Moved, end: number): Edit {
  const boundary = boundaryAt(moved.score, moved.name);
  const all = new PackedCursor(Type.sortedSet, found);
  let at = found.to;
  all.skipBelow(moved.score);
  while (all.next()) {
    if (!boundary.isAfter(all)) continue;
    at = all.from;
    break;
  }
  edit.of(found);
  const { offset } = moved;
  if (offset < 0 || at < offset) put(moved, at);
  if (offset >= 0) edit.replace(offset, end);
  if (offset >= 0 && at >= offset) {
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
  const { keyspace, ranks } = large;
  // Updating the rank tree dominates the cost, so the member limit is half that of other collections.
  if (values.length > touchedMax) return tooMany;
  if (values[0]!.length > sortedNameBytesMax) return memberTooLarge;
  let failure: Failure | undefined;
  const coming: Scored[] = [];
  const going: Scored[] = [];
  const addToFragment = (fragment: Fragment, some: readonly Span[]): number => {
    const { added } = outcome;
    const members = collectionOf(keyspace, fragment, Type.sortedSet)!;
    const moved = addTo(keyspace, fragment, members, some, flags, outcome);
    if (!Array.isArray(moved)) {
      failure = moved;
      return 0;
    }
    for (const one of moved) {
      coming.push(one);
      if (!Number.isNaN(one.before)) going.push({ score: one.before, name: one.name });
    }
    return outcome.added - added;
  };
  const failed = changeEach(large, values, 2, 1, addToFragment, () => {
    // Add before removing, so that the tree is never empty.
    ranks.change(coming, 1);
    ranks.change(going, -1);
  });
  return failure ?? (typeof failed === "number" ? [] : failed);
}

/**
 * The member's new score, or undefined if a condition leaves it unchanged. `before` is NaN if the member is
 * missing.
 */
function next(before: number, given: number, flags: number): number | undefined {
  const isThere = !Number.isNaN(before);
  if ((flags & (isThere ? AddFlag.ifAbsent : AddFlag.ifPresent)) !== 0) return undefined;
  const score = isThere && (flags & AddFlag.add) !== 0 ? before + given : given;
  if (isThere && (flags & AddFlag.ifGreater) !== 0 && score <= before) return undefined;
  if (isThere && (flags & AddFlag.ifLess) !== 0 && score >= before) return undefined;
  return score;
}

/** By name index: the member's score (NaN if missing) and offset (-1 if missing). */
function scoresOf(found: Span, names: Names): { scores: Float64Array; offsets: Int32Array } {
  const scores = new Float64Array(names.length).fill(Number.NaN);
  const offsets = new Int32Array(names.length).fill(-1);
  const all = new PackedCursor(Type.sortedSet, found);
  for (let left = names.count; left > 0; left--) {
    const i = names.next(all);
    if (i < 0) break;
    scores[i] = all.score;
    offsets[i] = all.from;
  }
  return { scores, offsets };
}

interface Moved {
  readonly name: Span;
  readonly score: number;
  /** The member's previous offset; -1 if it is new. */
  readonly offset: number;
  /** The previous score; NaN if the member is new. */
  readonly before: number;
}

/** Builds the edit that moves members to their sorted positions. */
function offset(found: Span, moved: Moved[]): Edit {
  const coming = moved.sort(compareScored);
  const going = new Set(moved.map((one) => one.offset));
  going.delete(-1);
  const all = new PackedCursor(Type.sortedSet, found);
  edit.of(found);
  let i = 0;
  while ((i < coming.length || going.size > 0) && all.next()) {
    for (; i < coming.length && isBefore(coming[i]!, all); i++) put(coming[i]!, all.from);
    if (going.delete(all.from)) edit.replace(all.from, all.end);
  }
  for (; i < coming.length; i++) put(coming[i]!, found.to);
  return edit;
}

/** Hashed fragments are unordered, so scores are updated in place and new members appended. */
function replaceScores(found: Span, moved: readonly Moved[]): Edit {
  edit.of(found);
  for (const { offset: at, score } of moved.length > 1 ? moved.toSorted(byPlace) : moved) {
    if (at < 0) continue;
    edit.replace(at, at + scoreBytes);
    edit.putScore(score);
  }
  for (const one of moved) if (one.offset < 0) put(one, found.to);
  return edit;
}

function byPlace(a: Moved, b: Moved): number {
  return a.offset - b.offset;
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

function isBefore({ score, name }: Moved, { bytes, nameFrom, nameTo, score: its }: PackedCursor): boolean {
  return score < its || (score === its && compareNames(name, other.of(bytes, nameFrom, nameTo)) < 0);
}

function scoreOf(score: number): Span {
  const bytes = Buffer.allocUnsafe(scoreBytes);
  writeScore(bytes, 0, score);
  return spanOf(bytes);
}

/** Returns the score of each name, or null. */
export const sortedScores: Execute<"sortedScores"> = (keyspace, operation) => {
  const { keys, values } = operation;
  const found = collectionOf(keyspace, keys[0]!, Type.sortedSet);
  if (found === undefined) return wrongType;
  if (keyspace.isLarge)
    return readEach(Large.of(keyspace, keys[0]!, Type.sortedSet, found), sortedScores, operation);
  const names = new Names(values, keyspace.store.seed);
  const scores: (Span | null)[] = values.map(() => null);
  const all = new PackedCursor(Type.sortedSet, found);
  for (let left = names.count; left > 0; left--) {
    const i = names.next(all);
    if (i < 0) break;
    scores[i] = new Span().of(all.bytes, all.from, all.from + scoreBytes);
  }
  return names.eachOf(scores);
};

/** Flags: 1 to count from the end. Returns the member's zero-based rank, or null. */
export const sortedRank: Execute<"sortedRank"> = (keyspace, { keys, values, flags }) => {
  const name = values[At.sortedRank.name]!;
  const found = collectionOf(keyspace, keys[0]!, Type.sortedSet);
  if (found === undefined) return wrongType;
  if (keyspace.isLarge) {
    const large = Large.of(keyspace, keys[0]!, Type.sortedSet, found);
    const near = new PackedCursor(Type.sortedSet, large.with(name));
    if (!near.find(name)) return null;
    const before = large.ranks.rankOf(near.score, name);
    return flags === 1 ? large.head.count - 1 - before : before;
  }
  const all = new PackedCursor(Type.sortedSet, found);
  if (!all.find(name)) return null;
  const others =
    flags === 1 ? other.of(found.bytes, all.end, found.to) : other.of(found.bytes, found.from, all.from);
  return countOf(Type.sortedSet, others);
};
