/**
 * Where a large collection lies: its members are in *fragments*, small collections that are entries of their own, and under its key is a *head*, which says how many there
 * are. Fragments are found through their head only: no client can name one, no scan or count has them, and none is evicted alone. Whatever ends the head ends them
 * in the same write. To backups, fills and disks they are entries like any other.
 *
 * The hash of a member's name says in which fragment it is, by linear hashing (Litwin, "Linear hashing: a new tool for file and table addressing", VLDB'80). Each
 * fragment has the names whose hashes share some of their highest bits. When there is to be one more, the next in turn is split in two.
 */

import { putUint32, putUint48, uint32At, uint48At } from "../../storage/big-endian.ts";
import { isLarge } from "../../storage/extension.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { allocate, copyBytes, equalBytes, Key, Span } from "../../storage/span.ts";
import type { UndoLog } from "./undo-log.ts";

/** Where a collection ends to be one entry, and what a fragment has on average, in bytes. The simulator makes both small. */
export const fragmentation = { packedBytesMax: 8 * 1_024, fragmentBytes: 2 * 1_024 };
/** With more than so many, each becomes larger: all go together, and each takes a few microseconds. */
const fragmentsMax = 8_192;

/** What a fragment of that collection has on average. */
export function fragmentBytesOf({ sizeBytes }: Pick<Head, "sizeBytes">): number {
  return Math.max(fragmentation.fragmentBytes, Math.ceil(sizeBytes / fragmentsMax));
}

/** No text in UTF-8 begins like that. */
const prefix = Buffer.from("ff72696e67667267", "hex");
export const idBytes = 10;
/** What a branch of `ranks.ts` has of each child; first comes u32 the number of its fragment. */
export const childBytes = 16;

/** The key of a fragment. */
export class Fragment extends Key {
  /** Of its collection. */
  id: Buffer | undefined;
  number = 0;
  /** By how much its members have grown in the present change. */
  grownBytes = 0;
}

/** A key that no client can use and that names no fragment, as long as `name` is shorter than a fragment's id. */
export function reservedKey(name: string): Buffer {
  return Buffer.concat([prefix, Buffer.from(name)]);
}

/** Whether the key is one that only fragments have. */
export function isReserved({ bytes, from, to }: Span): boolean {
  // Nearly no key gets further.
  if (bytes[from] !== prefix[0] || to - from < prefix.length) return false;
  for (let i = 1; i < prefix.length; i++) if (bytes[from + i] !== prefix[i]) return false;
  return true;
}

/** What is under the key of a large collection. */
export interface Head {
  /** Of the collection, whatever its key: u48 number of the write that made it, u32 which change of that write. */
  readonly id: Buffer;
  count: number;
  /** Of all members, as they are packed. */
  sizeBytes: number;
  /** Those with members by their hashes; they are numbered from 0 on. One without members isn't there. A list has none. */
  fragments: number;
  /** Of a sorted set or a list, see `ranks.ts`: the number of the root, how many branches are above each leaf, and the number of the next node. */
  root: number;
  height: number;
  next: number;
}

/** About how many fragments there are; the second ones of a sorted set aren't counted. */
export function fragmentsOf(head: Head): number {
  return head.fragments || Math.ceil(head.sizeBytes / fragmentBytesOf(head));
}

/** Nodes are numbered from here on. */
export const nodesFrom = 65_536;
const headBytes = idBytes + 25;

export function newId(version: number, number: number): Buffer {
  const id = Buffer.allocUnsafe(idBytes);
  id.writeUInt32BE(number, id.writeUIntBE(version, 0, 6));
  return id;
}

/** The id, u48 count, u48 size, u32 fragments, u32 root, u8 height, u32 next; big-endian. */
export function encodeHead(head: Head): Span {
  const encoded = allocate(new Span(), headBytes);
  const { bytes, from } = encoded;
  copyBytes(head.id, 0, idBytes, bytes, from);
  let at = putUint48(bytes, from + idBytes, head.count);
  at = putUint48(bytes, at, head.sizeBytes);
  at = putUint32(bytes, at, head.fragments);
  at = putUint32(bytes, at, head.root);
  bytes[at] = head.height;
  putUint32(bytes, at + 1, head.next);
  return encoded;
}

/** Consecutive operations are often on the same collection. */
let lastId = Buffer.alloc(idBytes);

