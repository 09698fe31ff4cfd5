/**
 * Collections that have outgrown one entry: see `engine/keyspace/fragments.ts`. Each fragment is read and
 * changed as a small collection, so an operation's cost depends only on the fragments that it touches.
 */
import { Flag, largeFlagsOf, Type } from "../../../storage/extension.ts";
import { copyBytes, type Key, type Span, spanOf } from "../../../storage/span.ts";
import type { Scored } from "../../keyspace/boundaries.ts";
import { flagsBytes } from "../../keyspace/entry.ts";
import {
  decodeHead,
  encodeHead,
  type Fragment,
  firstNodeNumber,
  fragmentBytesOf,
  fragmentOf,
  type Head,
  hashesOf,
  idBytes,
  isReserved,
  newId,
  numberOf,
  originOf,
  storedIn,
} from "../../keyspace/fragments.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { valueSizeBytesMax } from "../../keyspace/limits.ts";
import { Names } from "../../keyspace/names.ts";
import type { Operation } from "../../keyspace/operation.ts";
import {
  answerBytesMax,
  answerMembersMax,
  countOf,
  memberTooLarge,
  PackedCursor,
  storedBytesMax,
  tooLarge,
  tooMany,
} from "../../keyspace/packed.ts";
import { Ranks } from "../../keyspace/ranks.ts";
import { type Failure, isFailure, type Result, succeeded } from "../../results/result.ts";

/** Limits the total size of a collection's members. */
const largeBytesMax = 256 * 1024 * 1024;
const isFull: Failure = {
  failure: `ERR OPERATION_TOO_LARGE a hash, set or sorted set is limited to ${largeBytesMax} bytes`,
};
const hashes = 2 ** 32;
/** Members that one operation looks up or changes: each takes up to ten microseconds. */
export const touchedMax = 4_096;
/** Members over this size get more than one fragment each, so that they rarely share one. */
const sparseBytes = 16 * 1_024;
/** Limits the bytes that one write moves between fragments. After a very large member, later writes do the rest. */
const resizedBytesMax = 2 * storedBytesMax;
/** Rewriting a fragment takes about as long as moving this much. */
const rewriteBytes = 1_024;
const lengthBytesMax = 4;

function fragmentsWanted(head: Pick<Head, "count" | "sizeBytes">): number {
  const { count, sizeBytes } = head;
  return Math.ceil(Math.min(sizeBytes / fragmentBytesOf(head), Math.max(count, sizeBytes / sparseBytes)));
}

export class Large {
  readonly head: Head;
  readonly keyspace: Keyspace;
  readonly #key: Key;
  readonly type: number;

  /** `head` is the value stored at the key. */
  static of(keyspace: Keyspace, key: Key, type: number, head: Span): Large {
    return new Large(keyspace, key, type, decodeHead(head));
  }

  private constructor(keyspace: Keyspace, key: Key, type: number, head: Head) {
    this.keyspace = keyspace;
    this.#key = key;
    this.type = type;
    this.head = head;
  }

  /** Replaces the key's value with a large collection of these packed members. */
  static store(keyspace: Keyspace, key: Key, type: number, members: Span, endsAtMs: number): void {
    const sizeBytes = members.length;
    const count = countOf(type, members);
    const head: Head = {
      id: newId(keyspace.version, keyspace.changes),
      count,
      sizeBytes,
      fragments: type === Type.list ? 0 : fragmentsWanted({ count, sizeBytes }),
      root: 0,
      height: 0,
      next: firstNodeNumber,
    };
    const large = new Large(keyspace, key, type, head);
    // Copy the members first, because they may point into an entry that is about to change.
    const fragmentsWith = head.fragments === 0 ? [] : large.#divided(members);
    const ordered = large.#hasRanks ? spanOf(Buffer.from(members.buffer)) : undefined;
    if (ordered !== undefined) large.ranks.build(ordered);
    keyspace.setFlagged(key, large.#encoded(), endsAtMs);
    for (const [number, value] of fragmentsWith) keyspace.setFlagged(fragmentOf(head, number), value, 0);
  }

  /** The ordered tree of a sorted set or list. A list stores its elements only here. */
  get ranks(): Ranks {
    return new Ranks(this.keyspace, this.head, this.type);
  }

  get #hasRanks(): boolean {
    return this.type === Type.sortedSet || this.type === Type.list;
  }

