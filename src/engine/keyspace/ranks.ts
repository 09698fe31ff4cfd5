/**
 * Keeps the members of a large sorted set or list in order. It is a B+ tree (Bayer and McCreight,
 * "Organization and maintenance of large ordered indexes", 1972) whose branches store subtree counts, so
 * lookup by rank is as fast as lookup by score.
 *
 * Nodes are fragments. A leaf is a packed sorted set or list. For each child, a branch holds its u32 fragment
 * number, its u32 member count and a separator score, encoded as in `packed.ts`. No member of the child has a
 * lower score, and no earlier member has a higher one. The first child's score is unused, as are all scores
 * in a list.
 */

import { putUint32, uint32At } from "../../base/big-endian.ts";
import { Type } from "../../storage/extension.ts";
import { copyBytes, Span, spanOf } from "../../storage/span.ts";
import { type Boundary, boundaryAt, compareScored, type Scored } from "./boundaries.ts";
import { flagsBytes } from "./entry.ts";
import {
  childBytes,
  type Fragment,
  firstNodeNumber,
  fragmentation,
  fragmentBytesOf,
  fragmentOf,
  type Head,
  storedIn,
} from "./fragments.ts";
import type { Keyspace } from "./keyspace.ts";
import { Edit, flagged, PackedCursor, scoreAt, scoreBytes } from "./packed.ts";

/** Branches aren't collections, so they have no collection type. */
const branchType = 0;
const nothing = new Span();
const edit = new Edit();
const encodedCount = spanOf(Buffer.allocUnsafeSlow(4));

/** A branch on the path to a leaf, and the index of the child that the path follows. */
interface Step {
  readonly branch: Fragment;
  readonly child: number;
}

/** A position among the members: a leaf and a byte offset in it. */
interface Place {
  readonly path: readonly Step[];
  readonly leaf: Fragment;
  readonly place: number;
  /** The number of members before this position in the leaf. */
  readonly before: number;
}

/** A half-open range of ranks. */
export type Range = readonly [first: number, end: number];

/** The progress of a removal through its ranges, which must be ascending and not empty. */
class Cut {
  /** The next rank to remove; infinite at the end. */
  first: number;
  /** The rank after the last one removed. */
  takenEnd = 0;
  /** The size of the members removed so far. */
  sizeBytes = 0;
  readonly #ranges: readonly Range[];
  #index = 0;

  constructor(ranges: readonly Range[]) {
    this.#ranges = ranges;
    this.first = ranges[0]![0];
  }

  /** Passes the ranks of the current range that are below `endMax`, and returns their count. */
  take(endMax: number): number {
    const end = this.#ranges[this.#index]![1];
    this.takenEnd = Math.min(end, endMax);
    const count = this.takenEnd - this.first;
    this.first = end > endMax ? endMax : (this.#ranges[++this.#index]?.[0] ?? Number.POSITIVE_INFINITY);
    return count;
  }
}

export class Ranks {
  readonly #keyspace: Keyspace;
  readonly #head: Head;
  readonly #type: number;

  constructor(keyspace: Keyspace, head: Head, type: number) {
    this.#keyspace = keyspace;
    this.#head = head;
    this.#type = type;
  }

