/**
 * Storage layout of large collections. The members are stored in *fragments*: small collections that are
 * separate entries. The collection's key holds a *head*, which records the number of fragments. Fragments are
 * reachable only through their head: clients can't name them, scans and counts skip them, and they are never
 * evicted individually. A write that removes the head also removes its fragments. Replication, replica sync
 * and persistence treat them as ordinary entries.
 *
 * A member's fragment is chosen by linear hashing of its name (Litwin, "Linear hashing: a new tool for file
 * and table addressing", VLDB'80). Each fragment holds the names whose hashes share a prefix of high bits. To
 * add a fragment, the next one in round-robin order is split in two.
 */

import { putUint32, putUint48, uint32At, uint48At } from "../../base/big-endian.ts";
import { isLarge } from "../../storage/extension.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { allocate, copyBytes, equalBytes, Key, Span } from "../../storage/span.ts";
import type { UndoLog } from "./undo-log.ts";

/** The largest collection stored as a single entry, and the average fragment size. The simulator lowers both. */
export const fragmentation = { packedBytesMax: 8 * 1_024, fragmentBytes: 2 * 1_024 };
/** Beyond this count, fragments grow instead: they are all deleted together, and each takes a few microseconds. */
const fragmentsMax = 8_192;

/** The target average fragment size for a collection. */
export function fragmentBytesOf({ sizeBytes }: Pick<Head, "sizeBytes">): number {
  return Math.max(fragmentation.fragmentBytes, Math.ceil(sizeBytes / fragmentsMax));
}

/** The prefix of fragment keys. No valid UTF-8 text starts with it. */
const prefix = Buffer.from("ff72696e67667267", "hex");
export const idBytes = 10;
/** Size of one child record in a branch of `ranks.ts`. The record starts with the child's u32 fragment number. */
export const childBytes = 16;

/** The key of a fragment. */
export class Fragment extends Key {
  /** The collection's ID. */
  id: Buffer | undefined;
  number = 0;
  /** How much the fragment has grown in the current change. */
  grownBytes = 0;
}

/** A key that no client can use and that names no fragment, as long as `name` is shorter than a fragment's id. */
export function reservedKey(name: string): Buffer {
  return Buffer.concat([prefix, Buffer.from(name)]);
}

/** Whether the key has the prefix reserved for fragments. */
export function isReserved({ bytes, from, to }: Span): boolean {
  // Fast path for almost all keys.
  if (bytes[from] !== prefix[0] || to - from < prefix.length) return false;
  for (let i = 1; i < prefix.length; i++) if (bytes[from + i] !== prefix[i]) return false;
  return true;
}

/** The value stored at the key of a large collection. */
export interface Head {
  /**
   * Identifies the collection independently of its key: u48 LSN of the write that created it, u32 index of
   * the change within that write.
   */
  readonly id: Buffer;
  count: number;
  /** Total packed size of all members. */
  sizeBytes: number;
  /** The number of hashed fragments, which are numbered from 0. Empty fragments aren't stored. 0 for a list. */
  fragments: number;
  /**
   * The B+ tree of a sorted set or list (see `ranks.ts`): the root's number, the number of branch levels, and
   * the next node number to allocate.
   */
  root: number;
  height: number;
  next: number;
}

/** The approximate number of fragments, not counting the tree nodes of a sorted set. */
export function fragmentsOf(head: Head): number {
  return head.fragments || Math.ceil(head.sizeBytes / fragmentBytesOf(head));
}

/** The first fragment number used for tree nodes. */
export const firstNodeNumber = 65_536;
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

/** Throws a RangeError if the head is truncated. */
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

/**
 * The fragment's bytes, valid until the next change; empty if it isn't stored. No expiry check is needed,
 * because its head is live.
 */
export function storedIn(store: PartitionStore, fragment: Fragment): Span {
  const { access } = store;
  const ref = access.locate(store.hash(fragment), fragment);
  return ref === 0 ? new Span() : access.valueInto(new Span(), ref);
}

/** The head of the large collection at the key, even if expired or invalidated; undefined if there is none. */
export function headUnder(store: PartitionStore, key: Key): Head | undefined {
  // The common case.
  if (store.fragments === 0) return undefined;
  const { access } = store;
  const ref = access.refOf(store.hash(key), key);
  return ref === 0 || !isLarge(access.flagsOf(ref))
    ? undefined
    : decodeHead(access.valueInto(new Span(), ref));
}

/**
 * Removes the fragments of the collection at the key, even if it is expired or invalidated, and returns their
 * keys. Safe to call while the store evicts or sweeps.
 */
export function dropFragments(store: PartitionStore, key: Key, undo?: UndoLog): Key[] {
  const head = headUnder(store, key);
  if (head === undefined) return noKeys;
  const dropped: Key[] = [];
  visitFragments(store, head, (fragment) => {
    undo?.save(fragment, key);
    if (store.drop(fragment)) dropped.push(fragment);
  });
  return dropped;
}

/** Visits every fragment that the collection may have, children before their branches. `visit` may drop it. */
export function visitFragments(store: PartitionStore, head: Head, visit: (fragment: Fragment) => void): void {
  for (let number = 0; number < head.fragments; number++) visit(fragmentOf(head, number));
  if (head.root !== 0) visitNodes(store, head, head.root, head.height, visit);
}

function visitNodes(
  store: PartitionStore,
  head: Head,
  number: number,
  height: number,
  visit: (fragment: Fragment) => void,
): void {
  if (height > 0) {
    const children = store.peek(fragmentOf(head, number).buffer, Number.NEGATIVE_INFINITY)?.value;
    // Removing entries doesn't move others, so `children` stays valid.
    for (let at = 0; at < (children?.length ?? 0); at += childBytes) {
      visitNodes(store, head, children!.readUInt32BE(at), height - 1, visit);
    }
  }
  visit(fragmentOf(head, number));
}

const noKeys: Key[] = [];

/** The number of the fragment that holds names with this unsigned hash. */
export function numberOf({ fragments }: Head, hash: number): number {
  const bits = reversed(hash);
  const round = roundOf(fragments);
  const number = bits & (2 * round - 1);
  return number < fragments ? number : bits & (round - 1);
}

/** The range of hashes, `[first, end)`, that belongs to a fragment. */
export function hashesOf({ fragments }: Head, number: number): { first: number; end: number } {
  const round = roundOf(fragments);
  const isSplit = number >= round || number + round < fragments;
  const first = reversed(number);
  return { first, end: first + 2 ** 32 / (isSplit ? 2 * round : round) };
}

/** The fragment that was split to create this one. `number` must not be 0. */
export function originOf(number: number): number {
  return number - roundOf(number);
}

/** The largest power of two not above `n`. At that fragment count, all fragments cover equal hash ranges. */
function roundOf(n: number): number {
  return 1 << (31 - Math.clz32(n));
}

/** Reverses the bits of a 32-bit integer. */
function reversed(bits: number): number {
  let n = bits;
  n = ((n >>> 1) & 0x5555_5555) | ((n & 0x5555_5555) << 1);
  n = ((n >>> 2) & 0x3333_3333) | ((n & 0x3333_3333) << 2);
  n = ((n >>> 4) & 0x0f0f_0f0f) | ((n & 0x0f0f_0f0f) << 4);
  n = ((n >>> 8) & 0x00ff_00ff) | ((n & 0x00ff_00ff) << 8);
  return ((n >>> 16) | (n << 16)) >>> 0;
}