  /** The members of the fragment that would hold this name. */
  with({ bytes, from, to }: Span): Span {
    return this.near(this.keyspace.store.access.hash(bytes, from, to) >>> 0);
  }

  /**
   * Groups the values by fragment, and calls `visit` for each fragment with its values and their indexes.
   * Values come in tuples of `step`, each starting with a member name.
   */
  each(
    values: readonly Span[],
    step: number,
    visit: (fragment: Fragment, values: readonly Span[], indexes: readonly number[]) => void,
  ): void {
    // Internal lookups must not count as hits or misses.
    const { keyspace } = this;
    const { hits, misses } = keyspace;
    if (values.length === step) visit(fragmentOf(this.head, this.#numberOf(values[0]!)), values, [0]);
    else {
      const groups = new Map<number, number[]>();
      for (let i = 0; i < values.length; i += step) {
        const number = this.#numberOf(values[i]!);
        const group = groups.get(number);
        if (group === undefined) groups.set(number, [i]);
        else group.push(i);
      }
      for (const [number, indexes] of groups) {
        const group: Span[] = [];
        for (const index of indexes) for (let i = index; i < index + step; i++) group.push(values[i]!);
        visit(fragmentOf(this.head, number), group, indexes);
      }
    }
    keyspace.hits = hits;
    keyspace.misses = misses;
  }

  /** Whether every fragment still fits in an entry once these members are stored. For `step`, see {@link each}. */
  hasRoomFor(values: readonly Span[], step: number): boolean {
    if (this.head.sizeBytes + packedBytesOf(values) <= valueSizeBytesMax) return true;
    let hasRoom = true;
    this.each(values, step, ({ number }, some) => {
      let sizeBytes = this.#bytesIn(number) + packedBytesOf(some);
      if (sizeBytes <= valueSizeBytesMax) return;
      const replaced = new Names(some, this.keyspace.store.seed, step);
      for (const all = this.#all(number); replaced.next(all) >= 0;) sizeBytes -= all.end - all.from;
      hasRoom &&= sizeBytes <= valueSizeBytesMax;
    });
    return hasRoom;
  }

  /** Removes members of a sorted set from its tree. Call it before removing them from their fragments. */
  removeRanks(values: readonly Span[]): void {
    const names = new Names(values, this.keyspace.store.seed);
    const going: Scored[] = [];
    for (let i = 0; i < names.length; i++) {
      if (names.last[i]! < 0) continue;
      const near = new PackedCursor(this.type, this.with(names.at(i)));
      if (near.find(names.at(i))) going.push({ score: near.score, name: names.at(i) });
    }
    this.ranks.change(going, -1);
  }

  /** Updates the head after fragments have changed. `count` and `grownBytes` are deltas. */
  changed(count: number, grownBytes: number): void {
    const { head } = this;
    head.count += count;
    head.sizeBytes += grownBytes;
    if (head.count === 0) {
      this.keyspace.delete(this.#key);
      return;
    }
    if (this.type !== Type.list) this.#resize();
    const encoded = encodeHead(head);
    encoded.from += idBytes;
    this.keyspace.patch(this.#key, idBytes, encoded.length, encoded);
  }

  /** All members, packed. Sorted sets and lists are in order. */
  whole(): Span {
    if (this.#hasRanks) return this.ranks.slice(0, this.head.count);
    const parts: Buffer[] = [];
    for (let number = 0; number < this.head.fragments; number++) parts.push(this.#membersOf(number));
    return spanOf(Buffer.concat(parts, this.head.sizeBytes));
  }

  /** Yields all members in chunks of about `sizeBytes`, in no particular order. Not for lists. */
  *parts(sizeBytes: number): Generator<Buffer> {
    let part: Buffer[] = [];
    let partBytes = 0;
    for (let number = 0; number < this.head.fragments; number++) {
      const members = this.#membersOf(number);
      part.push(members);
      partBytes += members.length;
      if (partBytes < sizeBytes && number < this.head.fragments - 1) continue;
      if (partBytes > 0) yield Buffer.concat(part);
      part = [];
      partBytes = 0;
    }
  }

  /**
   * Visits the members whose hashes are at or above the cursor, fragment by fragment, while `shouldContinue` returns
   * true. Returns the next cursor, which is 2^32 at the end.
   */
  scan(cursor: number, visit: (all: PackedCursor) => void, shouldContinue: () => boolean): number {
    let from = cursor;
    while (from < hashes && shouldContinue()) {
      const number = numberOf(this.head, from);
      const { first, end } = hashesOf(this.head, number);
      const all = this.#all(number);
      while (all.next()) if (first === from || this.#hashOf(all) >= from) visit(all);
      from = end;
    }
    return from;
  }

  /** The members of the fragment that has that hash. */
  near(hash: number): Span {
    return spanOf(this.#membersOf(numberOf(this.head, hash)));
  }

  #all(number: number): PackedCursor {
    return new PackedCursor(this.type, spanOf(this.#membersOf(number)));
  }

  #membersOf(number: number): Buffer {
    return storedIn(this.keyspace.store, fragmentOf(this.head, number)).buffer;
  }

  #numberOf({ bytes, from, to }: Span): number {
    return numberOf(this.head, this.keyspace.store.access.hash(bytes, from, to) >>> 0);
  }

  #hashOf({ bytes, nameFrom, nameTo }: PackedCursor): number {
    return this.keyspace.store.access.hash(bytes, nameFrom, nameTo) >>> 0;
  }

  /** Groups members by fragment number, each group in the format of `Keyspace.setFlagged`. */
  #divided(members: Span): Map<number, Buffer> {
    const numbers: number[] = [];
    const ends = new Map<number, number>();
    const all = new PackedCursor(this.type, members);
    while (all.next()) {
      const number = numberOf(this.head, this.#hashOf(all));
      numbers.push(number);
      ends.set(number, (ends.get(number) ?? 0) + all.end - all.from);
    }
    const values = new Map<number, Buffer>();
    for (const [number, sizeBytes] of ends) {
      values.set(number, this.#packed([], sizeBytes));
      ends.set(number, flagsBytes);
    }
    const again = new PackedCursor(this.type, members);
    for (let i = 0; again.next(); i++) {
      const at = ends.get(numbers[i]!)!;
      copyBytes(again.bytes, again.from, again.end, values.get(numbers[i]!)!, at);
      ends.set(numbers[i]!, at + again.end - again.from);
    }
    return values;
  }

  /** Splits before a large member is added, because each round of splits would copy it. */
  prepareFor(name: Span, sizeBytes: number): void {
    // A split is a write, so it must be certain that the member is added. With ZADD XX it isn't.
    if (this.type !== Type.sortedSet && !new PackedCursor(this.type, this.with(name)).find(name))
      this.#resize(sizeBytes);
  }

  #resize(comingBytes = 0): void {
    const { head } = this;
    const wanted = fragmentsWanted({ count: head.count, sizeBytes: head.sizeBytes + comingBytes });
    for (let leftBytes = resizedBytesMax; leftBytes > 0;) {
      const { addedBytes } = this.keyspace;
      if (head.fragments < wanted) this.#split();
      else if (head.fragments > 4 * wanted && this.#mayJoin()) this.#join();
      else return;
      if (this.keyspace.addedBytes > addedBytes)
        leftBytes -= rewriteBytes + this.keyspace.addedBytes - addedBytes;
    }
  }

  #mayJoin(): boolean {
    const { fragments, sizeBytes } = this.head;
    if (sizeBytes <= valueSizeBytesMax) return true;
    return this.#bytesIn(fragments - 1) + this.#bytesIn(originOf(fragments - 1)) <= valueSizeBytesMax;
  }

  #bytesIn(number: number): number {
    return this.keyspace.store.valueLength(fragmentOf(this.head, number).buffer, this.keyspace.nowMs);
  }

  #split(): void {
    const { head, keyspace } = this;
    const to = head.fragments++;
    const from = originOf(to);
    const divided = this.#divided(spanOf(this.#membersOf(from)));
    const moved = divided.get(to);
    if (moved === undefined) return;
    const stays = divided.get(from);
    if (stays === undefined) keyspace.remove(fragmentOf(head, from));
    else keyspace.setFlagged(fragmentOf(head, from), stays, 0);
    keyspace.setFlagged(fragmentOf(head, to), moved, 0);
  }

  #join(): void {
    const { head } = this;
    const from = --head.fragments;
    const to = originOf(from);
    const coming = this.#membersOf(from);
    if (coming.length === 0) return;
    const joined = this.#packed([this.#membersOf(to), coming]);
    this.keyspace.remove(fragmentOf(head, from));
    this.keyspace.setFlagged(fragmentOf(head, to), joined, 0);
  }

  /** A fragment with these members and `moreBytes` of spare room, in the format of `Keyspace.setFlagged`. */
  #packed(parts: readonly Uint8Array[], moreBytes = 0): Buffer {
    const sizeBytes = parts.reduce((sum, { length }) => sum + length, flagsBytes);
    const value = Buffer.allocUnsafe(sizeBytes + moreBytes);
    let at = value.writeUInt32BE(((this.type << 16) | Flag.fragment) >>> 0);
    for (const part of parts) {
      value.set(part, at);
      at += part.length;
    }
    return value;
  }

  #encoded(): Buffer {
    const flags = Buffer.allocUnsafe(flagsBytes);
    // See `staging.ts`.
    const hidden = isReserved(this.#key) ? Flag.fragment : 0;
    flags.writeUInt32BE((largeFlagsOf(this.type) | hidden) >>> 0);
    return Buffer.concat([flags, encodeHead(this.head).buffer]);
  }
}

/** An upper bound. */
function packedBytesOf(values: readonly Span[]): number {
  return values.reduce((sum, { length }) => sum + lengthBytesMax + length, 0);
}

/** All members of the collection that was looked up last, or a failure if there are too many. */
export function wholeOf(
  keyspace: Keyspace,
  key: Key,
  type: number,
  found: Span,
  bytesMax: number = answerBytesMax,
): Span | Failure {
  if (!keyspace.isLarge) return found;
  const large = Large.of(keyspace, key, type, found);
  const { count, sizeBytes } = large.head;
  return count > answerMembersMax || sizeBytes > bytesMax ? tooMany : large.whole();
}

/** Executes a read in each fragment that holds one of its names. Returns a result per name, in the original order. */
export function readEach<R extends Result>(
  large: Large,
  execute: (keyspace: Keyspace, operation: Operation) => readonly R[] | Failure,
  operation: Operation,
): R[] | Failure {
  if (operation.values.length > touchedMax) return tooMany;
  const results: R[] = [];
  let failure: Failure | undefined;
  large.each(operation.values, 1, (fragment, values, indexes) => {
    const found = execute(large.keyspace, { ...operation, keys: [fragment], values });
    if (isFailure(found)) failure = found;
    else for (const [i, result] of found.entries()) results[indexes[i]!] = result;
  });
  return failure ?? results;
}

/**
 * Calls `change` for each affected fragment. `sign` is 1 to add members and -1 to remove them. Returns how
 * many were added or removed. `finish` runs before the head is updated.
 */
export function changeEach(
  large: Large,
  values: readonly Span[],
  step: number,
  sign: 1 | -1,
  change: (fragment: Fragment, values: readonly Span[]) => number | Failure,
  finish?: () => void,
): number | Failure {
  const { keyspace, head } = large;
  const { changes } = keyspace;
  const sizeBytes = sign === 1 ? values.reduce((sum, { length }) => sum + length, 0) : 0;
  if (sizeBytes > storedBytesMax && values.length > step) return tooLarge;
  if (values.length > touchedMax * step) return tooMany;
  if (head.sizeBytes + sizeBytes > largeBytesMax) return isFull;
  if (sign === 1 && !large.hasRoomFor(values, step)) return memberTooLarge;
  if (sizeBytes > storedBytesMax) large.prepareFor(values[0]!, sizeBytes);
  let count = 0;
  let grownBytes = 0;
  large.each(values, step, (fragment, some) => {
    fragment.grownBytes = 0;
    count += succeeded(change(fragment, some));
    grownBytes += fragment.grownBytes;
  });
  finish?.();
  // Update the head even if the size is unchanged, because its version is the collection's version.
  if (keyspace.changes > changes) large.changed(sign * count, grownBytes);
  return count;
}