/** Throws a RangeError if that is none. */
export function decodeHead({ bytes, from, length }: Span): Head {
  if (length < headBytes) throw new RangeError("truncated collection head");
  const at = from + idBytes;
  if (!equalBytes(lastId, 0, new Span().of(bytes, from, at))) lastId = Buffer.from(bytes.subarray(from, at));
  return {
    id: lastId,
    count: uint48At(bytes, at),
    sizeBytes: uint48At(bytes, at + 6),
    fragments: uint32At(bytes, at + 12),
    root: uint32At(bytes, at + 16),
    height: bytes[at + 20]!,
    next: uint32At(bytes, at + 21),
  };
}

/** Recently used keys by fragment number, with their hashes and records: one operation needs the same ones several times. */
const recent = new Array<Fragment | undefined>(256).fill(undefined);

export function fragmentOf({ id }: Head, number: number): Fragment {
  const known = recent[number % recent.length];
  if (known?.id === id && known.number === number) return known;
  const fragment = new Fragment();
  fragment.id = id;
  fragment.number = number;
  const { bytes, from } = allocate(fragment, prefix.length + idBytes + 4);
  copyBytes(prefix, 0, prefix.length, bytes, from);
  copyBytes(id, 0, idBytes, bytes, from + prefix.length);
  putUint32(bytes, from + prefix.length + idBytes, number);
  recent[number % recent.length] = fragment;
  return fragment;
}

/** What a fragment has, until the next change; empty if it isn't there. As its head is there, nothing can have ended it. */
export function storedIn(store: PartitionStore, fragment: Fragment): Span {
  const { access } = store;
  const ref = access.locate(store.hash(fragment), fragment);
  return ref === 0 ? new Span() : access.valueInto(new Span(), ref);
}

/** The head of the large collection under the key, alive or not; undefined: there is none. */
export function headUnder(store: PartitionStore, key: Key): Head | undefined {
  // Nearly always.
  if (store.fragments === 0) return undefined;
  const { access } = store;
  const ref = access.refOf(store.hash(key), key);
  return ref === 0 || !isLarge(access.flagsOf(ref))
    ? undefined
    : decodeHead(access.valueInto(new Span(), ref));
}

/** Removes the fragments of what is under the key, alive or not, and returns their keys. May be called while the store evicts or sweeps. */
export function dropFragments(store: PartitionStore, key: Key, undo?: UndoLog): Key[] {
  const head = headUnder(store, key);
  if (head === undefined) return noKeys;
  const dropped: Key[] = [];
  const drop = (number: number): void => {
    const fragment = fragmentOf(head, number);
    undo?.save(fragment, key);
    if (store.drop(fragment)) dropped.push(fragment);
  };
  for (let number = 0; number < head.fragments; number++) drop(number);
  if (head.root !== 0) dropNodes(store, head, head.root, head.height, drop);
  return dropped;
}

function dropNodes(
  store: PartitionStore,
  head: Head,
  number: number,
  height: number,
  drop: (number: number) => void,
): void {
  if (height > 0) {
    const children = store.peek(fragmentOf(head, number).buffer, Number.NEGATIVE_INFINITY)?.value;
    // To remove entries moves none.
    for (let at = 0; at < (children?.length ?? 0); at += childBytes) {
      dropNodes(store, head, children!.readUInt32BE(at), height - 1, drop);
    }
  }
  drop(number);
}

const noKeys: Key[] = [];

/** The number of the fragment that has names with that hash, an unsigned one. */
export function numberOf({ fragments }: Head, hash: number): number {
  const bits = reversed(hash);
  const round = roundOf(fragments);
  const number = bits & (2 * round - 1);
  return number < fragments ? number : bits & (round - 1);
}

/** The hashes that belong to a fragment: from the first one up to the end. */
export function hashesOf({ fragments }: Head, number: number): { first: number; end: number } {
  const round = roundOf(fragments);
  const isSplit = number >= round || number + round < fragments;
  const first = reversed(number);
  return { first, end: first + 2 ** 32 / (isSplit ? 2 * round : round) };
}

/** The fragment that was split to make this one, which isn't the first. */
export function originOf(number: number): number {
  return number - roundOf(number);
}

/** The highest power of two that isn't above `n`: when so many fragments were there, all had the same share of the hashes. */
function roundOf(n: number): number {
  return 1 << (31 - Math.clz32(n));
}

/** 32 bits, the last one first. */
function reversed(bits: number): number {
  let n = bits;
  n = ((n >>> 1) & 0x5555_5555) | ((n & 0x5555_5555) << 1);
  n = ((n >>> 2) & 0x3333_3333) | ((n & 0x3333_3333) << 2);
  n = ((n >>> 4) & 0x0f0f_0f0f) | ((n & 0x0f0f_0f0f) << 4);
  n = ((n >>> 8) & 0x00ff_00ff) | ((n & 0x00ff_00ff) << 8);
  return ((n >>> 16) | (n << 16)) >>> 0;
}