  /** Builds the initial tree from members that are already in order. */
  build(members: Span): void {
    const { fragmentBytes } = fragmentation;
    const all = new PackedCursor(this.#type, members);
    let children: Buffer[] = [];
    for (let [from, count] = [members.from, 1]; all.next(); count++) {
      if (all.end - from < fragmentBytes && all.end < members.to) continue;
      const leaf = flagged(this.#type, members.bytes.subarray(from, all.end), true);
      children.push(encodeChild(this.#add(leaf), count, this.#firstScore(leaf)));
      from = all.end;
      count = 0;
    }
    const childrenMax = Math.max(Math.floor(fragmentBytes / childBytes), 2);
    for (; children.length > 1; this.#head.height++) {
      const parents: Buffer[] = [];
      for (let i = 0; i < children.length; i += childrenMax) {
        const some = Buffer.concat(children.slice(i, i + childrenMax));
        parents.push(
          encodeChild(this.#add(flagged(branchType, some, true)), countOf(some), some.subarray(8)),
        );
      }
      children = parents;
    }
    this.#head.root = children[0]!.readUInt32BE();
  }

  /** The number of members before the boundary. */
  before(boundary: Boundary): number {
    const { path, before } = this.#seek(boundary);
    let rank = before;
    for (const { branch, child } of path) {
      const { bytes, from } = this.#span(branch);
      for (let i = 0; i < child; i++) rank += uint32At(bytes, from + i * childBytes + 4);
    }
    return rank;
  }

  /** Copies `count` packed members starting at rank `first`. Stops early once they exceed `bytesMax`. */
  slice(first: number, count: number, bytesMax: number = Number.POSITIVE_INFINITY): Span {
    const parts: Span[] = [];
    let sizeBytes = 0;
    const gather = (number: number, height: number, all: number, from: number, to: number): void => {
      const node = this.#span(fragmentOf(this.#head, number));
      if (height === 0) {
        const part = from === 0 && to === all ? node : this.#partOf(node, from, to);
        parts.push(part);
        sizeBytes += part.length;
        return;
      }
      for (let at = node.from, before = 0; before < to && sizeBytes <= bytesMax; at += childBytes) {
        if (at >= node.to) throw new RangeError("a rank is out of range for its branch");
        const below = uint32At(node.bytes, at + 4);
        if (before + below > from) {
          gather(
            uint32At(node.bytes, at),
            height - 1,
            below,
            Math.max(from - before, 0),
            Math.min(to - before, below),
          );
        }
        before += below;
      }
    };
    gather(this.#head.root, this.#head.height, this.#head.count, first, first + count);
    const joined = Buffer.allocUnsafe(sizeBytes);
    let at = 0;
    for (const { bytes, from, to } of parts) {
      copyBytes(bytes, from, to, joined, at);
      at += to - from;
    }
    return spanOf(joined);
  }

  /** Like {@link slice} without copying, valid until the next change. Undefined if the range spans several leaves. */
  view(first: number, count: number): Span | undefined {
    const { leaf, before, size } = this.#leafAt(first);
    return before + count <= size ? this.#partOf(this.#span(leaf), before, before + count) : undefined;
  }

  #partOf(leaf: Span, from: number, to: number): Span {
    const all = new PackedCursor(this.#type, leaf);
    all.skip(from);
    const start = all.end;
    all.skip(to - from);
    return leaf.of(leaf.bytes, start, all.end);
  }

  /** The number of members before this one, whether or not it exists. */
  rankOf(score: number, name: Span): number {
    return this.before(boundaryAt(score, name));
  }

  /** Adds members of a sorted set, or with a `sign` of -1 removes them, in which case they must exist. Sorts the array. */
  change(members: Scored[], sign: 1 | -1): void {
    if (members.length > 1) members.sort(compareScored);
    for (let i = 0; i < members.length;) i += this.#changeLeaf(members, i, sign);
  }

  /** Changes the member at index `first` and its neighbours in the leaf with one patch, and returns their count. */
  #changeLeaf(members: readonly Scored[], first: number, sign: 1 | -1): number {
    const { score, name } = members[first]!;
    const { path, leaf, place } = this.#seek(boundaryAt(score, name));
    const stored = this.#span(leaf);
    const all = new PackedCursor(this.#type, new Span().of(stored.bytes, stored.from + place, stored.to));
    edit.of(stored);
    // At the end of a leaf, a member that exists is the first of the next one.
    const isElsewhere = !all.next() && sign === -1;
    const count = isElsewhere ? 1 : this.#editLeaf(path, all, members, first, sign);
    if (isElsewhere || edit.lengthAfter === 0) {
      const rank = this.rankOf(score, name);
      this.remove([[rank, rank + count]]);
      return count;
    }
    const length = this.#patch(leaf);
    this.#count(path, sign * count);
    if (sign === 1 && length > 2 * fragmentBytesOf(this.#head)) this.#splitLeaf(path, leaf);
    return count;
  }

  /**
   * Adds the change of the member at index `first` to `edit`, at the cursor, and that of the following ones while they
   * belong in this leaf and the patch stays small. Returns their count.
   */
  #editLeaf(
    path: readonly Step[],
    all: PackedCursor,
    members: readonly Scored[],
    first: number,
    sign: 1 | -1,
  ): number {
    for (let i = first; ;) {
      edit.replace(all.from, sign === 1 ? all.from : all.end);
      if (sign === -1) all.next();
      else {
        edit.putScore(members[i]!.score);
        edit.putText(members[i]!.name);
      }
      if (++i === members.length) return i - first;
      const { score, name } = members[i]!;
      const [boundary, { from }] = [boundaryAt(score, name), all];
      while (all.from < all.end && !boundary.isAfter(all)) all.next();
      if (edit.size + all.from - from + name.length > fragmentation.fragmentBytes) return i - first;
      if (all.from === all.end && (sign === -1 || !this.#isNextBehind(path, boundary))) return i - first;
    }
  }

  /** Whether all leaves after the one at the end of `path` are behind the boundary. */
  #isNextBehind(path: readonly Step[], boundary: Boundary): boolean {
    for (let depth = path.length - 1; depth >= 0; depth--) {
      const { bytes, from, to } = this.#span(path[depth]!.branch);
      const at = from + (path[depth]!.child + 1) * childBytes;
      if (at < to) return this.#isBehind(boundary, bytes, at, path.length - depth - 1);
    }
    return true;
  }

  /** Whether the child whose record is at `at` starts behind the boundary. It must not be its branch's first. */
  #isBehind(boundary: Boundary, bytes: Uint8Array, at: number, height: number): boolean {
    return (
      boundary.isScoreAfter(scoreAt(bytes, at + 8)) ??
      boundary.isAfter(this.#firstOf(uint32At(bytes, at), height))
    );
  }

  /** Applies `edit` to the node, and returns its new length. */
  #patch(node: Fragment): number {
    return this.#keyspace.patch(node, edit.offset, edit.removed, new Span().of(edit.bytes, 0, edit.size));
  }

  /** Inserts list elements at `rank`. */
  insert(rank: number, members: Span): void {
    const all = new PackedCursor(this.#type, members);
    for (let [from, count, at] = [members.from, 1, rank]; all.next(); count++) {
      if (all.end - from < fragmentation.fragmentBytes && all.end < members.to) continue;
      const { path, leaf, before } = this.#leafAt(Math.max(at - 1, 0));
      const isLast = rank === this.#head.count;
      const place = isLast ? this.#read(leaf).length : this.#placeIn(leaf, at === 0 ? 0 : before + 1);
      const length = this.#keyspace.patch(leaf, place, 0, new Span().of(members.bytes, from, all.end));
      this.#count(path, count);
      if (length > 2 * fragmentBytesOf(this.#head)) this.#splitLeaf(path, leaf);
      at += count;
      from = all.end;
      count = 0;
    }
  }

  /** Removes the members in `ranges`, changing each node once. Returns their size in bytes. */
  remove(ranges: readonly Range[]): number {
    const cut = new Cut(ranges);
    this.#cutNode(cut, this.#head.root, this.#head.height, 0, Number.POSITIVE_INFINITY);
    return cut.sizeBytes;
  }

  /** Cuts a node whose members have the ranks `[first, end)`, and returns how many it loses. */
  #cutNode(cut: Cut, number: number, height: number, first: number, end: number): number {
    const node = fragmentOf(this.#head, number);
    const count =
      height === 0 ? this.#cutLeaf(cut, node, first, end) : this.#cutBranch(cut, node, height, first);
    if (edit.lengthAfter === 0) this.#keyspace.remove(node);
    else this.#patch(node);
    return count;
  }

  /** Leaves the change in `edit`. */
  #cutLeaf(cut: Cut, leaf: Fragment, first: number, end: number): number {
    const stored = this.#span(leaf);
    const all = new PackedCursor(this.#type, stored);
    edit.of(stored);
    let count = 0;
    for (let rank = first; cut.first < end;) {
      all.skip(cut.first - rank);
      const from = all.end;
      const taken = cut.take(end);
      rank = cut.takenEnd;
      if (rank < end) all.skip(taken);
      edit.replace(from, rank < end ? all.end : stored.to);
      count += taken;
    }
    cut.sizeBytes += stored.length - edit.lengthAfter;
    return count;
  }

  /** Cuts the children, and then leaves the change of their counts in `edit`. */
  #cutBranch(cut: Cut, branch: Fragment, height: number, first: number): number {
    const changed: (readonly [place: number, left: number])[] = [];
    let children = this.#span(branch);
    let count = 0;
    for (
      let place = 0, rank = first;
      place < children.length && cut.first < Number.POSITIVE_INFINITY;
      place += childBytes
    ) {
      const below = uint32At(children.bytes, children.from + place + 4);
      rank += below;
      if (cut.first >= rank) continue;
      const child = uint32At(children.bytes, children.from + place);
      const taken = this.#cutNode(cut, child, height - 1, rank - below, rank);
      changed.push([place, below - taken]);
      count += taken;
      // A write may have moved the branch.
      children = this.#span(branch);
    }
    if (count === 0) throw new RangeError("a rank is out of range for its branch");
    edit.of(children);
    for (const [place, left] of changed) {
      const at = children.from + place;
      if (left === 0) edit.replace(at, at + childBytes);
      else {
        edit.replace(at + 4, at + 8);
        edit.put(encodedCount.bytes, 0, putUint32(encodedCount.bytes, 0, left));
      }
    }
    return count;
  }

  #seek(boundary: Boundary): Place {
    const path = new Array<Step>(this.#head.height);
    let number = this.#head.root;
    for (let level = this.#head.height; level > 0; level--) {
      const branch = fragmentOf(this.#head, number);
      const { bytes, from, length } = this.#span(branch);
      // Binary search for the last child that may start before the boundary.
      let low = 0;
      for (let high = length / childBytes - 1; low < high;) {
        const middle = (low + high + 1) >>> 1;
        if (this.#isBehind(boundary, bytes, from + middle * childBytes, level - 1)) high = middle - 1;
        else low = middle;
      }
      path[path.length - level] = { branch, child: low };
      number = uint32At(bytes, from + low * childBytes);
    }
    const leaf = fragmentOf(this.#head, number);
    const stored = this.#span(leaf);
    const all = new PackedCursor(Type.sortedSet, stored);
    let before = boundary.score === undefined ? 0 : all.skipBelow(boundary.score);
    while (all.next() && !boundary.isAfter(all)) before++;
    return { path, leaf, place: all.from - stored.from, before };
  }

  /** The byte offset after the leaf's first `count` members. */
  #placeIn(leaf: Fragment, count: number): number {
    const all = new PackedCursor(this.#type, spanOf(this.#read(leaf)));
    all.skip(count);
    return all.end;
  }

  /** Finds the leaf that holds `rank`. `before` is the index within the leaf, and `size` is the leaf's member count. */
  #leafAt(rank: number): Omit<Place, "place"> & { readonly size: number } {
    const { height } = this.#head;
    const path = new Array<Step>(height);
    let number = this.#head.root;
    let size = this.#head.count;
    let left = rank;
    for (let depth = 0; depth < height; depth++) {
      const branch = fragmentOf(this.#head, number);
      const { bytes, from, to } = this.#span(branch);
      let at = from;
      for (; at < to && left >= uint32At(bytes, at + 4); at += childBytes) left -= uint32At(bytes, at + 4);
      if (at >= to) throw new RangeError("a rank is out of range for its branch");
      path[depth] = { branch, child: (at - from) / childBytes };
      number = uint32At(bytes, at);
      size = uint32At(bytes, at + 4);
    }
    return { path, leaf: fragmentOf(this.#head, number), before: left, size };
  }

  #firstOf(node: number, height: number): PackedCursor {
    let number = node;
    for (let level = height; level > 0; level--) {
      number = this.#read(fragmentOf(this.#head, number)).readUInt32BE(0);
    }
    const all = new PackedCursor(Type.sortedSet, spanOf(this.#read(fragmentOf(this.#head, number))));
    all.next();
    return all;
  }

  /** Adds `more` to the subtree counts along the path. */
  #count(path: readonly Step[], more: number): void {
    for (const { branch, child } of path) {
      const at = child * childBytes + 4;
      const { bytes, from } = this.#span(branch);
      putUint32(encodedCount.bytes, 0, uint32At(bytes, from + at) + more);
      this.#keyspace.patch(branch, at, 4, encodedCount);
    }
  }

  #splitLeaf(path: readonly Step[], leaf: Fragment): void {
    const stored = this.#read(leaf);
    const all = new PackedCursor(this.#type, spanOf(stored));
    let [before, place, count] = [0, 0, 0];
    for (; all.next(); count++) {
      // The first member always stays, even if it alone exceeds half of the leaf.
      if (count > 0 && all.end > stored.length / 2) continue;
      before++;
      place = all.end;
    }
    if (before < count) this.#split(path, leaf, this.#type, place, [before, count - before]);
  }

  /** Moves the bytes after `place` to a new node. `counts` are the resulting member counts of both nodes. */
  #split(
    path: readonly Step[],
    node: Fragment,
    type: number,
    place: number,
    counts: readonly [number, number],
  ): void {
    const stored = this.#read(node);
    const coming = flagged(type, stored.subarray(place), true);
    const score = type === branchType ? coming.subarray(flagsBytes + 8) : this.#firstScore(coming);
    const next = encodeChild(this.#add(coming), counts[1], score);
    this.#keyspace.patch(node, place, stored.length - place, nothing);
    const step = path.at(-1);
    if (step === undefined) {
      const children = Buffer.concat([encodeChild(node.number, counts[0], next.subarray(8)), next]);
      this.#head.root = this.#add(flagged(branchType, children, true));
      this.#head.height++;
      return;
    }
    this.#count([step], -counts[1]);
    const { branch, child } = step;
    const length = this.#keyspace.patch(branch, (child + 1) * childBytes, 0, spanOf(next));
    if (length <= Math.max(2 * fragmentation.fragmentBytes, 3 * childBytes)) return;
    const all = this.#read(branch);
    const half = Math.floor(length / childBytes / 2) * childBytes;
    const sums = [countOf(all.subarray(0, half)), countOf(all.subarray(half))] as const;
    this.#split(path.slice(0, -1), branch, branchType, half, sums);
  }

  /** Stores a new node and returns its number. `value` is in the format of `Keyspace.setFlagged`. */
  #add(value: Buffer): number {
    const head = this.#head;
    let node = fragmentOf(head, head.next);
    // Numbers can wrap around in a list that never empties, so skip those still in use.
    while (this.#read(node).length > 0) node = fragmentOf(head, numberAfter(node.number));
    head.next = numberAfter(node.number);
    this.#keyspace.setFlagged(node, value, 0);
    return node.number;
  }

  /** Bytes that start with the lowest score of a new leaf. */
  #firstScore(leaf: Buffer): Uint8Array {
    return this.#type === Type.sortedSet ? leaf.subarray(flagsBytes) : noScore;
  }

  /** The node's bytes, valid until the next change. */
  #span(node: Fragment): Span {
    return storedIn(this.#keyspace.store, node);
  }

  #read(node: Fragment): Buffer {
    return this.#span(node).buffer;
  }
}

/** `score` must start with an encoded score; further bytes are ignored. */
function encodeChild(number: number, count: number, score: Uint8Array): Buffer {
  const child = Buffer.allocUnsafe(childBytes);
  child.writeUInt32BE(count, child.writeUInt32BE(number));
  child.set(score.subarray(0, scoreBytes), 8);
  return child;
}

const noScore = new Uint8Array(scoreBytes);

function numberAfter(number: number): number {
  return number < 2 ** 32 - 1 ? number + 1 : firstNodeNumber;
}

/** The total number of members under these children. */
function countOf(children: Buffer): number {
  let count = 0;
  for (let at = 4; at < children.length; at += childBytes) count += children.readUInt32BE(at);
  return count;
}
